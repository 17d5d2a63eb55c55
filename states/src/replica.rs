//! The state of a node that outlives role changes: term, vote, log, membership and commit index,
//! plus the time and effects of the current turn. State that only one role uses belongs in that
//! role.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{
    Entry, LogIndex, LogPosition, LogTime, Membership, Message, NodeId, Payload, SnapshotMeta, Term,
};
use rand::RngExt;

use crate::extensions::fitness::LeadershipFitness;
use crate::extensions::leader_clock::LeaderClock;
use crate::extensions::peer_catch_up::CatchUpBatch;
use crate::extensions::recovering::Recovery;
use crate::extensions::truncated_tail::VoteDelayAfterTruncation;
use crate::extensions::witness::WitnessState;
use crate::random::SplitMix64;
use crate::{
    Answer, Config, Decision, Effects, HardState, Log, Micros, RequestId, Time, WallTime, Write,
    WriteId, extensions, quorum,
};

/// Number of terms without a leader after which elections are spread over more time.
const FAILED_TERMS_BEFORE_BACKOFF: u64 = 5;

/// Approximate limit on the bytes of entries that log compaction frees in one turn (one batch of
/// inputs). Freeing memory takes time, so a large compaction is spread over several turns.
const MAX_COMPACTION_BYTES_PER_TURN: usize = 1 << 20;

/// The Raft state that a node keeps in every role: its term, vote, log and commit index. It also
/// collects the [`Effects`] that the role handlers produce.
///
/// Invariants: the commit index lies between the log's base and its last index, the term never
/// decreases, and the node casts at most one vote in each term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    /// This node's id.
    pub id: NodeId,
    /// Timeouts and size limits.
    pub config: Config,
    /// The monotonic time for the current turn (batch of inputs). The server reads the clock after
    /// it has gathered the inputs, so no message is handled with a time before its arrival.
    pub(crate) now: Time,
    /// This node's wall clock at `now`.
    pub(crate) wall_time: WallTime,
    /// The messages, disk write and other output accumulated in the current turn.
    pub(crate) effects: Effects,
    /// The Raft log, including entries that are not durable yet.
    pub(crate) log: Log,
    /// The highest index known to be committed.
    pub(crate) commit_index: LogIndex,
    /// The highest index at which this node's log is known to match the current leader's. Reset to
    /// zero in each new term.
    pub(crate) match_index: LogIndex,
    /// The seeded generator that randomizes election timeouts.
    pub(crate) random: SplitMix64,
    /// The current term, vote and other persistent state. The latest changes may not be durable
    /// yet.
    pub(crate) hard_state: HardState,
    /// Metadata of the latest snapshot on this node's disk.
    snapshot: Option<SnapshotMeta>,
    /// Whether this node, as leader, holds back log compaction even for followers that are not
    /// responding. Useful if a snapshot is far larger than the log between two snapshots, so that
    /// catching up from the log is much cheaper.
    pub retains_log_for_offline_followers: bool,
    /// Whether this node, as leader, asks the server to send a snapshot to a data node with an
    /// empty log, even if its own log still has the first entry.
    pub starts_followers_from_snapshot: bool,
    /// The index up to which the log may be compacted. A snapshot covers these entries, and any
    /// that remain are kept only for other nodes.
    compactable_index: LogIndex,
    /// The position of a newly installed snapshot, until the next disk write records that the log
    /// restarts after it.
    pending_log_reset: Option<LogPosition>,
    /// The hard state in the latest disk write given to the server. Used to detect whether another
    /// write is needed.
    last_submitted_hard_state: HardState,
    /// The id of the disk write that contains this node's latest vote, or `None` once that write is
    /// durable.
    pending_vote_write: Option<WriteId>,
    /// The same for this node's latest term.
    pending_term_write: Option<WriteId>,
    /// The id that the next disk write will get.
    next_write_id: WriteId,

    // Plain Raft needs none of the remaining fields. They belong to the `extensions`.
    /// What this node last learned about the leader's clock.
    pub(crate) last_leader_clock_sample: LeaderClock,
    /// Conditions such as a full disk, under which another node would be a better leader.
    pub(crate) fitness: LeadershipFitness,
    /// State for clusters with a witness, which is a voter without a state machine.
    pub(crate) witness: WitnessState,
    /// State of this node's recovery from lost data.
    pub(crate) data_loss_recovery: Recovery,
    /// Set if an unreadable tail was truncated from the log at startup, until the node has caught
    /// up with a leader. The tail may have held acknowledged entries, so the node is cautious about
    /// voting for a while.
    pub(crate) vote_wait_after_tail_truncation: Option<VoteDelayAfterTruncation>,
    /// Transfers of log entries in progress from this node, while it is not the leader, to peers
    /// whose logs are behind. Keyed by the receiving peer.
    pub(crate) peer_catch_ups: BTreeMap<NodeId, CatchUpBatch>,
    /// Whether this node ignores the current term's leader, because that leader's log conflicts
    /// with entries that this node knows to be committed.
    pub(crate) leader_conflicts_with_committed_log: bool,
}

