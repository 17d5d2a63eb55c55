//! What the nodes of an application tell each other about the results of applied entries, so that no
//! change of the program alters them. Requires [`Level::FOURTEENTH`](crate::Level::FOURTEENTH).

use bytes::Bytes;

use crate::LogIndex;
use crate::digests::Digest;

/// How an [`OutcomeRecord::digest`] was computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum DigestKind {
    /// The record has no digest.
    #[default]
    Absent,
    /// The state is so small that the leader has hashed it after a write.
    Cheap,
    /// The digest of a check, which comes with a snapshot of the leader.
    Check,
    /// A check whose digest the leader is still computing. The other nodes take their own now.
    Pending,
}

/// What applying one committed entry has produced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OutcomeRecord {
    /// The entry.
    pub index: LogIndex,
    /// Takes the place of the hashes of the replies.
    pub no_reply_hashes: NoHashes,
    /// Whether there is a digest.
    pub kind: DigestKind,
    /// Takes the place of the hashes of the state.
    pub no_state_hashes: NoHashes,
    /// The version of the program that has decided the replies.
    pub version: u32,
    /// The replies, as `Replies` of the package `machine` records them. Empty if there are none, or
    /// if 0.6.0 has made the record.
    pub replies: Bytes,
    /// The digest of the state after the entry.
    pub digest: Digest,
    /// The [hashes](crate::digests::StateSummary::field_hashes) of that state's outermost fields.
    pub fields: Vec<u32>,
    /// Whether the check has finished: the leader's snapshot is durable, and the other nodes have
    /// confirmed its state or are gone. No node may then lead without that state.
    pub is_finished: bool,
}

/// A field in which 0.6.0 has its hashes. It is skipped when read, and written as hashes that 0.6.0
/// cannot compare, so that its nodes go on during a rolling upgrade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NoHashes;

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
        /// The leader is also to begin a check.
        wants_check: bool,
        /// The sender has compared its state before this entry. Zero from 0.6.0, which does not say.
        first_unchecked: LogIndex,
    },
    /// Asks the leader for a snapshot, because the sender's state differs, or may differ.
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
        matches!(self.kind, DigestKind::Cheap | DigestKind::Check)
    }

    /// Returns whether a check has begun after the entry.
    pub fn has_check(&self) -> bool {
        matches!(self.kind, DigestKind::Pending | DigestKind::Check)
    }

    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        let digest = if self.has_digest() { 32 + 5 * self.fields.len() } else { 0 };
        24 + self.replies.len() + digest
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
