//! The inputs that the server passes to the Raft core, and the results of those that are requests.

use std::sync::Arc;

use messages::{
    Entry, Item, Level, LogIndex, LogPosition, Membership, Message, NodeId, SnapshotMeta, Term,
};

use crate::Fetch;

/// Identifies a request to the Raft core, such as a proposal or read, so that the server can match
/// it with its [`Answer`]. The server chooses the id, and never reuses one until the node restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The sequence number of a disk write. It increases by one with each write, and starts over when
/// the node restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// How much disk space is left for the log. Space is preallocated, so a full disk is detected when
/// allocating, never in the middle of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Space {
    /// There is enough disk space for all writes.
    #[default]
    Enough,
    /// No more disk space can be allocated. The remaining reserve is used only for votes and for
    /// entries without client commands.
    Full,
    /// The disk is full and even the reserve is nearly used up. Votes can still be persisted, but
    /// no entries.
    Exhausted,
}

/// An event or request that the server passes to [`Raft::step`](crate::Raft::step).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// A Raft message has arrived from another node.
    Message {
        /// The sender.
        from: NodeId,
        /// The sender's term when it created the message.
        term: Term,
        /// The message.
        message: Message,
    },
    /// The deadline returned by [`State::deadline`](crate::State::deadline) has passed.
    Timeout,
    /// The disk write with this id, and all earlier writes, are durable.
    WriteDurable(WriteId),
    /// The disk space available for the log has changed to the given state.
    DiskSpaceChanged(Space),
    /// This node's disk has become slower than those of a majority (`true`), or no longer is
    /// (`false`).
    SlowDisk(bool),
    /// A peer has reported, in the connection handshake, what it remembers about this node. This
    /// lets the node detect that it has lost data, for example because its disk was restored from
    /// an older copy.
    PeerReportedOurPastState {
        /// The peer that sent the report.
        peer: NodeId,
        /// Whether the peer knows of a later incarnation (start) of this node than the disk
        /// records. If so, the disk holds an outdated copy.
        is_disk_outdated: bool,
        /// A committed position that this node's log is known to have reached. If the log lacks it,
        /// the node has lost data.
        committed_position_we_held: LogPosition,
    },
    /// Another node is known to hold committed entries, so the cluster already exists and is not
    /// being bootstrapped.
    ClusterEstablished,
    /// The connection to the given peer was lost, or the peer's process restarted. All messages
    /// received from it before that have already been passed in. This is only a hint of a failure:
    /// the peer may still be running.
    PeerDisconnected(NodeId),
    /// Requests that client commands be appended to the log, as a single entry.
    Propose {
        /// The id with which the result is reported in `Effects::answers`.
        id: RequestId,
        /// If set, the entry is appended only if this node is the leader in exactly this term.
        leader_term: Option<Term>,
        /// The client commands to append.
        items: Vec<Item>,
    },
    /// Requests an entry without commands, which advances the replicated clock (log time). The
    /// result is reported as for a proposal.
    ProposeNoOp(RequestId),
    /// Requests that the cluster's level (version of the rules for applying entries) be raised to
    /// the given one. Refused unless every member's software supports it. The result is reported as
    /// for a proposal.
    RaiseLevel(RequestId, Level),
    /// Requests the index that must be applied before a linearizable read can run (ReadIndex;
    /// thesis, section 6.4).
    ReadIndex(RequestId),
    /// Requests a read index on behalf of a follower. The fields are the request id, the follower,
    /// and the follower's term and data directory generation after its reads had arrived. The
    /// follower must not have been recovering from data loss at that time.
    ///
    /// The request itself confirms that the follower was still in that term. If leader and follower
    /// form a quorum, the leader can answer without a round of heartbeats. Otherwise this is
    /// handled like [`Input::ReadIndex`].
    ReadIndexForFollower(RequestId, NodeId, Term, LogIndex),
    /// Requests a leadership transfer to the given voter, or to the best-suited voter if `None`.
    TransferLeadership(RequestId, Option<NodeId>),
    /// Makes a leader step down in favour of the given voter, without waiting until that has the
    /// whole log. Has no effect while a membership change may have to be rolled back.
    Resign(NodeId),
    /// Requests a change to the given membership. Its `version` must equal that of the current
    /// membership, which guards against concurrent changes, and its `next_voters` must be empty.
    /// The result is reported as for a proposal.
    ChangeMembership(RequestId, Arc<Membership>),
    /// A snapshot of this node's own state machine is completely stored on disk, and will be loaded
    /// at the next start.
    SnapshotTaken(SnapshotMeta),
    /// A snapshot chunk has arrived from a leader (InstallSnapshot; paper, Figure 13).
    SnapshotPart {
        /// The sender.
        from: NodeId,
        /// The sender's term when it sent the chunk.
        term: Term,
        /// Metadata of the snapshot that the chunk belongs to.
        meta: SnapshotMeta,
        /// Whether the whole snapshot is on this node's disk and was verified.
        complete: bool,
    },
    /// A received snapshot is on disk and has been loaded into a new state machine, as
    /// `Effects::snapshot_to_load_into_new_machine` requested. That state machine is not in use yet.
    SnapshotRestored(SnapshotMeta),
    /// Sending a snapshot to the given follower failed: the follower accepted no chunk for too
    /// long, or a newer snapshot replaced the one being sent.
    SnapshotFailed(NodeId),
    /// A follower has acknowledged a chunk of the snapshot that this leader is sending to it.
    SnapshotPartAcknowledged {
        /// The follower that is receiving the snapshot.
        follower: NodeId,
        /// The last position that the snapshot covers.
        position: LogPosition,
        /// How many bytes of the snapshot the follower has received so far.
        received_bytes: u64,
    },
    /// The entries requested in `Effects::entries_to_fetch` have been read from disk. The list is empty if
    /// they could not be read.
    EntriesFetched(Fetch, Vec<Entry>),
}

