//! What the nodes of an application tell each other about the results of applied entries, so that no
//! change of the program alters them. Requires [`Level::FOURTEENTH`](crate::Level::FOURTEENTH).

use crate::LogIndex;
use crate::field_hashes::FieldHashes;

/// How an [`OutcomeRecord::digest`] was computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum DigestKind {
    /// The record has no digest.
    #[default]
    Absent,
    /// The state is so small that every node checks the digest at once.
    Cheap,
    /// Only nodes that doubt their state check it, in the background.
    Costly,
    /// A costly digest that the leader is still computing. A node that needs it takes its own now.
    Pending,
}

/// What applying one committed entry has produced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OutcomeRecord {
    /// The entry.
    pub index: LogIndex,
    /// The hashes of its replies. It has no fields if the entry had no command.
    pub outcome: FieldHashes,
    /// Whether there is a digest.
    pub kind: DigestKind,
    /// The hashes of the state after the entry.
    pub digest: FieldHashes,
}

/// All records that a node has for a range of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OutcomeRange {
    /// The range begins after this entry.
    pub after: LogIndex,
    /// The last entry of the range. A leader has applied it.
    pub through: LogIndex,
    /// The records, in order.
    pub records: Vec<OutcomeRecord>,
}

/// A message about outcomes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum OutcomeMessage {
    /// New or requested records.
    Records {
        /// The records.
        range: OutcomeRange,
        /// The last entry whose outcome the sender knows to be decided.
        decided: LogIndex,
    },
    /// Asks for records: a follower that has missed some, or a new leader.
    Request {
        /// The records after this entry are wanted.
        after: LogIndex,
        /// The leader is also to take a digest of its state.
        wants_digest: bool,
    },
    /// Asks the leader for a snapshot, because the sender has computed another result.
    Repair {
        /// The snapshot must cover a later entry than this one.
        applied: LogIndex,
        /// The sender's digest that differs, if it has one. The leader may be the wrong node.
        claim: OutcomeRecord,
    },
}

/// Whether a node is fit to serve clients and to lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Fitness {
    /// The node can lead, or checks no outcomes.
    #[default]
    Fit,
    /// It knows of no difference, but is stopping, or has not confirmed its state yet.
    Reluctant,
    /// It has computed another result. It votes and stores entries, but neither serves nor leads.
    SetAside,
    /// It leads, but answers no requests, because its data is disputed.
    Disputed,
}

impl OutcomeRecord {
    /// Returns whether the record has a digest that is complete.
    pub fn has_digest(&self) -> bool {
        matches!(self.kind, DigestKind::Cheap | DigestKind::Costly)
    }

    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        16 + self.outcome.size() + self.digest.size()
    }
}

impl OutcomeMessage {
    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        match self {
            OutcomeMessage::Records { range, .. } => {
                range.records.iter().map(OutcomeRecord::size).sum()
            }
            OutcomeMessage::Request { .. } => 0,
            OutcomeMessage::Repair { claim, .. } => claim.size(),
        }
    }
}
