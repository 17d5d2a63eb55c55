//! The types that client connections and the library use to talk to a server: batches of requests,
//! their outcomes, and the node's status.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use messages::{Boot, Level, LogIndex, LogPosition, Membership, NodeId, Operation, Term};
use states::{Micros, Role, Space, Time};

pub use messages::WrongClock;

pub use crate::group::admin::auto_upgrade::{PendingUpgrade, UpgradeBlocker};

/// An opaque id that matches a submitted batch with its outcome. The caller chooses it, and the
/// server returns it unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Requests that one connection submits together. They take effect in order, and no request of
/// another connection is interleaved with them.
#[derive(Debug)]
pub struct Batch {
    /// When the first bytes of the batch were read. The client timeout is counted from this time.
    pub arrived: Time,
    /// The requests. A batch that contains a command (a write) becomes one log entry. A batch of
    /// only queries is executed as one linearizable read, unless `stale` allows a local read.
    pub operations: Vec<Operation>,
    /// The maximum staleness that the client accepts. If set, queries are answered from this node's
    /// local state, without contacting the leader, provided that the state is no older than this.
    /// Ignored if the batch contains commands. See also [`ANY_STALENESS`] and [`ANY_STALENESS_WITH_LEADER`].
    pub stale: Option<Micros>,
}

/// A value for [`Batch::stale`] that lets the node answer queries from its local state, however
/// stale that is.
pub const ANY_STALENESS: Micros = Micros(u64::MAX);

/// A value for [`Batch::stale`] that allows local reads of any staleness, but only while the node
/// is in contact with a leader, or is the leader and in contact with a majority. Otherwise the
/// batch is rejected at once with [`NodeRefusal::Behind`].
pub const ANY_STALENESS_WITH_LEADER: Micros = Micros(u64::MAX - 1);

/// The reason why this particular node rejects a batch, which another node might accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRefusal {
    /// The node's data differs from that of a majority of the nodes, or is disputed.
    WrongData,
    /// The node is not a member of the cluster, for example after its removal.
    NotAMember,
    /// One of the configured hosts belongs, or may belong, to a different cluster, which could
    /// serve the same clients.
    OtherCluster,
    /// An operator has replaced the node's cluster by another, in a takeover or a restore.
    Superseded,
    /// The batch may only run while this node is the leader of a given term, and it is not, or no
    /// longer, that leader.
    Deposed,
    /// A read must run on this node, which knows a leader but did not catch up with the log before
    /// the timeout. Also the reason for rejecting an [`ANY_STALENESS_WITH_LEADER`] read.
    Behind,
    /// The node is a witness. It votes, but keeps only recent writes, and so cannot serve clients.
    Witness,
    /// The leader runs an older version, and keeps the cluster below [`Level::OLDEST_SERVED`].
    LevelTooLow,
}

/// The result of submitting a batch of requests: their replies, or why there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The batch was executed; one reply for each operation, in order.
    Done {
        /// The state machine's replies, in the order of the batch's operations.
        replies: Vec<Bytes>,
        /// The index and term of the batch's log entry, if the batch has commands and this node has
        /// applied it.
        position: Option<LogPosition>,
    },
    /// The batch was not applied and never will be: no leader was found in time.
    NoLeader {
        /// How long the batch waited for a leader, in microseconds.
        waited: u64,
        /// Number of nodes that this node has heard from within the last election timeout,
        /// including itself.
        heard: usize,
        /// Number of voters in the cluster.
        members: usize,
    },
    /// The batch was not applied and never will be: this node rejects it for a reason of its own.
    Refused(NodeRefusal),
    /// The batch was not applied and never will be: the node is overloaded, with too many bytes or
    /// too much work already pending.
    Busy,
    /// The batch was not applied and never will be: the leader's disk is full, or so many
    /// followers' disks are full that no majority could append it.
    Full,
    /// The batch may have been applied, or may still be. Never the result of a batch that only has
    /// queries.
    Uncertain {
        /// The index and term at which the batch was appended to a log, if known. That entry may be
        /// uncommitted, so a later leader may still overwrite it.
        position: Option<LogPosition>,
    },
    /// The batch was not applied: the server stopped before accepting it.
    Stopped,
}

/// Describes a complete snapshot that is stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// Index and term of the last log entry that the snapshot includes.
    pub position: LogPosition,
    /// Size of the snapshot file, in bytes.
    pub bytes: u64,
}

/// Reason why a requested snapshot was not taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotError {
    /// The node has not applied any log entry yet.
    NothingApplied,
    /// The disk has no space for a snapshot.
    NoSpace,
    /// The state machine failed with this error while producing the snapshot's data.
    StateMachineFailed(String),
    /// The node has stopped, or stopped before the snapshot was complete.
    Stopped,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::NothingApplied => f.write_str("nothing has been applied yet"),
            SnapshotError::NoSpace => f.write_str("no space left on the disk"),
            SnapshotError::StateMachineFailed(why) => {
                write!(f, "the state machine has failed: {why}")
            }
            SnapshotError::Stopped => f.write_str("the node is stopping"),
        }
    }
}

impl std::error::Error for SnapshotError {}

