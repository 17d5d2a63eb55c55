//! Facts of a node that do not depend on its role: term, vote, log, members, commit index; and the
//! present turn. Must never contain a field that not all roles use.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{
    Entry, LogIndex, LogPosition, LogTime, Membership, Message, NodeId, Payload, SnapshotMeta, Term,
};
use rand::RngExt;

use crate::extensions::cut_tail::CutTail;
use crate::extensions::fitness::Fitness;
use crate::extensions::leader_clock::LeaderClock;
use crate::extensions::lending::Loan;
use crate::extensions::recovering::Recovery;
use crate::extensions::witness::WitnessState;
use crate::random::SplitMix64;
use crate::{
    Answer, Config, Decision, Effects, HardState, Log, Micros, RequestId, Time, WallTime, Write,
    WriteId, extensions, quorum,
};

/// Approximate size of the entries that are removed from memory in one turn, in bytes. It is
/// limited because freeing memory takes time.
const FORGOTTEN_A_TURN: usize = 1 << 20;

/// The facts of a node that do not depend on its role. Invariants: `base ≤ commit_index ≤ last`;
/// the term never decreases; at most one vote in each term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    /// This node's id.
    pub id: NodeId,
    /// The settings.
    pub config: Config,
    /// Time of the present turn. It is read after the inputs were gathered, so no message is
    /// handled with a time before its arrival.
    pub(crate) now: Time,
    /// This node's wall clock at `now`.
    pub(crate) wall: WallTime,
    /// What the present turn asks of the server.
    pub(crate) effects: Effects,
    pub(crate) log: Log,
    pub(crate) commit_index: LogIndex,
    /// Index up to which the log is known to equal that of the present term's leader.
    pub(crate) matched: LogIndex,
    pub(crate) random: SplitMix64,
    pub(crate) hard_state: HardState,
    /// The newest snapshot on this node's disk.
    snapshot: Option<SnapshotMeta>,
    /// As a leader, it keeps entries also for followers that it does not hear. For nodes whose
    /// snapshots are far larger than the log between two of them.
    pub pins_for_absent: bool,
    /// Index up to which a snapshot covers the entries, which stay only for other nodes.
    covered: LogIndex,
    /// Position after which the log begins, if the next write has to record it.
    reset: Option<LogPosition>,
    /// The hard state in the last write.
    handed_out: HardState,
    /// The write with this node's latest vote, until it is durable.
    vote_write: Option<WriteId>,
    next_write: WriteId,

    // Plain Raft needs none of the remaining fields. They belong to the `extensions`.
    /// What this node last learned about the leader's clock.
    pub(crate) leader_clock: LeaderClock,
    /// Conditions such as a full disk, under which another node would be a better leader.
    pub(crate) fitness: Fitness,
    /// State for clusters with a witness, which is a voter without a state machine.
    pub(crate) witness: WitnessState,
    /// State of this node's recovery from lost data.
    pub(crate) recovery: Recovery,
    /// Set after a start that cut a tail off the log, until the node has caught up with a leader.
    pub(crate) cut_tail: Option<CutTail>,
    /// The entries that this node is lending, by borrower.
    pub(crate) loans: BTreeMap<NodeId, Loan>,
    /// The log of the present term's leader contradicts what is committed here.
    pub(crate) rejects_leader: bool,
}

