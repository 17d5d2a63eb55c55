//! The leader role: accepts proposals, replicates its log, and decides what is committed and when a
//! read can run (paper, sections 5.3, 5.4.2 and 8).
//!
//! The node works in turns: it handles a batch of inputs, and then calls `finish_input_batch` once. Entries and
//! heartbeats must be sent only from `finish_input_batch`, so that they reflect the state after all inputs.
//!
//! The submodules are `progress` (the replication state of one follower), `replicate`, `commit`,
//! `heartbeat` (heartbeat rounds, and stepping down without a quorum, which etcd calls
//! CheckQuorum), `reads` (ReadIndex), `members` (membership changes) and `transfer` (leadership
//! transfer). Features that neither the paper nor the thesis describes are in `extensions`.

mod commit;
mod extensions;
mod heartbeat;
mod members;
mod progress;
mod reads;
mod replicate;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use messages::{Level, LogIndex, LogTime, Message, NodeId, Payload, Term};

use self::extensions::hooks::Extensions;
use self::extensions::levels;
pub use self::extensions::stall_detection::PeerObservations;
use self::heartbeat::HeartbeatRounds;
use self::members::MembershipChanges;
use self::progress::Progress;
use self::reads::PendingReads;
use self::transfer::LeadershipTransfer;
use crate::{Answer, Decision, Follower, Replica, RequestId, Role, State, Time, WallTime, voting};

/// The volatile state that a node has only while it is the leader. It is created when the node wins
/// an election, and dropped when it steps down. State common to all roles is in [`Replica`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    /// The replication state of each follower, including learners, and removed members that still
    /// have to receive the entry that removes them.
    progress: BTreeMap<NodeId, Progress>,
    /// Index of the no-op entry that this leader appended at the start of its term. No read is
    /// served until that entry is committed (paper, section 8).
    no_op_index: LogIndex,
    /// Log time (the replicated clock) of the no-op entry that starts this leader's term.
    no_op_time: LogTime,
    /// The heartbeat rounds that were sent and acknowledged, and the timers that depend on them.
    heartbeat_rounds: HeartbeatRounds,
    /// Nodes whose pre-vote request was just rejected. They get an immediate heartbeat, so that
    /// they learn that there is a leader.
    rejected_pre_candidates_to_heartbeat: BTreeSet<NodeId>,
    /// Linearizable reads that are waiting for a quorum to confirm this node's leadership.
    reads: PendingReads,
    /// The leadership transfer in progress, if any.
    transfer: Option<Box<LeadershipTransfer>>,
    /// The voters to which a leadership transfer has failed in this term, the most recent one last.
    failed_transfer_targets: Vec<NodeId>,
    /// The state and timers of membership changes.
    membership_changes: MembershipChanges,
    /// Index up to which entries are both committed and durable on this node, or already evicted
    /// from memory. Only later entries count towards the limit `uncommitted_bytes`.
    committed_durable_index: LogIndex,
    /// Total size in bytes of the entries that are uncommitted or not yet durable on this node.
    /// They must stay in memory, so proposals are rejected when this size reaches the configured
    /// limit.
    uncommitted_or_unsynced_bytes: usize,
    /// State of the features that go beyond plain Raft, such as read leases and the log's clock.
    extensions: Extensions,
}

impl Leader {
    /// Creates the leader state for a term that this node has just won, and appends the term's
    /// no-op entry.
    ///
    /// `wall_clocks` has each voter's wall-clock reading, and `levels` the highest feature level
    /// (version of the log's rules) that each voter's software supports. `is_successor` is true if
    /// the election resulted from a leadership transfer by the previous term's leader.
    pub(crate) fn elected(
        replica: &mut Replica,
        wall_clocks: &BTreeMap<NodeId, WallTime>,
        levels: &BTreeMap<NodeId, Level>,
        is_successor: bool,
    ) -> Leader {
        replica.record_decision(Decision::Became(Role::Leader, replica.term()));
        let extensions = Extensions::on_elected(replica, wall_clocks, is_successor);
        let next = replica.log.last().index.next();
        // "reinitialized after election ... initialized to leader last log index + 1" (Figure 2).
        let new = |peer| (peer, Progress::new(next, levels.get(&peer).copied(), replica.now));
        let progress = replica.other_members().into_iter().map(new).collect();
        let committed_durable_index = commit::committed_durable_index(replica);
        let mut leader = Leader {
            progress,
            no_op_index: next,
            no_op_time: LogTime(0),
            heartbeat_rounds: HeartbeatRounds::start(replica.now),
            rejected_pre_candidates_to_heartbeat: BTreeSet::new(),
            reads: PendingReads::default(),
            transfer: None,
            failed_transfer_targets: Vec::new(),
            membership_changes: MembershipChanges::default(),
            committed_durable_index,
            uncommitted_or_unsynced_bytes: commit::bytes_after(replica, committed_durable_index),
            extensions,
        };
        // "having each leader commit a blank no-op entry into the log at the start of its term"
        // (paper, section 8).
        let first_entry = levels::first_entry_payload(replica);
        leader.append(replica, first_entry);
        leader.no_op_time = replica.log.last_entry_time();
        leader.compare_wall_clocks(replica); // a provisional time must precede the term's first TTL
        leader
    }

