//! The output of the Raft core: the I/O and other work that the server must do after a turn (one
//! batch of inputs).

use std::fmt;

use messages::{Entry, Level, LogIndex, LogPosition, Message, NodeId, SnapshotMeta, Term};

use crate::{Answer, Log, Micros, RequestId, WriteId};

/// The work that the server must do after Raft has processed a batch of inputs (a *turn*), similar
/// to `Ready` in etcd. The server executes the fields in the order of their declaration.
///
/// A turn is atomic. It has at most one disk write, and its votes and acknowledgements (`messages_after_write`)
/// are sent only once that write is durable. So after a crash, the turn has happened either
/// entirely or not at all. The messages in `immediate_messages` do not wait for the write, and must therefore be
/// correct even if the turn is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// If set, the server must replace its state machine with the one that it has restored from
    /// this snapshot. The log now begins after the snapshot.
    pub restored_snapshot_to_activate: Option<SnapshotMeta>,
    /// Messages to send immediately, without waiting for the disk write, as (recipient, sender's
    /// term, message).
    pub immediate_messages: Vec<(NodeId, Term, Message)>,
    /// The hard state and entries to persist. The server reports completion with `Input::WriteDurable`.
    pub write: Option<Write>,
    /// Messages to send only after this turn's write and all earlier writes are durable, such as
    /// votes and acknowledgements. Each is (recipient, sender's term, message).
    pub messages_after_write: Vec<(NodeId, Term, Message)>,
    /// Entries to read from disk, because another node needs them and they were evicted from the
    /// in-memory log. The server answers each request with `Input::EntriesFetched`.
    pub entries_to_fetch: Vec<Fetch>,
    /// Followers to which the server must send the latest snapshot.
    pub send_snapshot_to: Vec<NodeId>,
    /// Incoming snapshots whose data the server should accept, as (sender, last position that the
    /// snapshot covers).
    pub incoming_snapshots_to_accept: Vec<(NodeId, LogPosition)>,
    /// If set, the server must load this fully received snapshot into a new state machine, separate
    /// from the current one, and then report `Input::SnapshotRestored`.
    pub snapshot_to_load_into_new_machine: Option<SnapshotMeta>,
    /// Results of the server's requests, such as proposals and reads, with the id of each request.
    pub answers: Vec<(RequestId, Answer)>,
    /// The new commit index, if it has advanced. The server can apply entries up to this index.
    pub commit_index: Option<LogIndex>,
    /// Notable events of this turn, such as role changes and refused votes. They are used for
    /// logging, and by tests that check which cases occurred.
    pub decisions: Vec<Decision>,
}

/// A request to read log entries from disk, because another node needs them and they are no longer
/// in memory. The server reads the entry at `first`, and may add the following entries of the same
/// term, up to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fetch {
    /// The node to which the entries will be sent.
    pub to: NodeId,
    /// The position of the first entry to read.
    pub first: LogPosition,
    /// The highest index to read. The server may stop earlier.
    pub last: LogIndex,
}

impl Fetch {
    /// Creates a request to read entries from disk for node `to`, starting at `index`. Panics
    /// unless the entry at `index` has been evicted from memory.
    pub(crate) fn starting_at(log: &Log, to: NodeId, index: LogIndex) -> Fetch {
        let piece = log.evicted().read_range_from(index).expect("an evicted entry");
        Fetch { to, first: piece.first, last: piece.last }
    }
}

/// The changes to the hard state and log that the server must persist, atomically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    /// The id that the server passes back in `Input::WriteDurable` once the write is durable.
    pub id: WriteId,
    /// The term, vote and other persistent state at the end of the turn.
    pub hard_state: HardState,
    /// If set, a snapshot was installed: the entire old log is discarded, and the new log begins
    /// after this position.
    pub reset_log_to: Option<LogPosition>,
    /// Entries to append. They replace all stored entries from the index of the first one on. If
    /// empty, the log does not change.
    pub entries: Vec<Entry>,
}