impl Replica {
    /// Creates the facts of a node from what was recovered from its disk. `initial_members` are the
    /// first members of the cluster; snapshot and log tell how they changed.
    pub fn recovered(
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
            wall: WallTime::default(),
            effects: Effects::default(),
            commit_index: snapshot.as_ref().map_or(LogIndex(0), |meta| meta.position.index),
            matched: LogIndex(0),
            snapshot,
            pins_for_absent: false,
            covered: log.base().index,
            reset: None,
            leader_clock: LeaderClock::default(),
            fitness: Fitness::default(),
            witness: WitnessState::default(),
            recovery: Recovery::new(seed, hard_state, &log),
            cut_tail: None,
            loans: BTreeMap::new(),
            rejects_leader: false,
            log,
            random: SplitMix64::new(seed),
            hard_state,
            handed_out: hard_state,
            vote_write: None,
            next_write: WriteId(1),
        }
    }

    /// Begins a turn.
    pub(crate) fn begin(&mut self, now: Time, wall: WallTime) {
        (self.now, self.wall) = (now, wall);
    }

    /// Ends the turn. Returns what it asks of the server, with its only write.
    pub(crate) fn end(&mut self) -> Effects {
        self.hand_out_write();
        self.begin(Time::default(), WallTime::default());
        std::mem::take(&mut self.effects)
    }

    /// Records a decision.
    pub(crate) fn decide(&mut self, decision: Decision) {
        self.effects.decisions.push(decision);
    }

    /// Sends a message that is correct even if a crash undoes this turn.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let message = self.marked(message);
        self.effects.sends.push((to, self.term(), message));
    }

    /// Sends a message that depends on the writes of this turn and earlier ones.
    pub(crate) fn promise(&mut self, to: NodeId, message: Message) {
        let message = self.marked(message);
        self.effects.promises.push((to, self.term(), message));
    }

    /// Answers a request. Each request gets only one answer.
    pub(crate) fn answer(&mut self, id: RequestId, answer: Answer) {
        self.effects.answers.push((id, answer));
    }

    /// Returns the highest term seen.
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Returns the term and the vote.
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

    /// Returns the index up to which the log is known to equal that of the present term's leader.
    pub fn matched(&self) -> LogIndex {
        self.matched
    }

    /// Returns the newest snapshot on this node's disk.
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_ref()
    }

    /// Returns the members of the cluster, by the last entry of the log that states them.
    pub fn membership(&self) -> &Arc<Membership> {
        self.log.membership()
    }

    /// Returns whether this node votes.
    pub fn is_voter(&self) -> bool {
        self.membership().is_voter(self.id)
    }

    /// Returns whether this node is a quorum by itself.
    pub(crate) fn is_quorum_alone(&self) -> bool {
        quorum::agrees(self.membership(), |voter| voter == self.id)
    }

    /// Returns the other voters.
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.membership().others(self.id).collect()
    }

    /// Returns the nodes that get the log from this one if it leads.
    pub(crate) fn followers(&self) -> Vec<NodeId> {
        self.membership().followers(self.id).collect()
    }

    /// Returns the id that this turn's write will have, if there is one.
    pub(crate) fn upcoming_write(&self) -> WriteId {
        self.next_write
    }

    /// Adopts a higher term, in which this node has not voted (paper, section 5.1).
    pub(crate) fn adopt_term(&mut self, term: Term) {
        assert!(term > self.hard_state.term, "the term never falls");
        self.hard_state = HardState { term, voted_for: None, ..self.hard_state };
        self.matched = LogIndex(0);
        extensions::on_new_term(self);
        self.decide(Decision::NewTerm(term));
    }

    /// Votes for a candidate in the present term.
    pub(crate) fn vote_for(&mut self, candidate: NodeId) {
        let vote = self.hard_state.voted_for;
        assert!(vote.is_none() || vote == Some(candidate), "one vote a term");
        if self.hard_state.voted_for.replace(candidate).is_none() {
            self.vote_write = Some(self.next_write);
        }
    }

    /// Returns whether this node has cast a vote that is not durable yet, and so has not been sent.
    pub(crate) fn is_writing_vote(&self) -> bool {
        self.vote_write.is_some()
    }

    /// Records that this write and all earlier ones are durable.
    pub(crate) fn on_written(&mut self, id: WriteId) {
        self.log.written(id);
        self.vote_write.take_if(|write| *write <= id);
    }

    /// Appends an entry of the present term. Returns its position.
    pub(crate) fn append(&mut self, time: LogTime, payload: Payload) -> messages::LogPosition {
        let index = self.log.last().index.next();
        let position = messages::LogPosition { term: self.term(), index };
        let time = time.max(self.log.last_time());
        self.log.append(Entry { position, time, payload });
        position
    }

    /// Records that the log is committed up to `index`. Ignores an index below the present one.
    pub(crate) fn commit(&mut self, index: LogIndex) {
        assert!(index <= self.log.last().index, "commit index ≤ last");
        if index > self.commit_index {
            self.commit_index = index;
            self.effects.commit = Some(index);
        }
    }

    /// Records a new snapshot of this node. The entries that it covers can leave the memory, except
    /// for a few that other nodes may need.
    pub(crate) fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        if self.snapshot.as_ref().is_some_and(|newest| newest.position >= meta.position) {
            return;
        }
        let index = meta.position.index;
        assert!(index <= self.commit_index, "snapshot ≤ commit index");
        assert!(extensions::may_compact(self, index), "a witness drops only what is released");
        self.covered = self.covered.max(self.log.droppable_up_to(index, self.config.kept_bytes));
        self.snapshot = Some(meta);
    }

    /// Returns whether this node has what a snapshot up to here covers: "if existing log entry has
    /// same index and term as snapshot's last included entry, retain log entries following it"
    /// (paper, Figure 13).
    pub(crate) fn holds_up_to(&self, position: LogPosition) -> bool {
        position.index <= self.commit_index || self.log.holds(position)
    }

    /// Installs a leader's snapshot, unless the log has come as far meanwhile. Then that is committed.
    pub(crate) fn on_restored(&mut self, meta: SnapshotMeta) {
        match self.holds_up_to(meta.position) {
            true => self.commit(meta.position.index),
            false => self.install(meta),
        }
    }

    /// Replaces the whole log with a snapshot. Never moves the commit index back.
    fn install(&mut self, meta: SnapshotMeta) {
        assert!(meta.position.index > self.commit_index, "a snapshot only moves forward");
        self.log.reset(&meta);
        self.on_fence(self.log.fence(self.id));
        self.commit_index = meta.position.index;
        self.matched = meta.position.index;
        self.covered = meta.position.index;
        self.reset = Some(meta.position);
        self.snapshot = Some(meta.clone());
        self.decide(Decision::Installed(meta.position));
        self.effects.install = Some(meta);
    }

    /// Returns whether evicted entries that a snapshot covers are kept for a follower.
    pub fn pins_evicted(&self) -> bool {
        self.log.first_run_end().is_some_and(|end| end <= self.covered)
    }

    /// Lets applied entries leave the memory while the log has more than `bytes` bytes there.
    /// Followers then get them from the disk. Only between two turns.
    pub fn evict(&mut self, applied: LogIndex, bytes: usize) {
        assert!(applied <= self.commit_index, "applied ≤ commit index");
        self.log.evict(applied, bytes);
    }

    /// Forgets entries that a snapshot covers. Those after `needed` stay for a follower, unless the
    /// log is too long. Each turn frees only a limited number of bytes.
    pub(crate) fn compact(&mut self, needed: Option<LogIndex>) {
        let pinned = needed.filter(|_| self.log.all_bytes() <= self.config.pinned_bytes);
        self.log.compact(pinned.unwrap_or(self.covered).min(self.covered), FORGOTTEN_A_TURN);
    }

    /// Puts the turn's changes into its only write.
    pub(crate) fn hand_out_write(&mut self) {
        if self.hard_state == self.handed_out && !self.log.has_unwritten() && self.reset.is_none() {
            return;
        }
        let id = self.next_write;
        self.next_write = WriteId(id.0 + 1);
        self.handed_out = self.hard_state;
        let entries = self.log.hand_out(id);
        let reset = self.reset.take();
        self.effects.write = Some(Write { id, hard_state: self.hard_state, reset, entries });
    }

    /// Returns when to start an election if no leader is heard: `[election, 1.5 × election)` from
    /// now, or later if this node is unfit to lead.
    pub(crate) fn election_deadline(&mut self) -> Time {
        if self.is_quorum_alone() {
            return self.now; // nobody to wait for
        }
        let election = self.config.election.0;
        let from = self.now + self.extra_election_delay();
        from + Micros(self.random.random_range(election..election + (election / 2).max(1)))
    }

    /// Returns when to try again after a lost or split election: within half an election timeout
    /// from now.
    pub(crate) fn retry_deadline(&mut self) -> Time {
        let half = (self.config.election.0 / 2).max(1);
        self.now + Micros(self.random.random_range(0..half))
    }
}