impl Replica {
    /// Creates a replica from the hard state, snapshot and log that were loaded from disk.
    /// `initial_members` is the membership with which the cluster was bootstrapped; the snapshot
    /// and log hold any later changes. `seed` seeds the random election timeouts.
    pub fn from_persisted_state(
        id: NodeId,
        initial_members: Membership,
        config: Config,
        seed: u64,
        hard_state: HardState,
        snapshot: Option<SnapshotMeta>,
        mut log: Log,
    ) -> Replica {
        assert!(log.last().term <= hard_state.term, "no entry is of a term above the node's");
        if snapshot.is_none() {
            log.set_initial_members(initial_members);
        }
        Replica {
            id,
            config,
            now: Time::default(),
            wall_time: WallTime::default(),
            effects: Effects::default(),
            commit_index: snapshot.as_ref().map_or(LogIndex(0), |meta| meta.position.index),
            match_index: LogIndex(0),
            snapshot,
            retains_log_for_offline_followers: false,
            starts_followers_from_snapshot: false,
            compactable_index: log.base().index,
            pending_log_reset: None,
            last_leader_clock_sample: LeaderClock::default(),
            fitness: LeadershipFitness::default(),
            witness: WitnessState::default(),
            data_loss_recovery: Recovery::new(seed, hard_state, &log),
            vote_wait_after_tail_truncation: None,
            peer_catch_ups: BTreeMap::new(),
            leader_conflicts_with_committed_log: false,
            log,
            random: SplitMix64::new(seed),
            hard_state,
            last_submitted_hard_state: hard_state,
            pending_vote_write: None,
            pending_term_write: None,
            next_write_id: WriteId(1),
        }
    }

    /// Begins a turn (one batch of inputs) by setting the time that its handlers see.
    pub(crate) fn begin_turn(&mut self, now: Time, wall: WallTime) {
        (self.now, self.wall_time) = (now, wall);
    }

    /// Ends the current turn (batch of inputs) and takes its accumulated effects, including the
    /// disk write if one is needed.
    pub(crate) fn end_turn(&mut self) -> Effects {
        self.prepare_disk_write();
        self.begin_turn(Time::default(), WallTime::default());
        std::mem::take(&mut self.effects)
    }

    /// Adds an event to `Effects::decisions`, for logging and tests.
    pub(crate) fn record_decision(&mut self, decision: Decision) {
        self.effects.decisions.push(decision);
    }