    /// Returns the earliest time at which one of the leader's timers fires.
    pub(crate) fn deadline(&self) -> Time {
        let others = [self.extensions.deadline(), self.reads.rate_limit_wakeup_at()];
        others.into_iter().flatten().fold(self.heartbeat_rounds.deadline(), Time::min)
    }

    /// Returns a follower's match index: the index up to which its log is known to equal the
    /// leader's. Returns `None` if the leader does not replicate to that node.
    pub(crate) fn match_index(&self, follower: NodeId) -> Option<LogIndex> {
        self.progress.get(&follower).map(Progress::match_index)
    }

    /// Returns whether a follower's replies count towards quorums, which they do not while it is
    /// recovering from data loss. Returns `None` if the leader does not replicate to that node.
    pub(crate) fn counts_towards_quorum(&self, follower: NodeId) -> Option<bool> {
        self.progress.get(&follower).map(Progress::counts_towards_quorum)
    }

    /// Returns whether this follower waits for a snapshot.
    pub(crate) fn needs_snapshot(&self, follower: NodeId) -> bool {
        self.progress.get(&follower).is_some_and(Progress::needs_snapshot)
    }

    /// Returns the size of the entries that are uncommitted or not yet durable on this node, in
    /// bytes.
    pub(crate) fn uncommitted_or_unsynced_bytes(&self) -> usize {
        self.uncommitted_or_unsynced_bytes
    }

    /// Returns the number of unacknowledged AppendEntries requests to a follower, and the size of
    /// their entries in bytes. Returns `None` if the leader does not replicate to that node.
    pub(crate) fn in_flight_count_and_bytes(&self, follower: NodeId) -> Option<(usize, usize)> {
        self.progress.get(&follower).map(Progress::in_flight_count_and_bytes)
    }

