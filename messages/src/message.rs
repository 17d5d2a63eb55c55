//! Raft's RPCs (paper, Figure 2), their replies, and the messages of this project's extensions.
//!
//! The extensions protect against nodes that lose data. A node whose disk was emptied or replaced
//! by an older copy is *recovering*: it receives the log, but does not vote or count towards a
//! quorum until the leader readmits it. To do so, the leader commits a *fence* entry, which
//! invalidates the node's earlier data directories. The index of that entry becomes the
//! *generation* of the node's current directory.

use std::sync::Arc;

use crate::{Entry, Level, LogIndex, LogPosition, LogTime, NodeId, Round, Term, WitnessDiskBudget};

/// A message that the Raft state machine handles. The sender's term travels next to it, in
/// [`Content::Raft`](crate::Content::Raft).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    // The paper's messages. A snapshot itself travels in parts, as `Content::SnapshotPart`.
    /// Asks for a vote (paper, section 5.2).
    RequestVote(RequestVote),
    /// Answers a [`RequestVote`]. The voter must persist its term and vote before it sends this.
    RequestVoteReply(RequestVoteReply),
    /// Replicates log entries from the leader to a follower (paper, section 5.3).
    AppendEntries(AppendEntries),
    /// Answers an [`AppendEntries`]. The follower must persist the entries before it acknowledges
    /// them.
    AppendEntriesReply(AppendEntriesReply),
    /// Tells the leader that the follower has everything that a snapshot covers, because it either
    /// installed the snapshot or already had the entries.
    SnapshotReply(SnapshotReply),
    /// The leader's periodic message, which prevents elections and carries the commit index. The
    /// replies confirm its leadership. The paper uses an empty [`AppendEntries`] for this.
    Heartbeat(Heartbeat),
    /// Acknowledges a [`Heartbeat`].
    HeartbeatReply(HeartbeatReply),

    // The additions of Ongaro's thesis.
    /// Asks whether the receiver would grant a vote (thesis, section 9.6). Never changes a term.
    PreVote(PreVote),
    /// Answers a [`PreVote`].
    PreVoteReply(PreVoteReply),
    /// Tells a follower to start an election immediately, as part of a leadership transfer (thesis,
    /// section 3.10). Only sent to nodes that support [`Level::NINTH`].
    TimeoutNow,

    // This project's additions, for the rules in `states/src/extensions`.
    /// Wraps a reply from a recovering node, which may have lost votes or acknowledged entries. The
    /// leader uses the reply to replicate its log, but does not count it towards any quorum.
    RecoveringReply(RecoveringReply),
    /// Sent by the leader to a follower that seems to have lost entries. Carries the position of
    /// the last entry that the follower acknowledged, with term zero if the leader no longer knows
    /// that entry's term. A follower that really lacks the entry enters recovery.
    Remind(LogPosition),
    /// Sent by the leader to end a node's recovery. The node again has every entry that it could
    /// have acknowledged before it lost data, so it may vote and count towards quorums.
    Trust(Trust),
    /// Asks a peer with a more up-to-date log for the entries after this position, while there is
    /// no leader. The peer answers with [`LentEntries`]. Both require [`Level::NINTH`].
    AskForEntries(LogPosition),
    /// Log entries from a node that is not the leader, for a peer whose log is too far behind to
    /// win an election. Sent after rejecting that peer's pre-vote, or in reply to
    /// [`AskForEntries`](Message::AskForEntries).
    LentEntries(LentEntries),
    /// Wraps a reply with the generation of the sender's data directory, so that the receiver can
    /// ignore replies from a directory that has been replaced. Only used if the generation is above
    /// zero. Requires [`Level::ELEVENTH`].
    ReplyWithGeneration(ReplyWithGeneration),
    /// Tells a follower that its data directory has been replaced and no longer counts, so it must
    /// enter recovery. Carries the index of the node's newest fence entry, which is the lowest
    /// directory generation that still counts. Requires [`Level::ELEVENTH`].
    Fenced(LogIndex),
}

/// Asks whether a vote would be granted in the proposed term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PreVote {
    /// The term in which the sender would be a candidate: one above its own.
    pub proposed: Term,
    /// Position of the last entry of the sender's log.
    pub last: LogPosition,
    /// An id that the reply echoes. Zero if the sender's election timeout has expired. Above zero
    /// if the sender is polling early and repeatedly because it suspects that the leader is gone,
    /// for example after a broken connection. A recovering sender uses a random id of its current
    /// process instead, so that late replies to an earlier process cannot elect it.
    pub round: Round,
}

/// Answers a [`PreVote`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PreVoteReply {
    /// The proposed term of the [`PreVote`].
    pub proposed: Term,
    /// Whether the sender would grant its vote in the proposed term.
    pub granted: bool,
    /// The round of the [`PreVote`].
    pub round: Round,
}

