//! Results on stdout. `println!` panics when the reader of a pipe has gone away; here that is an
//! error like any other, which travels up with `?` and ends the program quietly.

use std::fmt::Display;
use std::io::{self, StdoutLock, Write};

use crate::exit::{self, Failure};

/// Prints a line on stdout, at once.
pub fn line(text: impl Display) -> Result<(), Failure> {
    write(format_args!("{text}\n"))
}

/// Prints text on stdout as it is, at once.
pub fn text(text: impl Display) -> Result<(), Failure> {
    write(format_args!("{text}"))
}

/// Prints bytes on stdout as they are, at once.
pub fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    written(|stdout| stdout.write_all(bytes))
}

fn write(text: impl Display) -> Result<(), Failure> {
    written(|stdout| write!(stdout, "{text}"))
}

fn written(write: impl FnOnce(&mut StdoutLock) -> io::Result<()>) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    write(&mut stdout).and_then(|()| stdout.flush()).map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::quiet(0),
        _ => Failure::new(exit::FAILED, format!("cannot write to stdout: {error}")),
    })
}

/// Returns whether stdout may have colours: only on a terminal, and never with `NO_COLOR`.
pub fn colour() -> bool {
    use std::io::IsTerminal;
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !refused && io::stdout().is_terminal()
}
