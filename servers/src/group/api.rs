//! The types by which clients' connections and the library talk to a server: batches of requests,
//! their outcomes, and the node's status.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use messages::{Boot, Level, LogIndex, LogPosition, Membership, NodeId, Operation, Term};
use states::{Micros, Role, Space, Time};

pub use messages::WrongClock;

/// Identifies a batch that a driver passed to its server. Chosen by the driver; the server never
/// interprets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// One connection's batch of requests. They take effect in order, with nothing of another
/// connection between them.
#[derive(Debug)]
pub struct Batch {
    /// Time when the first bytes of the batch were read. Its time-out starts here.
    pub arrived: Time,
    /// The requests. A batch with commands becomes one log entry; a batch without is one
    /// linearizable read.
    pub operations: Vec<Operation>,
    /// Queries may be answered from this node's own state if it is at most so old. Ignored if the
    /// batch has commands.
    pub stale: Option<Micros>,
}

/// The staleness of queries that this node answers from its own state, however old it is.
pub const ANY_AGE: Micros = Micros(u64::MAX);

/// Like [`ANY_AGE`] while this node hears a leader, or leads and hears a majority. Otherwise the
/// queries are refused at once.
pub const WHILE_LED: Micros = Micros(u64::MAX - 1);

/// The outcome of every batch at a node whose data differs from a majority's.
pub const WRONG_DATA: Outcome = Outcome::NoLeader { waited: 0, heard: 0, members: 0 };

/// The outcome of every batch at a node that is no member.
pub const NO_MEMBER: Outcome = Outcome::NoLeader { waited: 0, heard: 1, members: 0 };

/// The outcome of every batch at a node that must not serve beside another cluster.
pub const OTHER_CLUSTER: Outcome = Outcome::NoLeader { waited: 0, heard: 2, members: 0 };

/// The outcome of a batch that is bound to a term which its node does not lead.
pub const DEPOSED: Outcome = Outcome::NoLeader { waited: 0, heard: 3, members: 0 };

/// The outcome of a read that has to run at its node, which has a leader but lacks entries.
pub const BEHIND: Outcome = Outcome::NoLeader { waited: 0, heard: 4, members: 0 };

/// The outcome of a client's batch at a witness.
pub const AT_WITNESS: Outcome = Outcome::NoLeader { waited: 0, heard: 5, members: 0 };

/// A reason of the node itself to refuse a batch. [`Outcome`] is released and takes no further
/// variant, so each of these is one of the constants above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRefusal {
    /// See [`WRONG_DATA`].
    WrongData,
    /// See [`NO_MEMBER`].
    NoMember,
    /// See [`OTHER_CLUSTER`].
    OtherCluster,
    /// See [`DEPOSED`].
    Deposed,
    /// See [`BEHIND`].
    Behind,
    /// See [`AT_WITNESS`].
    Witness,
}

impl NodeRefusal {
    /// Returns the reason in an outcome, unless it has none or the node merely found no leader.
    pub fn of(outcome: &Outcome) -> Option<NodeRefusal> {
        Some(match *outcome {
            OTHER_CLUSTER => NodeRefusal::OtherCluster,
            DEPOSED => NodeRefusal::Deposed,
            BEHIND => NodeRefusal::Behind,
            AT_WITNESS => NodeRefusal::Witness,
            Outcome::NoLeader { heard: 0, .. } => NodeRefusal::WrongData,
            Outcome::NoLeader { members: 0, .. } => NodeRefusal::NoMember,
            _ => return None,
        })
    }
}

/// Result of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The batch was executed; one reply for each operation, in order.
    Done {
        /// The replies.
        replies: Vec<Bytes>,
        /// The batch's position in the log, if it has commands and this node applied it.
        position: Option<LogPosition>,
    },
    /// The batch was not applied and never will be: no leader was found in time.
    NoLeader {
        /// Time that the batch waited, in microseconds.
        waited: u64,
        /// Number of nodes heard within the last election timeout, this one included; zero if its
        /// data is wrong, so that others must be asked.
        heard: usize,
        /// Number of voters in the cluster; zero if this node is no member, so that others must be
        /// asked.
        members: usize,
    },
    /// The batch was not applied and never will be: too many bytes wait already.
    Busy,
    /// The batch was not applied and never will be: the leader's disk is full, or those of so many
    /// followers that no majority could append.
    Full,
    /// The batch may have been applied, or may still be. Never the result of a batch that only has
    /// queries.
    Uncertain {
        /// The batch's position in a log, if known. Its entry may still be replaced.
        position: Option<LogPosition>,
    },
    /// The batch was not applied: the server stopped before it took the batch.
    Stopped,
}

/// A snapshot that is in place on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// Last position that the snapshot covers.
    pub position: LogPosition,
    /// Size of its file, in bytes.
    pub bytes: u64,
}

/// Reason why a requested snapshot was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSnapshot {
    /// Nothing was applied yet.
    NothingApplied,
    /// The disk has no space for a snapshot. Also returned if the state machine's chunks end with an
    /// error, which the node's log and warnings then show.
    NoSpace,
    /// The node has stopped, or stops before the snapshot is in place.
    Stopped,
}

impl fmt::Display for NoSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoSnapshot::NothingApplied => "nothing has been applied yet",
            NoSnapshot::NoSpace => "no space left on the disk",
            NoSnapshot::Stopped => "the node is stopping",
        })
    }
}

