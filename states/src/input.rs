//! The inputs of the rules, and their answers to requests.

use std::sync::Arc;

use messages::{
    Entry, Item, Level, LogIndex, LogPosition, Membership, Message, NodeId, SnapshotMeta, Term,
};

use crate::Fetch;

/// Identifies a request of the server that holds the state. Never reused within an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies a write to the disk. Rises by one with each write of an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// Space that the disk has for the log. Space is claimed before it is used, so that only claiming
/// can find the disk full, never writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Space {
    /// There is enough space.
    #[default]
    Enough,
    /// No more space can be claimed. The rest is reserved for votes and for entries without
    /// commands.
    Full,
    /// Only a little of the reserve is left, for votes alone.
    Exhausted,
}

/// An event that the rules handle.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// A message of another node has arrived.
    Message {
        /// The sender.
        from: NodeId,
        /// The sender's term when it made the message.
        term: Term,
        /// The message.
        message: Message,
    },
    /// The state's deadline has passed.
    Timeout,
    /// This write and all earlier ones are durable.
    Written(WriteId),
    /// The space for the log has changed.
    Space(Space),
    /// This node's disk has begun, or has ceased, to lag behind those of a majority.
    SlowDisk(bool),
    /// Another node remembers this one.
    Recognized {
        /// The other node.
        by: NodeId,
        /// Whether `by` knows of a later start than this node's disk, which holds an older copy.
        is_older: bool,
        /// This node's log reached at least up to here, and all of that was committed.
        kept: LogPosition,
    },
    /// Another node holds committed entries, so the cluster is not new.
    Established,
    /// The connection to this peer was lost, or its process was restarted. All its earlier messages
    /// have been passed in. This is only a hint: the peer may still be running.
    PeerLost(NodeId),
    /// Append these commands as one entry.
    Propose {
        /// The id that the answer will have.
        id: RequestId,
        /// If set, append only if this node leads in exactly this term.
        leader_term: Option<Term>,
        /// The commands.
        items: Vec<Item>,
    },
    /// Append an entry without commands, so that log time advances. Answered like a proposal, with
    /// this id.
    NoOp(RequestId),
    /// Raise the log's level, if every member's program knows the new one. Answered like a
    /// proposal, with this id.
    Raise(RequestId, Level),
    /// Find an index at which a linearizable read may run.
    Read(RequestId),
    /// The same for reads that had arrived at this other node when it was in this term, had this
    /// generation, and was not recovering.
    ReadFor(RequestId, NodeId, Term, LogIndex),
    /// Let this voter lead, or the one that is best prepared.
    Transfer(RequestId, Option<NodeId>),
    /// Change the members to these. The version must be that of the present members, which the
    /// caller has edited; `next_voters` must be empty. Answered like a proposal, with this id.
    Change(RequestId, Arc<Membership>),
    /// A snapshot of this node is complete on its disk, and will be loaded at the next start.
    SnapshotTaken(SnapshotMeta),
    /// A part of a snapshot has arrived from a leader (paper, Figure 13).
    SnapshotPart {
        /// The sender.
        from: NodeId,
        /// The sender's term when it sent the part.
        term: Term,
        /// The snapshot.
        meta: SnapshotMeta,
        /// Whether the whole snapshot is on this node's disk and was verified.
        complete: bool,
    },
    /// A received snapshot is on the disk, and a second state machine was restored from it.
    SnapshotRestored(SnapshotMeta),
    /// Sending a snapshot to this follower failed: it accepted no part for too long, or a newer
    /// snapshot has replaced the one being sent.
    SnapshotFailed(NodeId),
    /// A follower has stored a part of the snapshot that it is sent.
    SnapshotAccepted {
        /// The follower.
        by: NodeId,
        /// The last position that the snapshot covers.
        position: LogPosition,
        /// The number of bytes that the follower has of the snapshot.
        bytes: u64,
    },
    /// Entries were read from the disk; none if they could not be.
    Fetched(Fetch, Vec<Entry>),
}

/// Answer of the rules to a request; each request gets one. After `Appended` and `ReadAt`, the
/// request is finished when the log is applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The request's entry is at this position in this leader's log. Another entry may still
    /// replace it, which is known once an entry is applied at this index.
    Appended(LogPosition),
    /// The read can run once the log is applied up to this index.
    ReadAt(LogIndex),
    /// Not appended, and never will be: this node does not lead, or not in the requested term.
    NotLeader,
    /// Not appended, and never will be: too many bytes wait to be committed or written.
    Busy,
    /// Not appended, and never will be: this node's disk is full, or those of so many others that
    /// no quorum could append the entry.
    Full,
    /// Refused: this member was not heard lately, or not since its last start.
    Unheard(NodeId),
    /// Refused: this member's program knows no level above this one.
    Outdated(NodeId, Level),
    /// This node transfers its leadership to that one. It may fail within an election timeout.
    Transferring(NodeId),
    /// Leadership is not transferred: there is no voter that could lead, or not this one.
    NoSuccessor,
    /// The members are not changed: another change is under way, or this leader is so new that it
    /// does not know yet whether one is.
    Changing,
    /// The members are not changed, because the present ones have this version.
    OtherVersion(u64),
    /// The members are not changed: no majority of the next voters has the log and answers. This
    /// one does not.
    Lags(NodeId),
    /// The members cannot be changed to these: they have no voter, are in the middle of a change,
    /// have too long a lease, or too many witnesses for their data nodes.
    InvalidMembers,
}
