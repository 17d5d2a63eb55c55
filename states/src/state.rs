//! The state object of a node, the only way into the rules. It passes inputs to the present role,
//! and applies what holds in every role: which messages are ignored, and the rule of terms. Must
//! never contain a rule of a single role.

mod leading;
mod terms;

use messages::{
    Heartbeat, HeartbeatReply, LogIndex, Message, NodeId, Payload, Round, SnapshotMeta, Term,
};

use self::terms::{answer_older_term, is_unreachable, protects_leader};
use crate::extensions::{fencing, lending, recovering};
use crate::{
    Answer, Candidate, Decision, Follower, Input, Leader, PreCandidate, Refusal, Replica,
    RequestId, Role, Space, Time, WriteId, voting,
};

/// A node's role, with the facts that only this role needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::large_enum_variant, reason = "a node has one state")]
pub enum State {
    /// Answers leaders and candidates.
    Follower(Follower),
    /// Asks whether the others would vote for it.
    PreCandidate(PreCandidate),
    /// Asks for votes.
    Candidate(Candidate),
    /// Replicates its log.
    Leader(Leader),
}

impl State {
    /// Creates the state in which a node starts (paper, section 5.2: "When servers start up, they
    /// begin as followers").
    pub fn new(replica: &mut Replica) -> State {
        // A crash may have come between a snapshot and the write that it caused.
        replica.on_fence(replica.log.fence(replica.id));
        State::Follower(Follower::new(replica))
    }

    /// Handles one input and returns the next state. What the server must do is in
    /// `replica.effects`.
    pub fn step(self, replica: &mut Replica, input: Input) -> State {
        let shows_commit = matches!(input, Input::Established | Input::SnapshotPart { .. })
            || matches!(&input, Input::Message { message, .. } if recovering::shows_commit(message));
        let state = self.dispatch(replica, input);
        if shows_commit {
            replica.note_established();
        }
        if state.role() != Role::Follower && replica.must_follow() {
            return state.into_follower(replica);
        }
        state
    }