impl std::error::Error for NoSnapshot {}

/// [`NoSnapshot`], whose variants are fixed, or a further reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotError {
    /// A reason of the node.
    NotTaken(NoSnapshot),
    /// The state machine's chunks have ended with this error.
    Machine(String),
}

impl SnapshotError {
    /// Returns the nearest error of the released API.
    pub fn released(self) -> NoSnapshot {
        match self {
            SnapshotError::NotTaken(why) => why,
            SnapshotError::Machine(_) => NoSnapshot::NoSpace,
        }
    }
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotError::NotTaken(why) => why.fmt(f),
            SnapshotError::Machine(why) => write!(f, "the state machine has failed: {why}"),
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
    /// The node may have forgotten what it promised, and does not vote until it has everything.
    #[doc(alias = "recovering")]
    pub forgetful: bool,
    /// Last index that the node knows to be committed.
    pub commit_index: LogIndex,
    /// Last index that the node has applied.
    pub applied_index: LogIndex,
    /// Position of the last entry in the log.
    pub last: LogPosition,
    /// Last index that is durable on this node.
    pub durable: LogIndex,
    /// Position before the first entry that is still in memory.
    pub log_base: LogPosition,
    /// Size of the log in memory, in bytes.
    pub log_bytes: usize,
    /// Disk space for the log.
    pub space: Space,
    /// The newest snapshot in place.
    pub snapshot: Option<Snapshot>,
    /// Whether the leader itself is healthy, like a peer that replicates; `None` on other nodes.
    pub replicates: Option<bool>,
    /// Number of further nodes that may fail before writes stop; negative if writes have stopped.
    /// Counts only the nodes that replicate, and the links that work. `None` on nodes that do not
    /// lead.
    pub survives: Option<i64>,
    /// The other members. Much is known of them only while this node leads.
    pub peers: Vec<PeerStatus>,
    /// The members of the cluster, as this node's log states them last.
    pub membership: Arc<Membership>,
    /// Number of frames that were dropped on arrival, for any reason.
    pub refused_frames: u64,
    /// Use of everything whose amount is limited.
    pub usage: Usage,
    /// The log's level, as far as this node has applied the log.
    pub level: Level,
    /// Present problems that have lasted for a while.
    #[doc(alias = "warnings")]
    pub troubles: Arc<[Trouble]>,
    /// Nodes whose wall clocks differ by more than a second from the median of all, according to
    /// the leader.
    pub wrong_clocks: Vec<WrongClock>,
}

impl Status {
    /// Returns whether this node leads, and knows a member to be healthy.
    pub(crate) fn is_healthy(&self, node: NodeId) -> bool {
        let peer = || self.peers.iter().find(|peer| peer.id == node)?.replicates;
        (if node == self.id { self.replicates } else { peer() }) == Some(true)
    }
}

/// Used amount of something, and its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Filled {
    /// The amount in use.
    pub used: u64,
    /// The limit. What happens when it is reached depends on the field of [`Usage`].
    pub limit: u64,
}

/// Use of everything whose amount a node limits, at one moment. In bytes unless stated otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Entries applied since the last snapshot began. At the limit, the next one begins.
    pub since_snapshot: Filled,
    /// Entries in memory. Above the limit, none is kept for a follower that is behind.
    pub log: Filled,
    /// Number of entries in memory.
    pub log_entries: u64,
    /// Number of sessions. Above the limit, the session that was unused for longest ends.
    pub sessions: Filled,
    /// Replies that sessions remember. Above the limit, the session that was unused for longest
    /// ends.
    pub answers: Filled,
    /// Batches that wait for a reply. Above the limit, further ones are refused as `Busy`.
    pub waiting: Filled,
    /// Entries that the leader has appended and that are uncommitted or not yet durable on it.
    /// Above the limit, further batches are refused as `Busy`.
    pub uncommitted: Filled,
    /// Entries under way to the follower with most of them. At the limit, it gets no more until it
    /// has acknowledged some.
    pub in_flight: Filled,
}

/// A node's view of one of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer's id.
    pub id: NodeId,
    /// Last index up to which the peer's log is known to match and to be durable; `None` unless
    /// this node leads.
    pub matched: Option<LogIndex>,
    /// Time since the peer was last heard, in microseconds.
    pub heard_ago: Option<u64>,
    /// The highest level that the peer's program knows; `None` unless this node leads.
    pub level: Option<Level>,
    /// The newest start of the peer that this node has heard of.
    #[doc(alias = "incarnation")]
    pub boot: Option<Boot>,
    /// Number of frames from the peer since this node's start.
    pub frames: u64,
    /// Whether the peer is healthy: it answers, counts, has passed its checks, and has all but the
    /// newest entries on its disk. `None` unless this node leads.
    pub replicates: Option<bool>,
    /// Microseconds by which the peer's wall clock is ahead of the median of all; `None` unless
    /// this node leads.
    pub clock_ahead: Option<i64>,
    /// What the peer has of a snapshot that this node sends it, in bytes.
    pub snapshot: Option<Filled>,
}

/// A problem that has lasted for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "warning")]
pub struct Trouble {
    /// Kind of the problem, for programs.
    pub kind: &'static str,
    /// The other node that the problem is about, if there is one.
    pub about: Option<NodeId>,
    /// Duration so far, in microseconds.
    pub lasts: u64,
    /// Description for people: one line without control characters.
    pub text: String,
}