/// The state, apart from the log, that a node must persist across restarts (paper, Figure 2:
/// persistent state).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HardState {
    /// The highest term seen. Never decreases.
    pub term: Term,
    /// The candidate that this node voted for in the current term, if any.
    pub voted_for: Option<NodeId>,
    /// Whether the node may have lost votes or acknowledged entries, for example because its disk
    /// was replaced. If so, it counts towards no quorum until it has caught up and a leader
    /// readmits it.
    pub recovering_from_data_loss: bool,
    /// Whether the cluster is known to have existed before, as opposed to being bootstrapped. If
    /// so, this node helps no candidate with an empty log to win an election. Only recorded while
    /// the node is recovering or its log is empty.
    pub cluster_established: bool,
    /// Distinguishes this data directory from earlier ones of the same node. It is the index of the
    /// fence entry that invalidated the earlier directories when this one was admitted, or zero if
    /// no fence was needed.
    pub data_directory_generation: LogIndex,
    /// Whether the node has stopped participating in Raft, because its committed entries conflict
    /// with those of a leader (split brain).
    pub halted_by_split_brain: bool,
}

impl HardState {
    /// The hard state of a node that has never run. Equal to `HardState::default()`, but usable in
    /// constants.
    pub const NEW: HardState = HardState {
        term: Term(0),
        voted_for: None,
        recovering_from_data_loss: false,
        cluster_established: false,
        data_directory_generation: LogIndex(0),
        halted_by_split_brain: false,
    };
}

/// The Raft role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Replicates the leader's log and responds to vote requests. Starts an election if it stops
    /// hearing from the leader.
    Follower,
    /// Runs a pre-vote, to check whether it could win an election before it increments its term.
    PreCandidate,
    /// Has started an election and is collecting votes.
    Candidate,
    /// Accepts proposals and replicates its log to the followers.
    Leader,
}