/// Asks for a vote in the sender's term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestVote {
    /// Position of the last entry of the candidate's log (paper, section 5.4.1).
    pub last: LogPosition,
    /// Whether the election is part of a leadership transfer. If so, voters consider the request
    /// even though they are still in contact with the current leader.
    pub is_transfer: bool,
}

/// Grants or denies a vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestVoteReply {
    /// The term of the [`RequestVote`] that this reply answers.
    pub request_term: Term,
    /// The vote is granted.
    pub granted: bool,
    /// The voter's wall clock, in microseconds since the UNIX epoch. The new leader may advance the
    /// log time (the replicated clock) to the median of a quorum's wall clocks.
    pub wall_clock: u64,
    /// The highest feature level that the voter's binary supports.
    pub max_feature_level: Level,
    /// The candidate's last log position, echoed from the [`RequestVote`]; zero from older
    /// versions. The candidate checks it because the reply may reach another process with the same
    /// node id, whose log the voter has not compared with its own.
    pub candidate_last_position: LogPosition,
}

/// The leader's request to append entries to a follower's log (paper, section 5.3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AppendEntries {
    /// The position just before the first entry (the paper's `prevLogIndex` and `prevLogTerm`). The
    /// follower rejects the request unless its log contains this position.
    pub previous: LogPosition,
    /// Consecutive entries to append. Empty if the leader is only probing where the logs match.
    pub entries: Vec<Entry>,
    /// The leader's commit index.
    pub commit: LogIndex,
}

/// Answers an [`AppendEntries`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AppendEntriesReply {
    /// Whether the follower accepted or rejected the request.
    pub outcome: AppendOutcome,
}

/// Result of an [`AppendEntries`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AppendOutcome {
    /// The follower's log is durable and equal to the leader's up to this index.
    Matched(LogIndex),
    /// The follower rejected the request, because its log does not contain the position that
    /// precedes the new entries.
    Mismatched {
        /// The `prevLogIndex` of the rejected request, which lets the leader detect a stale reply.
        /// Zero if the request was from an older term.
        rejected: LogIndex,
        /// A hint for where the leader should retry: the follower's last position whose index and
        /// term do not exceed the request's `prevLogIndex` and `prevLogTerm`. No later entry can
        /// match, so the leader backs up by whole terms instead of single entries (paper, end of
        /// section 5.3).
        try_at: LogPosition,
    },
}

/// The leader's periodic message to a follower. It asserts leadership and carries the commit index.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The sequence number of this heartbeat broadcast, which the reply echoes. Zero marks a
    /// keep-alive from a busy leader, which cannot confirm leadership.
    pub round: Round,
    /// The leader's commit index, limited to the index up to which this follower is known to match.
    pub commit: LogIndex,
    /// The leader's current log time (the replicated clock); zero if unknown.
    pub log_time: LogTime,
    /// The nodes whose wall clocks are too far from the cluster's median. Only used for reporting.
    pub wrong_clocks: Vec<WrongClock>,
    /// The first entry of the leader's term. The follower checks that it does not contradict the
    /// follower's own committed entries.
    pub term_start: TermStart,
    /// The index up to which a witness (a voter without a state machine) may discard committed
    /// entries, because a quorum of data nodes has stored them.
    pub witness_discard_index: LogIndex,
    /// The lagging data nodes that are blocking writes: a witness has to retain entries for them,
    /// and has reached its disk limit.
    pub data_nodes_blocking_writes: Vec<NodeId>,
}

/// Describes the first entry of a leader's term. Heartbeats carry this rather than the end of the
/// leader's log, because it is still accurate if a heartbeat is delayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TermStart {
    /// The index of the term's first entry; zero if unknown.
    pub index: LogIndex,
    /// The log time of the term's first entry.
    pub time: LogTime,
    /// Whether the leader has committed the first entry of its term.
    pub is_committed: bool,
}

impl Message {
    /// Returns the inner reply if this message is a [`ReplyWithGeneration`] wrapper, and otherwise the message
    /// itself.
    pub fn without_generation(&self) -> &Message {
        if let Message::ReplyWithGeneration(stamped) = self { &stamped.reply } else { self }
    }

    /// Returns whether this is a heartbeat or heartbeat reply with round zero. Busy nodes send
    /// these as keep-alives, which show that the sender is running but do not confirm leadership.
    pub fn is_keep_alive(&self) -> bool {
        matches!(
            self.without_generation(),
            Message::Heartbeat(Heartbeat { round: Round(0), .. })
                | Message::HeartbeatReply(HeartbeatReply { round: Round(0), .. })
        )
    }
}

impl Heartbeat {
    /// Creates a heartbeat with the given round and commit index. All other fields are zero or
    /// empty.
    pub fn new(round: Round, commit: LogIndex) -> Heartbeat {
        Heartbeat {
            round,
            commit,
            log_time: LogTime(0),
            wrong_clocks: Vec::new(),
            term_start: TermStart::default(),
            witness_discard_index: LogIndex(0),
            data_nodes_blocking_writes: Vec::new(),
        }
    }
}

