//! Why a node has not started, or has ended.

use std::fmt;

use console::exit::{self, Failure};
use servers::node::start::StartError;
use servers::storage::OpenError;

/// Why a node has not started or has ended, or why an administrative request has failed. The
/// message names the cause.
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// The causes of an [`Error`] that a program may want to tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The node was removed from its cluster.
    Removed,
    /// The program is too old for the cluster or its data. Upgrade it; nothing was erased.
    Outdated,
    /// Any other cause. Later versions may give some of these a kind of their own.
    Other,
}

impl Error {
    /// Creates an error of kind [`ErrorKind::Other`], with `cause` as its message.
    pub fn new(cause: impl fmt::Display) -> Error {
        Error::of_kind(ErrorKind::Other, cause)
    }

    pub(crate) fn of_kind(kind: ErrorKind, cause: impl fmt::Display) -> Error {
        Error { kind, message: cause.to_string() }
    }

    /// Returns the kind of cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The plain message, since this is what a `main` prints that returns the error.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Why an incarnation has not started.
#[derive(Debug)]
pub enum NotStarted {
    /// Its directory is damaged, so the node may heal.
    Damaged(OpenError),
    /// Anything else, which ends the node.
    Failed(Failure),
}

impl From<Failure> for NotStarted {
    fn from(failure: Failure) -> NotStarted {
        NotStarted::Failed(failure)
    }
}

impl From<StartError> for NotStarted {
    fn from(error: StartError) -> NotStarted {
        match error {
            StartError::Storage(damage @ OpenError::Damaged(_)) => NotStarted::Damaged(damage),
            StartError::Storage(error) => NotStarted::Failed(error.into()),
            other => NotStarted::Failed(failed(other)),
        }
    }
}

impl From<NotStarted> for Failure {
    fn from(error: NotStarted) -> Failure {
        match error {
            NotStarted::Damaged(damage) => damage.into(),
            NotStarted::Failed(failure) => failure,
        }
    }
}

pub(crate) fn failed(cause: impl fmt::Display) -> Failure {
    Failure::new(exit::FAILED, cause.to_string())
}