/// A notable event in the Raft core, such as a role change or a refused vote. Events are reported
/// in [`Effects::decisions`], for logging and tests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Decision {
    /// This node changed to the given role, in the given term.
    Became(Role, Term),
    /// This node moved to the given higher term.
    NewTerm(Term),
    /// This node voted for the given candidate in the given term.
    VoteGranted(NodeId, Term),
    /// This node refused the given candidate's vote or pre-vote request, for the given reason.
    VoteRefused(NodeId, Refusal),
    /// This node stepped down as leader. Either it did not hear from a quorum for an election
    /// timeout, or it could not serve writes while the other voters could, and no leadership
    /// transfer succeeded.
    LostQuorum,
    /// This node truncated its log from the given position's index on, because those entries
    /// conflict with the leader's (paper, section 5.3).
    Truncated(LogPosition),
    /// This node has caught up with the log of the given peer, which is not a leader. The peer had
    /// sent the missing entries, for example after refusing a pre-vote because this node's log was
    /// behind.
    Completed(NodeId),
    /// This node rejected an AppendEntries from the given node, because its log has no entry at the
    /// given position (`prevLogIndex` and `prevLogTerm` in the paper).
    Mismatched(NodeId, LogPosition),
    /// This node's election or pre-vote for the given term timed out before it had won.
    ElectionFailed(Term),
    /// The leader is probing where the given follower's log matches its own, because the follower
    /// stopped acknowledging entries or its connection was lost.
    Probing(NodeId),
    /// The leader detected that the given follower has lost entries that it had acknowledged, and
    /// that its log ends at the given position. This happens if a disk loses synced data, or is
    /// restored from an older copy.
    Forgot(NodeId, LogPosition),
    /// This follower detected that it has lost entries that it had acknowledged: the given leader
    /// sent the given commit index, which is beyond the end of this node's log. The leader reports
    /// the same condition as [`Decision::Forgot`].
    Lacks(NodeId, LogIndex),
    /// The leader stopped counting the given follower towards quorums, because the follower may
    /// have lost votes and entries. It counts again once it has caught up.
    Distrusts(NodeId),
    /// The leader counts the given follower towards quorums again, because the follower has
    /// recovered all entries that it may have lost.
    Trusts(NodeId),
    /// This node entered recovery, because it may have lost votes and acknowledged entries. It does
    /// not vote until it has caught up and a leader readmits it.
    #[doc(alias = "recovering")]
    Forgetful,
    /// This node finished recovering from data loss: a leader has readmitted it, so it votes again.
    Trusted,
    /// The given follower needs entries that the leader has already compacted, so the leader sends
    /// it a snapshot.
    NeedsSnapshot(NodeId),
    /// Sending a snapshot to the given follower failed: the follower accepted no chunk for too
    /// long, or a newer snapshot replaced the one being sent. The leader probes the follower again,
    /// and stops retaining entries for it.
    SnapshotFailed(NodeId),
    /// The leader compacted entries that the given follower needs next, although the follower was
    /// making progress, because the log exceeded its size limit.
    Unpinned(NodeId),
    /// The given follower acknowledged a snapshot: it has everything up to the given position,
    /// either from the snapshot or in its own log.
    Snapshotted(NodeId, LogPosition),
    /// This node replaced its log with a received snapshot that ends at the given position.
    Installed(LogPosition),
    /// This follower suspects that the given leader has failed, because their connection was lost
    /// or the leader's process restarted.
    Suspects(NodeId),
    /// This follower heard from the given leader again, after wrongly suspecting that it had
    /// failed.
    HeardAgain(NodeId),
    /// This node postponed its early election to let the given node campaign first. It was about to
    /// campaign only because it suspects that the leader has failed, not because of an election
    /// timeout.
    MadeWay(NodeId),
    /// This node's disk is full. A leader therefore gives up leadership, and a follower drops the
    /// entries that it was sent.
    NoSpace,
    /// This node's disk became slow (`true`) or is no longer slow (`false`). A node with a slow
    /// disk leaves leadership to other nodes if it can.
    SlowDisk(bool),
    /// The leader appended an entry that raises the cluster's level (version of the rules for
    /// applying entries) to the given one.
    Raises(Level),
    /// The leader is transferring leadership: it sent `TimeoutNow` to the given voter, which tells
    /// that voter to start an election immediately.
    #[doc(alias = "leadership_transfer")]
    HandsOver(NodeId),
    /// A leadership transfer to the given voter timed out, so this node remains the leader.
    LeadsOn(NodeId),
    /// This newly elected leader will commit nothing for the given duration, because an earlier
    /// leader may still hold a read lease.
    Defers(Micros),
    /// The leader began a change of the voters: the entry at the given index enters joint
    /// consensus.
    ChangesVoters(LogIndex),
    /// The leader finished a change of the voters: the entry at the given index leaves joint
    /// consensus.
    ChangedVoters(LogIndex),
    /// The leader rolled back a change of the voters with the entry at the given index, because no
    /// majority of the new voters is responding.
    TakesChangeBack(LogIndex),
    /// The given follower's software is too old for the cluster's level (version of the rules for
    /// applying entries), so the leader sends it only heartbeats.
    Outdated(NodeId),
    /// This node ignored a reply, because the given sender is not a member of the cluster.
    StrangerIgnored(NodeId),
    /// This node ignored a message from the given node, because no correct node sends such a
    /// message. The string describes the protocol violation.
    Impossible(NodeId, &'static str),
}

/// Reason why a vote or pre-vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node has recently heard from a leader, or is itself an active leader (thesis, section
    /// 4.2.3).
    HearsLeader,
    /// The request belongs to an older term.
    OldTerm,
    /// This node has already voted for another candidate in this term. A pre-vote is refused for
    /// this reason only while that vote is still being written to disk.
    VotedForOther,
    /// The candidate's log is less up-to-date than this node's (paper, section 5.4.1).
    LogBehind,
    /// This node may have lost data, so it cannot vote safely: it may have voted already, or
    /// acknowledged entries that the candidate lacks.
    #[doc(alias = "recovering")]
    Forgetful,
}

impl Decision {
    /// The description in [`Decision::Impossible`] for a split brain: the sender's log conflicts
    /// with entries that this node knows to be committed.
    #[doc(alias = "split_brain")]
    pub const TWO_PASTS: &'static str = "committed entries are never replaced";
}

impl Role {
    /// Returns the role's lowercase name, as shown in logs, test scripts and replies to clients.
    pub fn name(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Effects {
    /// Returns whether the server has nothing to do.
    pub fn is_empty(&self) -> bool {
        *self == Effects::default()
    }
}