/// A node whose wall clock is too far from the median of all nodes' clocks, and by how much.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WrongClock {
    /// The node whose clock is off.
    pub node: NodeId,
    /// `true` if the node's clock is ahead of the median, `false` if it is behind.
    pub ahead: bool,
    /// The absolute difference between the node's clock and the median, in microseconds.
    pub by: u64,
}

impl WrongClock {
    /// Creates the report for a node whose clock is `ahead` microseconds ahead of the median. A
    /// negative value means that the clock is behind.
    pub fn new(node: NodeId, ahead: i64) -> WrongClock {
        WrongClock { node, ahead: ahead > 0, by: ahead.unsigned_abs() }
    }

    /// Returns the clock's offset from the median in microseconds: positive if it is ahead,
    /// negative if it is behind.
    pub fn signed(&self) -> i64 {
        let by = i64::try_from(self.by).unwrap_or(i64::MAX);
        if self.ahead { by } else { -by }
    }
}

/// A follower's acknowledgement of a [`Heartbeat`], with some of the follower's status.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HeartbeatReply {
    /// The round of the heartbeat being acknowledged. Zero in a keep-alive, and in the reply to a
    /// heartbeat from an older term, so that the reply cannot confirm leadership in the current
    /// term.
    pub round: Round,
    /// Whether the sender's disk is full, in which case it does not append client commands.
    pub is_disk_full: bool,
    /// The highest feature level that the sender's binary supports.
    pub max_feature_level: Level,
    /// The sender's wall clock, in microseconds since the UNIX epoch; zero if unknown.
    pub wall_clock: u64,
    /// The sender's disk usage and limit if it is a witness (a voter without a state machine). All
    /// zero if the sender is a data node, or if the round is zero.
    pub budget: WitnessDiskBudget,
}

impl HeartbeatReply {
    /// Creates a reply that reports this binary's highest feature level, with no wall clock time
    /// and no witness budget. `is_disk_full` says whether the sender's disk is full.
    pub fn new(round: Round, is_disk_full: bool) -> HeartbeatReply {
        HeartbeatReply {
            round,
            is_disk_full,
            max_feature_level: Level::NEWEST,
            wall_clock: 0,
            budget: WitnessDiskBudget::default(),
        }
    }
}

/// A follower's acknowledgement that it has persisted everything that a snapshot covers, either as
/// that snapshot or as entries in its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotReply {
    /// The position of the last entry that the snapshot covers.
    pub position: LogPosition,
}

/// A reply to the leader from a recovering node, which may have lost votes or log entries. It does
/// not count towards any quorum.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RecoveringReply {
    /// A random id of this recovery attempt, which changes with each restart and each recovery. The
    /// leader echoes it in [`Trust`].
    pub recovery_id: u64,
    /// The wrapped [`AppendEntriesReply`], [`HeartbeatReply`] or [`SnapshotReply`].
    pub reply: Arc<Message>,
    /// Whether the sender knows that the cluster is not newly created. If so, the leader must not
    /// readmit it immediately, as it does with the empty nodes of a new cluster.
    pub knows_cluster_is_not_new: bool,
    /// Whether the sender's log was empty when its process started.
    pub started_with_empty_log: bool,
}

/// A reply tagged with the generation of the sender's data directory. The receiver ignores it if
/// its own log has a later fence entry for the sender, which means that the directory has been
/// replaced.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplyWithGeneration {
    /// The generation of the sender's data directory when it created the reply: the index of the
    /// fence entry that readmitted the directory.
    pub generation: LogIndex,
    /// The wrapped reply to a pre-vote, vote request, append, heartbeat or snapshot.
    pub reply: Arc<Message>,
}

/// The leader's notice that a recovering node has caught up, and may vote and count towards quorums
/// again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Trust {
    /// The id of the recovery attempt that this message ends, echoed from [`RecoveringReply`].
    pub recovery_id: u64,
    /// The new generation of the node's data directory: the index of the fence entry that the
    /// leader committed for this recovery. That entry makes the cluster ignore all earlier copies of
    /// the directory. Zero if there is no such entry.
    pub generation: LogIndex,
}

/// Log entries that a non-leader sends to a peer whose log is behind, so that the peer can catch up
/// and win an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LentEntries {
    /// The position of the last entry in the sender's log.
    pub sender_last_position: LogPosition,
    /// The position just before the first entry sent. The receiver's log must contain it.
    pub previous: LogPosition,
    /// Consecutive entries from the sender's log.
    pub entries: Vec<Entry>,
    /// The sender's commit index.
    pub commit: LogIndex,
}

impl Message {
    /// Returns whether this message answers an earlier one. Replies from non-members are ignored.
    pub fn is_reply(&self) -> bool {
        match self {
            Message::PreVoteReply(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_)
            | Message::LentEntries(_) => true,
            Message::PreVote(_)
            | Message::RequestVote(_)
            | Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AskForEntries(_) => false,
        }
    }
}