    fn dispatch(mut self, replica: &mut Replica, input: Input) -> State {
        match input {
            Input::Message { from, message: Message::Heartbeat(_), .. } if replica.is_halted() => {
                replica.decide(Decision::Impossible(from, Decision::TWO_PASTS));
                self
            }
            Input::Message { .. }
            | Input::SnapshotPart { .. }
            | Input::SnapshotRestored(_)
            | Input::Recognized { .. }
                if replica.is_halted() =>
            {
                self
            }
            Input::Message { from, term, message } => self.on_message(replica, from, term, message),
            Input::Timeout => self.on_timeout(replica),
            Input::Written(id) => self.on_written(replica, id),
            Input::Space(space) => {
                replica.fitness.space = space;
                self
            }
            Input::SlowDisk(is_slow) => {
                replica.fitness.slow_disk = is_slow;
                replica.decide(Decision::SlowDisk(is_slow));
                self
            }
            Input::Recognized { by, is_older, kept } => {
                if is_older {
                    replica.forget();
                } else {
                    replica.on_reminded(kept);
                }
                if !self.hears_leader(replica) {
                    lending::ask(replica, by);
                }
                self
            }
            Input::Established => self,
            Input::PeerLost(peer) => self.on_peer_lost(replica, peer),
            Input::SnapshotTaken(meta) => {
                replica.on_snapshot_taken(meta);
                self
            }
            Input::SnapshotPart { from, term, meta, complete } => {
                self.on_snapshot_part(replica, from, term, meta, complete)
            }
            Input::SnapshotRestored(meta) => self.on_snapshot_restored(replica, meta),
            Input::SnapshotFailed(peer) => {
                if let State::Leader(leader) = &mut self {
                    leader.on_snapshot_failed(replica, peer);
                }
                self
            }
            Input::SnapshotAccepted { by, position, bytes } => {
                if let State::Leader(leader) = &mut self {
                    leader.on_snapshot_accepted(replica, by, position, bytes);
                }
                self
            }
            Input::Fetched(fetch, entries) => {
                match &mut self {
                    State::Leader(leader) => {
                        lending::cancel(replica, fetch.to); // a borrower gets appends instead
                        leader.on_fetched(replica, fetch, entries);
                    }
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        lending::on_fetched(replica, fetch, entries);
                    }
                }
                self
            }
            Input::Propose { id, leader_term, items } => {
                self.on_propose(replica, id, leader_term, Payload::Batch(items.into()))
            }
            Input::NoOp(id) => self.on_propose(replica, id, None, Payload::NoOp),
            Input::Raise(id, level) => {
                match &mut self {
                    State::Leader(leader) => leader.on_raise(replica, id, level),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        replica.answer(id, Answer::NotLeader);
                    }
                }
                self
            }
            Input::Read(id) => {
                match &mut self {
                    State::Leader(leader) => leader.on_read(id),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        replica.answer(id, Answer::NotLeader);
                    }
                }
                self
            }
            Input::ReadFor(id, follower, term, generation) => {
                if let State::Leader(leader) = &mut self
                    && !replica.is_fenced(follower, generation)
                    && let Some(index) = leader.on_question(replica, follower, term)
                {
                    replica.answer(id, Answer::ReadAt(index));
                    return self;
                }
                self.step(replica, Input::Read(id))
            }
            Input::Transfer(id, to) => {
                let answer = match &mut self {
                    State::Leader(leader) => leader.on_transfer(replica, to),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        Answer::NotLeader
                    }
                };
                replica.answer(id, answer);
                self
            }
            Input::Change(id, wanted) => {
                let answer = match &mut self {
                    State::Leader(leader) => leader.on_change(replica, wanted),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        Answer::NotLeader
                    }
                };
                replica.answer(id, answer);
                self
            }
        }
    }

    /// Ends a turn. Does once what depends on the state after all inputs of the turn.
    pub fn finish(&mut self, replica: &mut Replica) {
        match self {
            State::Leader(leader) => leader.finish(replica),
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                replica.compact(None);
            }
        }
        if let State::Follower(follower) = self {
            follower.ensure_deadline(replica);
        }
        replica.hand_out_write();
    }

    /// Returns when the state needs `Input::Timeout`; `None` for a follower that does not vote, and
    /// for a candidate whose own vote is not durable yet.
    pub fn deadline(&self) -> Option<Time> {
        match self {
            State::Follower(follower) => follower.deadline(),
            State::PreCandidate(candidate) => Some(candidate.deadline()),
            State::Candidate(candidate) => candidate.deadline(),
            State::Leader(leader) => Some(leader.deadline()),
        }
    }

    /// Returns the name of the role.
    pub fn role(&self) -> Role {
        match self {
            State::Follower(_) => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// Returns the leader of the present term, if known.
    pub fn leader(&self, replica: &Replica) -> Option<NodeId> {
        match self {
            State::Follower(follower) => follower.leader(),
            State::PreCandidate(_) | State::Candidate(_) => None,
            State::Leader(_) => Some(replica.id),
        }
    }

    /// Returns the message by which others learn that this node is alive while it is too busy for
    /// a turn: a leader's for its followers, a follower's for its leader. It may be sent at any
    /// time and any number of times, with the present term, since it is no more than a late
    /// heartbeat, or the echo of one.
    pub fn sign_of_life(&self, replica: &Replica) -> Option<Message> {
        match self {
            State::Leader(_) => Some(Message::Heartbeat(Heartbeat::new(Round(0), LogIndex(0)))),
            State::Follower(follower)
                if follower.leader().is_some() && !replica.is_recovering() =>
            {
                let echo = HeartbeatReply::new(Round(0), replica.fitness.space != Space::Enough);
                Some(replica.stamped(Message::HeartbeatReply(echo)))
            }
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => None,
        }
    }

    /// Returns whether a read that has arrived by this turn may run at the commit index without
    /// being handed in: this node leads, and its lease need not be renewed yet. Only within a turn.
    pub fn has_fresh_lease(&self, replica: &Replica) -> bool {
        matches!(self, State::Leader(leader) if leader.has_fresh_lease(replica))
    }

    /// Returns whether there is a leader as far as this node knows, so that it takes part in no
    /// election (thesis, section 4.2.3).
    pub fn hears_leader(&self, replica: &Replica) -> bool {
        match self {
            State::Follower(follower) => follower.hears_leader(replica),
            State::PreCandidate(_) | State::Candidate(_) => false,
            State::Leader(leader) => leader.hears_quorum(replica),
        }
    }

    fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        term: Term,
        message: Message,
    ) -> State {
        if from == replica.id {
            replica.decide(Decision::Impossible(from, "a message in this node's own name"));
            return self;
        }
        let is_known = replica.membership().is_member(from) || self.matched(from).is_some();
        if message.is_reply() && !is_known {
            replica.decide(Decision::StrangerIgnored(from));
            return self;
        }
        replica.compare_logs(from, &message);
        if protects_leader(&message) && self.hears_leader(replica) {
            // "If a server receives a RequestVote request within the minimum election timeout of
            // hearing from a current leader, it does not update its term or grant its vote"
            // (thesis, section 4.2.3).
            voting::refuse(replica, from, term, &message, Refusal::HearsLeader);
            if let (State::Leader(leader), Message::PreVote(_)) = (&mut self, &message) {
                leader.reassure(from);
            }
            return self;
        }
        if is_unreachable(replica, from, term) {
            return self;
        }
        let state = self.adopt(replica, term);
        if term < replica.term() {
            answer_older_term(replica, from, term, message);
            return state;
        }
        let (message, generation) = fencing::unstamp(message);
        if generation.is_some_and(|generation| replica.is_fenced(from, generation)) {
            // It gets no entries, so it would never find the fence in its log.
            if let (State::Leader(_), Message::HeartbeatReply(_)) = (&state, message) {
                replica.send(from, Message::Fenced(replica.log.fence(from)));
            }
            return state;
        }
        if state.may_follow(replica, from) && replica.rejects_message(from, &message) {
            return state.without_leader();
        }
        match state {
            State::Follower(follower) => follower.on_message(replica, from, message),
            State::PreCandidate(candidate) => candidate.on_message(replica, from, message),
            State::Candidate(candidate) => candidate.on_message(replica, from, message),
            State::Leader(leader) => leader.on_message(replica, from, message),
        }
    }

    /// Returns whether no other node than this one is known to lead the present term.
    fn may_follow(&self, replica: &Replica, node: NodeId) -> bool {
        self.leader(replica).is_none_or(|leader| leader == node)
    }

    fn without_leader(self) -> State {
        match self {
            State::Follower(follower) => State::Follower(follower.into_leaderless()),
            State::PreCandidate(_) | State::Candidate(_) | State::Leader(_) => self,
        }
    }

    /// Adopts the term of a message if it is higher. "If RPC request or response contains term T >
    /// currentTerm: set currentTerm = T, convert to follower" (paper, Figure 2, rules for all
    /// servers).
    fn adopt(self, replica: &mut Replica, term: Term) -> State {
        if term <= replica.term() {
            return self;
        }
        replica.adopt_term(term);
        self.into_follower(replica)
    }

    /// Handles a part of a snapshot. It proves that the sender leads, as an append would.
    fn on_snapshot_part(
        self,
        replica: &mut Replica,
        from: NodeId,
        term: Term,
        meta: SnapshotMeta,
        complete: bool,
    ) -> State {
        if from == replica.id {
            replica.decide(Decision::Impossible(from, "a message in this node's own name"));
            return self;
        }
        if is_unreachable(replica, from, term) {
            return self;
        }
        let state = self.adopt(replica, term);
        if term < replica.term() {
            return state; // the replies to its heartbeats tell the sender the new term
        }
        if state.may_follow(replica, from) && replica.rejects_snapshot(from, meta.position) {
            return state.without_leader();
        }
        let mut follower = match state {
            State::Follower(follower) => follower,
            State::PreCandidate(candidate) => candidate.into_follower(replica),
            State::Candidate(_) => Follower::new(replica),
            State::Leader(_) => {
                replica.decide(Decision::Impossible(from, "two leaders in one term"));
                return state;
            }
        };
        follower.on_snapshot_part(replica, from, meta, complete);
        State::Follower(follower)
    }

    /// Handles a snapshot from which a second state machine was restored. The log may have advanced
    /// meanwhile, and then does not need the snapshot.
    fn on_snapshot_restored(mut self, replica: &mut Replica, meta: SnapshotMeta) -> State {
        match &mut self {
            State::Follower(follower) => follower.on_snapshot_restored(replica, meta),
            // A leader has every committed entry (paper, section 5.4).
            State::Leader(_) => {}
            // The snapshot may fence a directory whose vote it has counted.
            State::Candidate(_) if !meta.fences.is_empty() => {
                replica.on_restored(meta);
                return self.into_follower(replica);
            }
            State::PreCandidate(_) | State::Candidate(_) => replica.on_restored(meta),
        }
        self
    }

    fn on_propose(
        mut self,
        replica: &mut Replica,
        id: RequestId,
        leader_term: Option<Term>,
        payload: Payload,
    ) -> State {
        match &mut self {
            State::Leader(leader) => leader.on_propose(replica, id, leader_term, payload),
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                replica.answer(id, Answer::NotLeader);
            }
        }
        self
    }

    fn on_timeout(self, replica: &mut Replica) -> State {
        if self.deadline().is_none_or(|deadline| replica.now < deadline) {
            return self; // an earlier input of this turn postponed it
        }
        match self {
            State::Follower(follower) => follower.on_timeout(replica),
            State::PreCandidate(candidate) => candidate.on_timeout(replica),
            State::Candidate(candidate) => candidate.on_timeout(replica),
            State::Leader(leader) => leader.on_timeout(replica),
        }
    }

    /// Handles a lost connection. This is only a hint: the peer may still be running, and may be
    /// reachable by another connection.
    fn on_peer_lost(mut self, replica: &mut Replica, peer: NodeId) -> State {
        lending::cancel(replica, peer);
        match &mut self {
            State::Follower(follower) => follower.on_peer_lost(replica, peer),
            State::Leader(leader) => leader.on_peer_lost(replica, peer),
            // A candidate continues to ask for votes.
            State::Candidate(candidate) => candidate.on_peer_lost(peer),
            State::PreCandidate(candidate) => candidate.on_peer_lost(peer),
        }
        self
    }

    fn on_written(self, replica: &mut Replica, id: WriteId) -> State {
        replica.on_written(id);
        match self {
            State::Candidate(candidate) => candidate.on_written(replica, id),
            // A follower's promises leave without the rules when the write is durable. A leader
            // looks at durable entries in `finish`.
            State::Follower(_) | State::PreCandidate(_) | State::Leader(_) => self,
        }
    }

    /// Turns this state into a follower that does not know the leader of the term just adopted.
    fn into_follower(self, replica: &mut Replica) -> State {
        match self {
            State::Follower(follower) => State::Follower(follower.into_leaderless()),
            State::PreCandidate(candidate) => {
                State::Follower(candidate.into_follower(replica).into_leaderless())
            }
            State::Candidate(_) => State::Follower(Follower::new(replica)),
            State::Leader(leader) => State::Follower(leader.into_follower(replica)),
        }
    }
}
