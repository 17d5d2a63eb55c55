//! The role state machine of a node, and the entry point for all inputs. It applies the rules that
//! hold in every role (which messages are ignored, and how terms are compared), and dispatches each
//! input to the current role. Logic that is specific to one role belongs in that role's module.

mod leader_accessors;
mod snapshots;
mod terms;

use messages::{Heartbeat, HeartbeatReply, LogIndex, Message, NodeId, Payload, Round, Term};

use self::terms::{is_disruptive_vote_request, reject_stale_request, report_if_implausible_term};
use crate::extensions::{fencing, peer_catch_up, recovering};
use crate::{
    Answer, Candidate, Decision, Follower, Input, Leader, PreCandidate, Refusal, Replica,
    RequestId, Role, Space, Time, WriteId, voting,
};

/// A node's current Raft role, with the state that only this role needs. State that outlives a role
/// change is in [`Replica`]. [`step`](State::step) consumes the value and returns the next one,
/// which is how roles change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::large_enum_variant, reason = "a node has one state")]
pub enum State {
    /// Replicates the leader's log and responds to vote requests.
    Follower(Follower),
    /// Runs a pre-vote, to check whether it could win an election before it increments its term.
    PreCandidate(PreCandidate),
    /// Has started an election and is collecting votes.
    Candidate(Candidate),
    /// Accepts proposals and replicates its log to the followers.
    Leader(Leader),
}

impl State {
    /// Creates the state in which a node starts (paper, section 5.2: "When servers start up, they
    /// begin as followers").
    pub fn new(replica: &mut Replica) -> State {
        // The log may show that this data directory was replaced while the hard state does not: the
        // node may have crashed between storing a snapshot and the write that follows it.
        replica.start_recovery_if_fenced(replica.log.latest_fence_index(replica.id));
        State::Follower(Follower::new(replica))
    }

    /// Handles one input and returns the next state, which may have a different role. Messages to
    /// send and other work for the server accumulate in `replica.effects`.
    pub fn step(self, replica: &mut Replica, input: Input) -> State {
        let shows_commit = matches!(input, Input::ClusterEstablished | Input::SnapshotPart { .. })
            || matches!(&input, Input::Message { message, .. } if recovering::proves_cluster_has_committed(message));
        let state = self.dispatch(replica, input);
        if shows_commit {
            replica.mark_cluster_not_new();
        }
        if state.role() != Role::Follower && replica.must_remain_follower() {
            return state.into_follower(replica);
        }
        state
    }

