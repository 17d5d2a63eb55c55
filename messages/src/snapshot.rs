//! Snapshot metadata, and the messages that transfer a snapshot to a node that needs entries which
//! the leader has compacted.

use std::sync::Arc;

use bytes::Bytes;

use crate::{Level, LogIndex, LogPosition, LogTime, MemberRoles, Membership, NodeId, Term};

/// The metadata of a snapshot, which holds the state after applying all entries up to some position
/// (paper, section 7 and Figure 13).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    /// Position of the last entry that the snapshot covers.
    pub position: LogPosition,
    /// Log time of the last entry that the snapshot covers.
    pub time: LogTime,
    /// The cluster membership as of the snapshot's last entry.
    pub membership: Arc<Membership>,
    /// The cluster's feature level as of the snapshot's last entry.
    pub level: Level,
    /// The wall clock time that corresponds to the snapshot's log time, in microseconds since the
    /// UNIX epoch, according to the last clock entry in the log. Zero if there was no such entry.
    pub wall: u64,
    /// For each node whose earlier data directories have been invalidated by a fence entry, a
    /// record of its newest such entry. Ordered oldest first.
    pub fences: Vec<FenceRecord>,
    /// Which members are witnesses or standbys as of the snapshot's last entry.
    pub roles: Arc<MemberRoles>,
}

/// A summary of one node's [fence entries](crate::Payload::Fence), which invalidate its earlier
/// data directories. Snapshots store it so that it survives log compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FenceRecord {
    /// The node whose earlier data directories were invalidated.
    pub node: NodeId,
    /// The index of the node's newest fence entry. Replies from a data directory with a lower
    /// generation are ignored.
    pub index: LogIndex,
    /// The log time of the newest fence entry that was appended because the node came back with an
    /// empty data directory; zero if there is none.
    pub emptied_at: LogTime,
}

impl SnapshotMeta {
    /// Returns how many microseconds the wall clocks were ahead of the log time at the snapshot's
    /// last entry; zero if unknown.
    pub fn wall_ahead(&self) -> i64 {
        if self.wall == 0 { 0 } else { self.time.to_wall(self.wall) }
    }
}

/// One chunk of a snapshot file, sent by the leader (the paper's InstallSnapshot). Chunks are sent
/// in order, and several may be in flight at once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotPart {
    /// The leader's term.
    pub term: Term,
    /// The metadata of the snapshot that this chunk belongs to.
    pub meta: SnapshotMeta,
    /// Size of the whole file, in bytes.
    pub file_size: u64,
    /// The byte offset of this chunk within the snapshot file.
    pub offset: u64,
    /// The content of this chunk. Empty if the leader is only asking how much of the file the
    /// follower has.
    pub bytes: Bytes,
}

/// Acknowledges a [`SnapshotPart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotPartReply {
    /// Position of the last entry that the snapshot covers.
    pub position: LogPosition,
    /// The byte offset of the next chunk that the follower expects. It has the file up to there.
    pub next_offset: u64,
}