    /// Handles a Raft message from a peer, and returns the node's next state.
    pub(crate) fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        message: Message,
    ) -> State {
        match message {
            Message::PreVote(request) => {
                if !voting::answer_pre_vote(replica, from, request) {
                    self.schedule_heartbeat_to(from);
                }
            }
            Message::RequestVote(request) => {
                voting::answer_request_vote(replica, from, request); // refuses: voted for itself
            }
            Message::AppendEntries(_)
            | Message::Heartbeat(_)
            | Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_) => {
                replica.record_decision(Decision::Impossible(from, "two leaders in one term"));
            }
            Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_) => {
                if self.admit_non_recovering_reply(replica, from, &message) {
                    self.dispatch_follower_reply(replica, from, &message);
                }
            }
            Message::RecoveringReply(marked) => {
                if self.admit_recovering_reply(replica, from, &marked) {
                    self.dispatch_follower_reply(replica, from, &marked.reply);
                }
            }
            // Ignore votes that arrive after the election was won, and the messages with which
            // nodes exchange entries while there is no leader. AppendEntries supplies what a node
            // lacks.
            Message::PreVoteReply(_)
            | Message::ReplyWithGeneration(_)
            | Message::RequestVoteReply(_)
            | Message::AskForEntries(_)
            | Message::LentEntries(_) => {}
        }
        State::Leader(self)
    }

    /// Handles the expiry of the leader's deadline, and returns the node's next state. Steps down
    /// if no quorum has responded for an election timeout. Otherwise checks whether this leader is
    /// stalled and should let another node lead.
    ///
    /// Other work that is due, such as sending heartbeats or resuming commits after the previous
    /// leader's lease, is left to `finish_input_batch`.
    pub(crate) fn on_timeout(mut self, replica: &mut Replica) -> State {
        if !self.is_quorum_active(replica) {
            // The unresponsive nodes may just be the new voters of an uncommitted membership
            // change. Rolling the change back then restores the quorum.
            self.roll_back_joint_config(replica);
            self.update_confirmed_round(replica);
        }
        if self.is_quorum_active(replica) {
            return self.resign_if_stalled(replica);
        }
        // "a leader steps down if an election timeout elapses without a successful round of
        // heartbeats to a majority of its cluster" (thesis, section 6.2).
        replica.record_decision(Decision::LostQuorum);
        State::Follower(self.into_follower(replica))
    }

    /// Handles a proposal: appends `payload` to the log, and answers request `id` with the entry's
    /// position or with the reason for rejecting it. If `leader_term` is set, the proposal is
    /// accepted only in that term.
    pub(crate) fn on_propose(
        &mut self,
        replica: &mut Replica,
        id: RequestId,
        leader_term: Option<Term>,
        payload: Payload,
    ) {
        let answer = if leader_term.is_some_and(|term| term != replica.term()) {
            Answer::NotLeader
        } else if let Some(refusal) = self.proposal_rejection(replica, &payload) {
            refusal
        } else {
            Answer::Appended(self.append(replica, payload))
        };
        replica.answer_request(id, answer);
    }

    /// Returns the answer with which to reject a proposal of this payload, or `None` if it can be
    /// appended now.
    fn proposal_rejection(&self, replica: &Replica, payload: &Payload) -> Option<Answer> {
        if self.has_sent_timeout_now() {
            return Some(Answer::NotLeader); // the successor would not have the whole log
        }
        if let Some(refusal) = self.check_proposal(replica, payload) {
            return Some(refusal);
        }
        // The cluster needs these rare entries in order to recover, so they are exempt from the
        // limit on uncommitted bytes.
        let is_exempt =
            matches!(payload, Payload::Members(_) | Payload::Roles(_) | Payload::Fence { .. });
        let busy = !is_exempt
            && self.uncommitted_or_unsynced_bytes > 0
            && self.uncommitted_or_unsynced_bytes + payload.size()
                > replica.config.uncommitted_bytes;
        busy.then_some(Answer::Busy)
    }

    /// Queues a linearizable read request. It is answered with a read index once this node's
    /// leadership is confirmed.
    pub(crate) fn on_read(&mut self, id: RequestId) {
        self.reads.enqueue(id);
    }

    /// Handles a lost connection to a follower. Messages in flight may be lost, too.
    pub(crate) fn on_peer_disconnected(&mut self, replica: &mut Replica, peer: NodeId) {
        self.heartbeat_rounds.on_peer_disconnected(peer, replica.now);
        if let Some(progress) = self.progress.get_mut(&peer)
            && progress.on_disconnected(replica.now)
        {
            replica.record_decision(Decision::Probing(peer));
        }
    }

    /// Does the leader's work after a batch of inputs: advances the commit index, handles reads and
    /// heartbeats, advances membership changes, sends entries, advances a leadership transfer, and
    /// compacts the log.
    ///
    /// Confirmed reads are answered twice: before the heartbeats, so that waiting reads can start a
    /// new round, and after them, because a sole voter confirms that round by itself. The `before_`
    /// and `after_` steps are hooks for extensions, and do nothing in plain Raft.
    pub(crate) fn finish_input_batch(&mut self, replica: &mut Replica) {
        self.before_commit(replica);
        self.advance_commit(replica);
        self.subtract_committed_durable_bytes(replica);
        self.after_commit(replica);
        self.answer_confirmed_reads(replica);
        self.send_heartbeats(replica);
        self.answer_confirmed_reads(replica);
        self.after_heartbeats(replica);
        self.advance_membership_change(replica);
        self.replicate(replica);
        self.advance_transfer(replica);
        self.compact_log(replica);
    }

    /// Steps down to follower. Pending reads are answered with `NotLeader`, so that clients can
    /// retry them on another node.
    pub(crate) fn into_follower(self, replica: &mut Replica) -> Follower {
        self.on_step_down(replica);
        for id in self.reads.into_requests() {
            replica.answer_request(id, Answer::NotLeader);
        }
        Follower::new(replica)
    }

    /// Appends an entry with this payload and the current log time to the leader's own log, and
    /// returns its position. Does not check whether the proposal should be rejected.
    fn append(&mut self, replica: &mut Replica, payload: Payload) -> messages::LogPosition {
        let time = self.extensions.log_clock.read(replica.now, replica.wall_time);
        let position = replica.append(time, payload);
        let entry = replica.log.entry_in_memory(position.index).expect("the entry just appended");
        self.uncommitted_or_unsynced_bytes += entry.size();
        position
    }
}
