//! Temporary files, which hold data that comes from a pipe or goes to one.

use std::fs::File;
use std::io::{self, Read};

use console::exit::{self, Failure};
use migration::files;

use crate::output::with_unchanged_note;

/// Copies a pipe to a temporary file, which can be read at any offset.
pub fn spool(mut pipe: impl Read, name: &str) -> Result<File, Failure> {
    let mut file = temporary()?;
    io::copy(&mut pipe, &mut file).map_err(|error| {
        with_unchanged_note(match error.kind() {
            io::ErrorKind::InvalidData => files::unreadable(name, &error),
            _ => {
                let text = format!("cannot copy {name} to a file in $TMPDIR: {error}");
                Failure::new(exit::FAILED, text)
            }
        })
    })?;
    Ok(file)
}

/// Creates a file without a name, through which a backup passes on its way to or from a pipe.
pub fn temporary() -> Result<File, Failure> {
    tempfile::tempfile().map_err(|error| {
        let directory = std::env::temp_dir();
        let text = format!("cannot create a file in {}: {error}; set $TMPDIR", directory.display());
        Failure::new(exit::CANNOT_CREATE, text)
    })
}