    /// Routes an input to its handler. Requests that need a leader are answered with `NotLeader` in
    /// all other roles.
    fn dispatch(mut self, replica: &mut Replica, input: Input) -> State {
        match input {
            Input::Message { from, message: Message::Heartbeat(_), .. } if replica.is_halted() => {
                replica.record_decision(Decision::Impossible(from, Decision::TWO_PASTS));
                self
            }
            Input::Message { .. }
            | Input::SnapshotPart { .. }
            | Input::SnapshotRestored(_)
            | Input::PeerReportedOurPastState { .. }
                if replica.is_halted() =>
            {
                self
            }
            Input::Message { from, term, message } => self.on_message(replica, from, term, message),
            Input::Timeout => self.on_timeout(replica),
            Input::WriteDurable(id) => self.on_write_durable(replica, id),
            Input::DiskSpaceChanged(space) => {
                replica.fitness.disk_space = space;
                self
            }
            Input::SlowDisk(is_slow) => {
                replica.fitness.slow_disk = is_slow;
                replica.record_decision(Decision::SlowDisk(is_slow));
                self
            }
            Input::PeerReportedOurPastState {
                peer: by,
                is_disk_outdated,
                committed_position_we_held,
            } => {
                if is_disk_outdated {
                    replica.start_recovery();
                } else {
                    replica.start_recovery_if_entry_lost(committed_position_we_held);
                }
                if !self.has_active_leader(replica) {
                    peer_catch_up::request_missing_entries(replica, by);
                }
                self
            }
            Input::ClusterEstablished => self,
            Input::PeerDisconnected(peer) => self.on_peer_disconnected(replica, peer),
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
            Input::SnapshotPartAcknowledged { follower: by, position, received_bytes } => {
                if let State::Leader(leader) = &mut self {
                    leader.on_snapshot_progress(replica, by, position, received_bytes);
                }
                self
            }
            Input::EntriesFetched(fetch, entries) => {
                match &mut self {
                    State::Leader(leader) => {
                        peer_catch_up::forget_batch_in_flight(replica, fetch.to); // the peer gets AppendEntries instead
                        leader.on_entries_fetched(replica, fetch, entries);
                    }
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        peer_catch_up::on_entries_read_from_disk(replica, fetch, entries);
                    }
                }
                self
            }
            Input::Propose { id, leader_term, items } => {
                self.on_propose(replica, id, leader_term, Payload::Batch(items.into()))
            }
            Input::ProposeNoOp(id) => self.on_propose(replica, id, None, Payload::NoOp),
            Input::RaiseLevel(id, level) => {
                match &mut self {
                    State::Leader(leader) => leader.on_raise_level_request(replica, id, level),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        replica.answer_request(id, Answer::NotLeader);
                    }
                }
                self
            }
            Input::ReadIndex(id) => {
                match &mut self {
                    State::Leader(leader) => leader.on_read(id),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        replica.answer_request(id, Answer::NotLeader);
                    }
                }
                self
            }
            Input::ReadIndexForFollower(id, follower, term, generation) => {
                if let State::Leader(leader) = &mut self
                    && !replica.is_fenced(follower, generation)
                    && let Some(index) = leader.on_read_index_request(replica, follower, term)
                {
                    replica.answer_request(id, Answer::ReadAt(index));
                    return self;
                }
                self.step(replica, Input::ReadIndex(id))
            }
            Input::TransferLeadership(id, to) => {
                let answer = match &mut self {
                    State::Leader(leader) => leader.on_transfer_request(replica, to),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        Answer::NotLeader
                    }
                };
                replica.answer_request(id, answer);
                self
            }
            Input::Resign(successor) => match self {
                State::Leader(leader) => leader.resign(replica, successor),
                State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => self,
            },
            Input::ChangeMembership(id, membership) => {
                let answer = match &mut self {
                    State::Leader(leader) => leader.on_membership_change(replica, membership),
                    State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                        Answer::NotLeader
                    }
                };
                replica.answer_request(id, answer);
                self
            }
        }
    }

    /// Does the work that is batched until the end of a turn, after all inputs have been handled: a
    /// leader's replication and commits, log compaction, and building the turn's disk write.
    pub fn finish_turn(&mut self, replica: &mut Replica) {
        match self {
            State::Leader(leader) => leader.finish_input_batch(replica),
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => {
                replica.compact_log(None);
            }
        }
        if let State::Follower(follower) = self {
            follower.ensure_election_timer(replica);
        }
        replica.prepare_disk_write();
    }

    /// Returns when the server must next deliver `Input::Timeout`. Returns `None` if no timer is
    /// running: on a follower that has no leader and may not campaign, and on a candidate whose
    /// own vote is not durable yet.
    pub fn deadline(&self) -> Option<Time> {
        match self {
            State::Follower(follower) => follower.deadline(),
            State::PreCandidate(candidate) => Some(candidate.deadline()),
            State::Candidate(candidate) => candidate.deadline(),
            State::Leader(leader) => Some(leader.deadline()),
        }
    }

    /// Returns the current role, without its state.
    pub fn role(&self) -> Role {
        match self {
            State::Follower(_) => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// Returns the leader of the current term, if known.
    pub fn leader(&self, replica: &Replica) -> Option<NodeId> {
        match self {
            State::Follower(follower) => follower.leader(),
            State::PreCandidate(_) | State::Candidate(_) => None,
            State::Leader(_) => Some(replica.id),
        }
    }

    /// Returns the keep-alive message that the server sends while this node is too busy to process
    /// inputs: a heartbeat from a leader to its followers, or a heartbeat reply from a follower to
    /// its leader. Returns `None` during an election, and on a follower that is recovering or knows
    /// no leader.
    ///
    /// The message may be sent at any time and any number of times with the current term, because
    /// it is equivalent to a delayed heartbeat or heartbeat reply.
    pub fn keep_alive_message(&self, replica: &Replica) -> Option<Message> {
        match self {
            State::Leader(_) => Some(Message::Heartbeat(Heartbeat::new(Round(0), LogIndex(0)))),
            State::Follower(follower)
                if follower.leader().is_some() && !replica.is_recovering() =>
            {
                let echo =
                    HeartbeatReply::new(Round(0), replica.fitness.disk_space != Space::Enough);
                Some(replica.tag_with_generation(Message::HeartbeatReply(echo)))
            }
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => None,
        }
    }

    /// Returns whether this node is the leader and holds a read lease that is not yet due for
    /// renewal. If so, the server may serve reads that have already arrived at the commit index,
    /// without submitting `Input::ReadIndex`. Call this only during a turn, since it uses the turn's
    /// time.
    pub fn has_lease_not_due_for_renewal(&self, replica: &Replica) -> bool {
        matches!(self, State::Leader(leader) if leader.has_fresh_lease(replica))
    }

    /// Returns whether this node believes that a leader is active: as a follower it has recently
    /// heard from the leader, or as the leader it has recently heard from a quorum. Such a node
    /// refuses votes and pre-votes (thesis, section 4.2.3).
    pub fn has_active_leader(&self, replica: &Replica) -> bool {
        match self {
            State::Follower(follower) => follower.has_active_leader(replica),
            State::PreCandidate(_) | State::Candidate(_) => false,
            State::Leader(leader) => leader.is_quorum_active(replica),
        }
    }

    /// Handles a message from another node. Applies the checks common to all roles (sender, active
    /// leader, term, replaced data directory, conflict with committed entries), and passes a
    /// message that survives them to the current role. Roles therefore see only messages of the
    /// current term.
    fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        term: Term,
        message: Message,
    ) -> State {
        if from == replica.id {
            replica
                .record_decision(Decision::Impossible(from, "a message in this node's own name"));
            return self;
        }
        let is_known = replica.membership().is_member(from) || self.match_index(from).is_some();
        if message.is_reply() && !is_known {
            replica.record_decision(Decision::StrangerIgnored(from));
            return self;
        }
        replica.record_voter_last_position(from, &message);
        if is_disruptive_vote_request(&message) && self.has_active_leader(replica) {
            // "If a server receives a RequestVote request within the minimum election timeout of
            // hearing from a current leader, it does not update its term or grant its vote"
            // (thesis, section 4.2.3).
            voting::refuse_vote(replica, from, term, &message, Refusal::HearsLeader);
            if let (State::Leader(leader), Message::PreVote(_)) = (&mut self, &message) {
                leader.schedule_heartbeat_to(from);
            }
            return self;
        }
        if report_if_implausible_term(replica, from, term) {
            return self;
        }
        let state = self.step_down_if_higher_term(replica, term);
        if term < replica.term() {
            reject_stale_request(replica, from, term, message);
            return state;
        }
        let (message, generation) = fencing::split_generation_tag(message);
        if generation.is_some_and(|generation| replica.is_fenced(from, generation)) {
            // The reply comes from a data directory that was replaced. The leader sends that node
            // no entries, so it would never see the fence entry in its log. Tell it directly.
            if let (State::Leader(_), Message::HeartbeatReply(_)) = (&state, message) {
                replica.send(from, Message::Fenced(replica.log.latest_fence_index(from)));
            }
            return state;
        }
        if state.could_be_leader(replica, from)
            && replica.reject_message_on_log_conflict(from, &message)
        {
            return state.forget_leader();
        }
        match state {
            State::Follower(follower) => follower.on_message(replica, from, message),
            State::PreCandidate(candidate) => candidate.on_message(replica, from, message),
            State::Candidate(candidate) => candidate.on_message(replica, from, message),
            State::Leader(leader) => leader.on_message(replica, from, message),
        }
    }

    /// Returns whether `node` could be the leader of the current term: either it is the known
    /// leader, or no leader is known.
    fn could_be_leader(&self, replica: &Replica, node: NodeId) -> bool {
        self.leader(replica).is_none_or(|leader| leader == node)
    }

    /// Makes a follower forget its leader. Other roles are returned unchanged.
    fn forget_leader(self) -> State {
        match self {
            State::Follower(follower) => State::Follower(follower.into_leaderless()),
            State::PreCandidate(_) | State::Candidate(_) | State::Leader(_) => self,
        }
    }

    /// Moves to `term` and becomes a follower if `term` is higher than the current term; otherwise
    /// changes nothing. "If RPC request or response contains term T > currentTerm: set currentTerm
    /// = T, convert to follower" (paper, Figure 2, rules for all servers).
    fn step_down_if_higher_term(self, replica: &mut Replica, term: Term) -> State {
        if term <= replica.term() {
            return self;
        }
        replica.adopt_term(term);
        self.into_follower(replica)
    }

    /// Passes a proposal to the leader role, or answers `NotLeader`.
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
                replica.answer_request(id, Answer::NotLeader);
            }
        }
        self
    }

    /// Runs the current role's timeout handler, if its deadline has really passed.
    fn on_timeout(self, replica: &mut Replica) -> State {
        if self.deadline().is_none_or(|deadline| replica.now < deadline) {
            return self; // an earlier input of this turn reset the timer
        }
        match self {
            State::Follower(follower) => follower.on_timeout(replica),
            State::PreCandidate(candidate) => candidate.on_timeout(replica),
            State::Candidate(candidate) => candidate.on_timeout(replica),
            State::Leader(leader) => leader.on_timeout(replica),
        }
    }

    /// Handles a lost connection to `peer`. This is only a hint of a failure: the peer may still be
    /// running, and may be reachable over another connection.
    fn on_peer_disconnected(mut self, replica: &mut Replica, peer: NodeId) -> State {
        peer_catch_up::forget_batch_in_flight(replica, peer);
        match &mut self {
            State::Follower(follower) => follower.on_peer_lost(replica, peer),
            State::Leader(leader) => leader.on_peer_disconnected(replica, peer),
            // A candidate continues to ask for votes.
            State::Candidate(candidate) => candidate.on_peer_disconnected(peer),
            State::PreCandidate(candidate) => candidate.on_peer_disconnected(peer),
        }
        self
    }

    /// Handles the notification that disk write `id` and all earlier writes are durable.
    fn on_write_durable(self, replica: &mut Replica, id: WriteId) -> State {
        replica.on_write_durable(id);
        match self {
            State::Candidate(candidate) => candidate.on_write_durable(replica, id),
            // The server itself releases a follower's acknowledgements once the write is durable. A
            // leader checks for newly durable entries in `finish_input_batch`.
            State::Follower(_) | State::PreCandidate(_) | State::Leader(_) => self,
        }
    }

    /// Steps down from any role to a follower with no known leader, for example after seeing a
    /// higher term.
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
