//! The exit code and the last line of a process that fails.

use std::error::Error;

use servers::node::start::StartError;
use servers::storage::{OpenError, WalError};

use super::{FAILED, Failure, STORAGE, code_of_directory};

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
        Some(code_of_directory(error))
    } else if let Some(StartError::Storage(error)) = error.downcast_ref::<StartError>() {
        Some(code_of_directory(error))
    } else {
        error.downcast_ref::<WalError>().map(|_| STORAGE)
    }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