/// The result of a request to the Raft core, such as a proposal or read. Each request gets exactly
/// one. After `Appended` or `ReadAt`, the server must still wait until the log is applied up to the
/// given index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The entry was appended to the leader's log at the given position, but is not committed yet.
    /// A later leader may still overwrite it. The outcome is known once an entry is applied at that
    /// index.
    Appended(LogPosition),
    /// The read can run once the log is applied up to the given index.
    ReadAt(LogIndex),
    /// The request was rejected and will never take effect, because this node is not the leader, or
    /// not in the requested term.
    NotLeader,
    /// The proposal was rejected and will never take effect, because too many bytes are waiting to
    /// be committed or persisted.
    Busy,
    /// The proposal was rejected and will never take effect, because this node's disk is full, or
    /// so many other disks are that no quorum could store the entry.
    DiskFull,
    /// The request was rejected because the leader cannot tell which software version the given
    /// member runs: it has not heard from that member recently, or not since the member restarted.
    MemberUnresponsive(NodeId),
    /// The request was rejected because it needs a higher level (version of the rules for applying
    /// entries) than the given one. That is the highest level that the given member supports or, if
    /// the member is the leader itself, the cluster's current level.
    LevelTooLow(NodeId, Level),
    /// A leadership transfer to the given node is in progress. It may still fail, within an
    /// election timeout.
    TransferringLeadership(NodeId),
    /// The leadership transfer was rejected, because the requested node cannot lead or, if none was
    /// requested, no other voter can.
    NoTransferTarget,
    /// The membership change was rejected because another one is in progress, or because the leader
    /// was elected too recently to know whether one is.
    MembershipChangeInProgress,
    /// The membership change was rejected because it was not based on the current membership, whose
    /// version is given.
    MembershipVersionMismatch(u64),
    /// The membership change was rejected because no majority of the new voters is both caught up
    /// and responding. The given node is one that is not.
    NewVoterLagging(NodeId),
    /// The membership change was rejected because the requested membership is invalid: it has no
    /// voter, is a joint configuration, has too long a read lease, or has too many witnesses
    /// (voters without a state machine) for its data nodes.
    InvalidMembership,
}