    /// Queues a message to be sent without waiting for the disk. The message must be correct even
    /// if a crash loses this turn's write. Otherwise use [`send_when_durable`](Self::send_when_durable).
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let message = self.tag_with_recovery_state(message);
        self.effects.immediate_messages.push((to, self.term(), message));
    }

    /// Queues a message to be sent only after all state changes of this turn and earlier turns are
    /// durable. Used for votes and acknowledgements.
    pub(crate) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        let message = self.tag_with_recovery_state(message);
        self.effects.messages_after_write.push((to, self.term(), message));
    }

    /// Queues the result of the server's request `id`. Each request must be answered only once.
    pub(crate) fn answer_request(&mut self, id: RequestId, answer: Answer) {
        self.effects.answers.push((id, answer));
    }

    /// Returns the current term, which is the highest that this node has seen.
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Returns the current term, vote and other persistent state. The latest changes may not be
    /// durable yet.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Returns the log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the index up to which the log is known to be committed.
    pub fn commit_index(&self) -> LogIndex {
        self.commit_index
    }

    /// Returns the highest index at which this node's log is known to match the current leader's.
    pub fn match_index(&self) -> LogIndex {
        self.match_index
    }

    /// Returns the metadata of the latest snapshot on this node's disk.
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_ref()
    }

    /// Returns the current cluster membership. It comes from the latest membership entry in the
    /// log, whether or not that entry is committed.
    pub fn membership(&self) -> &Arc<Membership> {
        self.log.membership()
    }

    /// Returns whether this node is a voting member of the cluster.
    pub fn is_voter(&self) -> bool {
        self.membership().is_voter(self.id)
    }

    /// Returns whether this node forms a quorum by itself, as in a cluster with one voter.
    pub(crate) fn is_quorum_alone(&self) -> bool {
        quorum::is_quorum(self.membership(), |voter| voter == self.id)
    }

    /// Returns all voters except this node. During a membership change, that includes both the old
    /// and the new voters.
    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.membership().others(self.id).collect()
    }

    /// Returns all members except this node, including learners. A leader replicates its log to
    /// these nodes.
    pub(crate) fn other_members(&self) -> Vec<NodeId> {
        self.membership().followers(self.id).collect()
    }

    /// Returns the id that the next disk write will get. That write will contain the changes made
    /// in the current turn.
    pub(crate) fn upcoming_write_id(&self) -> WriteId {
        self.next_write_id
    }

    /// Moves to a higher term and clears the vote (paper, section 5.1). Panics unless `term` is
    /// higher than the current term.
    pub(crate) fn adopt_term(&mut self, term: Term) {
        assert!(term > self.hard_state.term, "the term never falls");
        self.hard_state = HardState { term, voted_for: None, ..self.hard_state };
        self.pending_term_write = Some(self.next_write_id);
        self.match_index = LogIndex(0);
        extensions::on_new_term(self);
        self.record_decision(Decision::NewTerm(term));
    }

    /// Records this node's vote for `candidate` in the current term. Panics if it has already voted
    /// for another node.
    pub(crate) fn vote_for(&mut self, candidate: NodeId) {
        let vote = self.hard_state.voted_for;
        assert!(vote.is_none() || vote == Some(candidate), "one vote a term");
        if self.hard_state.voted_for.replace(candidate).is_none() {
            self.pending_vote_write = Some(self.next_write_id);
        }
    }

    /// Returns whether this node has cast a vote that is not durable yet, and so has not been sent.
    pub(crate) fn is_writing_vote(&self) -> bool {
        self.pending_vote_write.is_some()
    }

    /// Returns whether this node has moved to a term that is not durable yet.
    pub(crate) fn is_writing_term(&self) -> bool {
        self.pending_term_write.is_some()
    }

    /// Records that disk write `id` and all earlier writes are durable.
    pub(crate) fn on_write_durable(&mut self, id: WriteId) {
        self.log.on_write_completed(id);
        self.pending_vote_write.take_if(|write| *write <= id);
        self.pending_term_write.take_if(|write| *write <= id);
    }

    /// Appends an entry in the current term and returns its position. If `time` is before the
    /// previous entry's timestamp, that timestamp is used instead.
    pub(crate) fn append(&mut self, time: LogTime, payload: Payload) -> messages::LogPosition {
        let index = self.log.last().index.next();
        let position = messages::LogPosition { term: self.term(), index };
        let time = time.max(self.log.last_entry_time());
        self.log.append(Entry { position, time, payload });
        position
    }

    /// Advances the commit index to `index`. Does nothing if it is already at least that high.
    pub(crate) fn commit_up_to(&mut self, index: LogIndex) {
        assert!(index <= self.log.last().index, "commit index ≤ last");
        if index > self.commit_index {
            self.commit_index = index;
            self.effects.commit_index = Some(index);
        }
    }

    /// Records that this node has stored a snapshot of its own state machine. The entries that it
    /// covers become eligible for compaction, except for the last `Config::kept_bytes`, which slow
    /// followers may still need. Ignores a snapshot that is not newer than the latest one.
    pub(crate) fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        if self.snapshot.as_ref().is_some_and(|newest| newest.position >= meta.position) {
            return;
        }
        let index = meta.position.index;
        assert!(index <= self.commit_index, "snapshot ≤ commit index");
        assert!(extensions::may_compact(self, index), "a witness drops only what is released");
        self.compactable_index = self
            .compactable_index
            .max(self.log.compactable_index_retaining(index, self.config.kept_bytes));
        self.snapshot = Some(meta);
    }

    /// Returns whether this node already has all entries up to `position`, so that it does not need
    /// a snapshot that ends there: "if existing log entry has same index and term as snapshot's
    /// last included entry, retain log entries following it" (paper, Figure 13).
    pub(crate) fn has_entries_up_to(&self, position: LogPosition) -> bool {
        position.index <= self.commit_index || self.log.contains_position(position)
    }

    /// Installs a snapshot received from a leader. If the log has caught up with the snapshot in
    /// the meantime, keeps the log and only advances the commit index to the snapshot's index.
    pub(crate) fn on_snapshot_restored(&mut self, meta: SnapshotMeta) {
        match self.has_entries_up_to(meta.position) {
            true => self.commit_up_to(meta.position.index),
            false => self.install_snapshot(meta),
        }
    }

    /// Replaces the whole log with a snapshot, and tells the server to switch to the restored state
    /// machine. Panics unless the snapshot is ahead of the commit index.
    fn install_snapshot(&mut self, meta: SnapshotMeta) {
        assert!(meta.position.index > self.commit_index, "a snapshot only moves forward");
        self.log.reset_to_snapshot(&meta);
        self.start_recovery_if_fenced(self.log.latest_fence_index(self.id));
        self.commit_index = meta.position.index;
        self.match_index = meta.position.index;
        self.compactable_index = meta.position.index;
        self.pending_log_reset = Some(meta.position);
        self.snapshot = Some(meta.clone());
        self.record_decision(Decision::Installed(meta.position));
        self.effects.restored_snapshot_to_activate = Some(meta);
    }

    /// Returns whether the log still retains entries for a follower that exist only on disk and
    /// that a snapshot already covers.
    pub fn retains_compactable_entries_on_disk(&self) -> bool {
        self.log.first_evicted_run_end().is_some_and(|end| end <= self.compactable_index)
    }

    /// Evicts entries up to index `applied` from memory until the in-memory log is no larger than
    /// `bytes`. Evicted entries are read back from disk if a follower needs them. Call this only
    /// between turns.
    pub fn evict_applied_entries(&mut self, applied: LogIndex, bytes: usize) {
        assert!(applied <= self.commit_index, "applied ≤ commit index");
        self.log.evict_to_memory_limit(applied, bytes);
    }

    /// Discards log entries that a snapshot covers. Entries after `needed` are retained for a
    /// follower, unless the log is larger than `Config::pinned_bytes`. Each call frees only a
    /// limited number of bytes.
    pub(crate) fn compact_log(&mut self, needed: Option<LogIndex>) {
        let pinned = needed.filter(|_| self.log.total_bytes() <= self.config.pinned_bytes);
        self.log.compact(
            pinned.unwrap_or(self.compactable_index).min(self.compactable_index),
            MAX_COMPACTION_BYTES_PER_TURN,
        );
    }

    /// Collects the unwritten changes to the hard state and log into `Effects::write`, the turn's
    /// only disk write. Does nothing if there are no changes.
    pub(crate) fn prepare_disk_write(&mut self) {
        if self.hard_state == self.last_submitted_hard_state
            && !self.log.has_unwritten()
            && self.pending_log_reset.is_none()
        {
            return;
        }
        let id = self.next_write_id;
        self.next_write_id = WriteId(id.0 + 1);
        self.last_submitted_hard_state = self.hard_state;
        let entries = self.log.submit_unwritten(id);
        let reset_log_to = self.pending_log_reset.take();
        self.effects.write = Some(Write { id, hard_state: self.hard_state, reset_log_to, entries });
    }

    /// Generates a randomized election deadline, between 1 and 1.5 election timeouts from now. The
    /// deadline is later if this node would be a poor leader, for example with a full or slow disk.
    /// A sole voter gets the current time.
    pub(crate) fn random_election_deadline(&mut self) -> Time {
        if self.is_quorum_alone() {
            return self.now; // nobody to wait for
        }
        let (election, spread) = (self.config.election.0, self.election_spread());
        let from = self.now + self.extra_election_delay();
        from + Micros(self.random.random_range(election..election + spread))
    }

    /// Generates the deadline for retrying a lost or split election: a random time within half an
    /// election timeout from now.
    pub(crate) fn election_retry_deadline(&mut self) -> Time {
        let spread = self.election_spread();
        self.now + Micros(self.random.random_range(0..spread))
    }

    /// Returns the random part of an election deadline, which is normally half an election timeout.
    /// It doubles up to three times after many terms without a leader: if syncs take longer than
    /// that, all nodes stand before the first request for a vote has left, and split the vote again.
    fn election_spread(&self) -> u64 {
        let failed_terms = self.term().0.saturating_sub(self.log.last().term.0);
        let doublings = failed_terms.saturating_sub(FAILED_TERMS_BEFORE_BACKOFF).min(3);
        (self.config.election.0 / 2).max(1) << doublings
    }
}