/// A node's view of itself and its peers at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node's id.
    pub id: NodeId,
    /// The node's role.
    pub role: Role,
    /// The node's term.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// Whether the node is recovering from a loss of data. It may have lost its vote or entries
    /// that it had acknowledged, so it does not vote until it has caught up.
    #[doc(alias = "recovering")]
    pub forgetful: bool,
    /// Last index that the node knows to be committed.
    pub commit_index: LogIndex,
    /// Last index that the node has applied.
    pub applied_index: LogIndex,
    /// Position of the last entry in the log.
    pub last: LogPosition,
    /// Index of the last log entry that is synced to this node's disk.
    pub durable: LogIndex,
    /// Position just before the first entry of the log. Entries up to here have been compacted
    /// away. The index is zero if the log is complete.
    pub log_base: LogPosition,
    /// Size of the log in memory, in bytes.
    pub log_bytes: usize,
    /// Whether the disk has enough space for the log.
    pub space: Space,
    /// The latest complete snapshot on this node's disk.
    pub snapshot: Option<Snapshot>,
    /// On the leader, whether it is itself healthy, by the criteria of [`PeerStatus::replicates`].
    /// `None` on other nodes.
    pub replicates: Option<bool>,
    /// Number of additional node failures that the cluster can tolerate before writes stop;
    /// negative if they have stopped already. Only healthy nodes and working network links are
    /// counted. `None` unless this node is the leader.
    pub survives: Option<i64>,
    /// The status of the other members. Several of its fields are set only on the leader.
    pub peers: Vec<PeerStatus>,
    /// The latest cluster membership in this node's log.
    pub membership: Arc<Membership>,
    /// Number of frames (packets of messages between nodes) that this node has dropped on arrival,
    /// for any reason.
    pub refused_frames: u64,
    /// The node's current use of its limited resources, with their limits.
    pub usage: Usage,
    /// The cluster's feature level at this node's applied index: the version of the rules by which
    /// log entries are applied.
    pub level: Level,
    /// What remains to happen before the cluster raises its level by itself. `None` unless this node
    /// leads, and supports a higher level.
    pub upgrade: Option<PendingUpgrade>,
    /// The node's active warnings: problems that have persisted for some time.
    #[doc(alias = "warnings")]
    pub troubles: Arc<[Trouble]>,
    /// Nodes whose wall clocks differ by more than a second from the median of all, according to
    /// the leader.
    pub wrong_clocks: Vec<WrongClock>,
}

impl Status {
    /// Returns whether this node is the leader and knows that `node`, which may be itself, is
    /// healthy.
    pub(crate) fn is_healthy(&self, node: NodeId) -> bool {
        let peer = || self.peers.iter().find(|peer| peer.id == node)?.replicates;
        (if node == self.id { self.replicates } else { peer() }) == Some(true)
    }
}

/// The current use of a resource, and its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filled {
    /// The amount in use.
    pub used: u64,
    /// The limit. What happens when it is reached depends on the field of [`Usage`].
    pub limit: u64,
}

/// A node's current use of each resource that has a limit. Amounts are in bytes unless stated
/// otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Bytes of log entries applied since the last snapshot was started. At the limit, the node
    /// starts the next snapshot.
    pub since_snapshot: Filled,
    /// Bytes of log entries in memory. Above the limit, entries are no longer kept in memory for
    /// lagging followers.
    pub log: Filled,
    /// Number of entries in memory.
    pub log_entries: u64,
    /// Number of open client sessions. Above the limit, the least recently used session is closed.
    pub sessions: Filled,
    /// Bytes of replies that sessions cache to answer retried commands. Above the limit, the least
    /// recently used session is closed.
    pub answers: Filled,
    /// Bytes of request batches that are waiting for a reply. Above the limit, new batches are
    /// rejected as `Busy`.
    pub waiting: Filled,
    /// Bytes of entries that the leader has appended, but that are not yet committed or not yet on
    /// its own disk. Above the limit, new batches are rejected as `Busy`. Zero on other nodes.
    pub uncommitted: Filled,
    /// Bytes of entries sent but not yet acknowledged, for the follower that has the most. At the
    /// limit, the leader sends that follower no more until it acknowledges some.
    pub in_flight: Filled,
}

/// A node's view of one of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer's id.
    pub id: NodeId,
    /// Raft's `matchIndex`: the last index up to which the peer's log is known to match the
    /// leader's and to be durable. `None` unless this node is the leader.
    pub matched: Option<LogIndex>,
    /// Time since this node last heard from the peer, in microseconds.
    pub heard_ago: Option<u64>,
    /// The highest feature level (version of the rules for applying the log) that the peer's
    /// software supports. `None` unless this node is the leader.
    pub level: Option<Level>,
    /// The peer's latest incarnation that this node knows of. The value increases each time that
    /// the peer restarts.
    #[doc(alias = "incarnation")]
    pub boot: Option<Boot>,
    /// Number of frames (packets of messages) received from the peer since this node started.
    pub frames: u64,
    /// Whether the peer is healthy: it responds, is not recovering from a loss of data, has passed
    /// its integrity checks, and has all but the newest entries on disk. `None` unless this node is
    /// the leader.
    pub replicates: Option<bool>,
    /// Microseconds by which the peer's wall clock is ahead of the median of all nodes' clocks;
    /// negative if it is behind. `None` unless this node is the leader.
    pub clock_ahead: Option<i64>,
    /// Progress of the snapshot that this node is sending to the peer, if any: `used` is the number
    /// of bytes that the peer has received, and `limit` the snapshot's size.
    pub snapshot: Option<Filled>,
}

/// A warning: a problem that a node has observed for some time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "warning")]
pub struct Trouble {
    /// Machine-readable name of the kind of warning, such as `wrong-data`.
    pub kind: &'static str,
    /// The other node that the problem is about, if there is one.
    pub about: Option<NodeId>,
    /// How long the problem has lasted so far, in microseconds.
    pub lasts: u64,
    /// Human-readable description: one line without control characters.
    pub text: String,
}
