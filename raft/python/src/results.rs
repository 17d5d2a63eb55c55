//! The results of a batch of commands: how they are encoded in a reply, and which one a caller
//! gets. The leader's result is authoritative, but only the caller's own replica has an exception's
//! Python object.

use bytes::Bytes;
use pyo3::prelude::*;
use raft::untyped::hooks::Replies;

use crate::pending::{Failure, OperationOutcome};
use crate::values::{adapt_result, digest};

/// The prefix of an exception in a reply, from level 14 on. The class's module, its name and the
/// message follow, one per line. MessagePack never uses the first byte.
const RAISED: &[u8] = b"\xc1r";
/// The prefix of the reason why the leader refused a call.
const REFUSED: &[u8] = b"\xc1x";
/// Maximum size of the results in a reply. The caller's own replica supplies the others.
const MAX_REPLY: usize = 64 << 10;

/// The encoded result of each command in a batch, unless it was left out.
pub type Reply = Vec<Option<Bytes>>;

/// What a method has produced on this replica.
pub enum Computed {
    Value(Bytes),
    /// An exception, and the three lines that describe it.
    Raised(Py<PyAny>, String),
    /// The leader could not decode the call, for this reason.
    Refused(Bytes),
}

impl Computed {
    /// Adds the result to its entry's outcome. An exception counts by its class only, since its
    /// message may contain a memory address.
    pub fn add_to(&self, outcome: &mut Replies) {
        match self {
            Computed::Value(bytes) => {
                let decode = |recorded: &[u8]| Some(digest::of_result(&adapt_result(recorded)?));
                outcome.add(bytes, || digest::of_result(bytes), decode);
            }
            Computed::Raised(_, text) => {
                outcome.add_bytes(&[RAISED, class_of(text).as_bytes()].concat())
            }
            Computed::Refused(_) => {}
        }
    }

    pub fn into_outcome(self) -> OperationOutcome {
        match self {
            Computed::Value(bytes) => OperationOutcome::Value(bytes),
            Computed::Raised(exception, text) => OperationOutcome::Raised(exception, text),
            Computed::Refused(why) => refusal(&why),
        }
    }
}

fn class_of(description: &str) -> &str {
    description.lines().nth(1).unwrap_or_default()
}

fn refusal(why: &[u8]) -> OperationOutcome {
    let why = String::from_utf8_lossy(why);
    OperationOutcome::Failed(Failure::Unavailable, format!("the call has had no effect: {why}"))
}

/// Returns the reply to a batch. Below level 14, sessions store it without the exceptions.
pub fn reply(results: &[Computed], has_exceptions: bool) -> Reply {
    let mut size = 0;
    let encode = |result: &Computed| {
        let bytes = match result {
            Computed::Value(bytes) => bytes.clone(),
            Computed::Raised(..) if !has_exceptions => return None,
            Computed::Raised(_, text) => [RAISED, text.as_bytes()].concat().into(),
            Computed::Refused(why) => [REFUSED, why].concat().into(),
        };
        size += bytes.len();
        (size <= MAX_REPLY).then_some(bytes)
    };
    results.iter().map(encode).collect()
}

/// Returns whether a result is an exception, for which the caller's own replica has the real
/// object.
pub fn is_exception(result: &Bytes) -> bool {
    result.starts_with(RAISED)
}

/// Chooses the caller's outcome from the leader's result and the local replica's. If there is no
/// result from the leader, the local one must have been verified.
pub fn choose(leaders: Option<Bytes>, own: Option<Computed>) -> OperationOutcome {
    let Some(leaders) = leaders else {
        let why = "the command was applied, but this node has stopped or received a snapshot \
                   before it learned the result or the exception";
        let lost = || OperationOutcome::Failed(Failure::ResultLost, why.to_owned());
        return own.map_or_else(lost, Computed::into_outcome);
    };
    match (leaders.strip_prefix(RAISED).map(String::from_utf8_lossy), own) {
        (Some(theirs), Some(Computed::Raised(own, text)))
            if class_of(&theirs) == class_of(&text) =>
        {
            OperationOutcome::Raised(own, text)
        }
        (Some(theirs), _) => OperationOutcome::Failed(Failure::RaisedAtLeader, theirs.into_owned()),
        _ if let Some(why) = leaders.strip_prefix(REFUSED) => refusal(why),
        (None, _) => OperationOutcome::Value(leaders),
    }
}
