//! Exit codes, and the error that carries one through `anyhow` up to `main`, which ends the process
//! after every destructor has run.

#[cfg(feature = "process")]
mod outcome;
#[cfg(all(test, feature = "process"))]
mod tests;

use std::error::Error;
use std::fmt;

use servers::storage::OpenError;

#[cfg(feature = "process")]
pub use self::outcome::verdict;

/// The command failed while running.
pub const FAILED: u8 = 1;
/// The command line is wrong.
pub const USAGE: u8 = 2;
/// The configuration is wrong.
pub const CONFIGURATION: u8 = 64;
/// A data directory is damaged, or belongs to another cluster or node.
pub const DATA: u8 = 65;
/// There is no leader, no node is reachable, or a required program is missing.
pub const UNAVAILABLE: u8 = 69;
/// A data directory is locked, or a file or directory cannot be created.
pub const CANNOT_CREATE: u8 = 73;
/// A write or a sync failed.
pub const STORAGE: u8 = 74;

/// An exit code, and the message to print. In an `anyhow::Error`, errors of storage have exit
/// codes, too; any other error ends the program with [`FAILED`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    code: u8,
    text: Option<String>,
}

impl Failure {
    /// Ends the program with `code` and one line: what happened, where, what to do.
    pub fn new(code: u8, text: impl Into<String>) -> Failure {
        Failure { code, text: Some(text.into()) }
    }

    /// Ends the program with `code` and no message: it was printed already, or the output is
    /// closed.
    pub fn quiet(code: u8) -> Failure {
        Failure { code, text: None }
    }

    /// The exit code.
    pub fn code(&self) -> u8 {
        self.code
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text.as_deref().unwrap_or_default())
    }
}

impl Error for Failure {}

fn code_of_directory(error: &OpenError) -> u8 {
    match error {
        OpenError::Empty { .. }
        | OpenError::Foreign { .. }
        | OpenError::Damaged(_)
        | OpenError::Unsupported { .. }
        | OpenError::Outdated { .. } => DATA,
        OpenError::Locked { .. } | OpenError::CannotCreate { .. } => CANNOT_CREATE,
        OpenError::Io(error) if error.is_unreadable() => DATA,
        OpenError::Io(_) => STORAGE,
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        Failure::new(code_of_directory(&error), error.to_string())
    }
}
