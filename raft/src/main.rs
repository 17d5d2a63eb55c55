//! The program `raft`.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

/// Nine per cent more writes than with glibc's; its version 3 and jemalloc are slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Milliseconds for which the allocator keeps free memory. With its own 10, the memory of the log goes back to
/// the kernel after each snapshot, only to be zeroed and mapped again.
const PURGE_DELAY: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "100");

fn main() -> ExitCode {
    if env::args_os().any(|argument| argument == "serve") && env::var_os(PURGE_DELAY.0).is_none() {
        begin_anew_with_purge_delay();
    }
    program::run()
}

/// Replaces this process by the same program, since the allocator reads its options before `main`, and has no
/// safe way to set them. Returns if that cannot be done; the node then runs without the option.
fn begin_anew_with_purge_delay() {
    let mut arguments = env::args_os();
    let (Ok(program), Some(name)) = (env::current_exe(), arguments.next()) else { return };
    // The names differ if a loader was started with the program as its argument.
    if program.file_name() == Path::new(&name).file_name() {
        let _ = Command::new(program).arg0(name).args(arguments).envs([PURGE_DELAY]).exec();
    }
}
