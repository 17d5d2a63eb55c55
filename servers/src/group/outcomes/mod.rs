//! Keeps a new program from changing what an application has acknowledged
//! (`docs/internals/deploys.md`). The first leader that applies an entry *decides* its outcome.
//! Every other node, and every later replay, must reproduce that outcome before it serves.
//!
//! In reading order:
//! - [`records`]: the decided outcomes and digests, and their file;
//! - [`verifier`]: compares what this node computes with them;
//! - `exchange`: when a follower or a new leader asks for records;
//! - `repairs`: how a node that differs gets the leader's state;
//! - [`self_check`]: how a leader first finds out whether it is the wrong one.

pub(super) mod exchange;
pub mod records;
pub(super) mod repairs;
pub mod self_check;
pub mod verifier;

use std::collections::BTreeMap;

use messages::LogIndex;
use messages::outcomes::Fitness;
use states::{RequestId, Time};

use self::exchange::RecordExchange;
use self::repairs::{RepairRequests, Repairs};
use crate::group::api::Outcome;

/// What a node needs to know of the application's program that it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// The program's version.
    pub version: u32,
    /// The oldest version in force that the program can continue from.
    pub oldest_version: u32,
    /// Whether the program continues even if it cannot reproduce the records, when there is no
    /// leader to copy from.
    pub accepts_differences: bool,
}

impl Program {
    /// Returns why this program cannot continue a state with this version in force, if it is too
    /// old.
    pub fn refusal_of(self, version: u32) -> Option<String> {
        let oldest = self.oldest_version;
        (version < oldest).then(|| {
            format!(
                "the data is at version {version}, but this program continues only from version \
                 {oldest}. Run an earlier release until the version has risen"
            )
        })
    }
}

/// A server's state concerning outcomes, apart from the applier's verifier.
#[derive(Default)]
pub(super) struct OutcomeTables {
    pub exchange: RecordExchange,
    /// The followers that this leader repairs.
    pub repairs: Repairs,
    /// This follower's own requests for a repair.
    pub repair_requests: RepairRequests,
    /// Replies from the leader that are held back in favour of this node's own replies, which its
    /// callers are certain to be able to decode.
    pub held_replies: BTreeMap<RequestId, (Time, Outcome)>,
    /// The fitness that this node last reported to the others.
    pub fitness: Fitness,
    /// Until when this node leaves the election to nodes whose state is certain.
    pub defers_until: Time,
    /// The version in force in the state that this node has loaded, or has last asked to save.
    pub saved_version: u32,
    /// This node has replayed what it had, and so knows the version in force.
    pub has_replayed: bool,
    /// This leader has kept requests waiting, because it may not append commands yet.
    pub holds_commands: bool,
    /// The progress of the snapshot for a clean stop.
    pub stop: Option<StopStage>,
}

/// The stages in which a stopping node saves its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopStage {
    /// The node applies the entries that it has acknowledged, up to this index, but only until this
    /// time.
    Applying(LogIndex, Time),
    /// The node applies no more entries, and waits for its snapshot.
    Saving,
}
