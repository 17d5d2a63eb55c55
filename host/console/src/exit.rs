//! Exit codes, and the error that carries one through `anyhow` up to `main`, which ends the process
//! after every destructor has run.

#[cfg(test)]
mod tests;

use std::error::Error;
use std::fmt;

use servers::node::start::StartError;
use servers::storage::{OpenError, WalError};

/// The command failed while running.
pub const FAILED: u8 = 1;
/// The command line is wrong.
pub const USAGE: u8 = 2;
/// The configuration is wrong.
pub const CONFIGURATION: u8 = 64;
/// A data folder is damaged, or belongs to another cluster or node.
pub const DATA: u8 = 65;
/// There is no leader, no node is reachable, or a required program is missing.
pub const UNAVAILABLE: u8 = 69;
/// A data folder is locked, or a file or folder cannot be created.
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

/// Returns the exit code for an error, and the line to print, if any.
pub fn verdict(error: &anyhow::Error) -> (u8, Option<String>) {
    let quiet = error.downcast_ref::<Failure>().is_some_and(|failure| failure.text.is_none());
    let code = error.chain().find_map(code_of).unwrap_or(FAILED);
    (code, (!quiet).then(|| one_line(&join_causes(error))))
}

/// Joins an error and its causes, without those that the text before already ends with.
fn join_causes(error: &anyhow::Error) -> String {
    let mut join_causes = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !join_causes.ends_with(&cause) {
            join_causes.push_str(": ");
            join_causes.push_str(&cause);
        }
    }
    join_causes
}

fn code_of(error: &(dyn Error + 'static)) -> Option<u8> {
    if let Some(failure) = error.downcast_ref::<Failure>() {
        Some(failure.code)
    } else if let Some(error) = error.downcast_ref::<OpenError>() {
        Some(code_of_folder(error))
    } else if let Some(StartError::Storage(error)) = error.downcast_ref::<StartError>() {
        Some(code_of_folder(error))
    } else {
        error.downcast_ref::<WalError>().map(|_| STORAGE)
    }
}

fn code_of_folder(error: &OpenError) -> u8 {
    match error {
        OpenError::Empty { .. }
        | OpenError::Foreign { .. }
        | OpenError::Damaged(_)
        | OpenError::Unsupported { .. }
        | OpenError::Outdated { .. } => DATA,
        OpenError::Locked { .. } | OpenError::CannotCreate { .. } => CANNOT_CREATE,
        OpenError::Io(_) => STORAGE,
    }
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        Failure::new(code_of_folder(&error), error.to_string())
    }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
