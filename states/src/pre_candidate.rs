//! The pre-candidate role: checks whether a quorum would vote for this node, before it disrupts the
//! cluster with a new term (PreVote; thesis, section 9.6). A pre-vote must never increment the term
//! or cast a real vote.

use messages::{Message, NodeId, PreVote, PreVoteReply, RequestVote, RequestVoteReply, Round};

use crate::candidate::TimedOutElection;
use crate::extensions::fast_election::FastPreVote;
use crate::extensions::peer_catch_up;
use crate::voting::{self, VoteTally};
use crate::{Candidate, Decision, Follower, Replica, Role, State, Time};

/// The state of a node that is running a pre-vote, to check whether it could win an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PreCandidate {
    /// The pre-votes received so far.
    tally: VoteTally,
    /// When the current round of pre-votes times out.
    deadline: Time,
    /// Set if the pre-vote was started early, because a lost connection suggested that the leader
    /// has failed. `None` for a regular pre-vote.
    early_pre_vote: Option<FastPreVote>,
    /// This node's timed-out election in the current term, if late votes can still win it.
    timed_out_election: Option<Box<TimedOutElection>>,
}

impl PreCandidate {
    /// Starts a regular pre-vote, as after an election timeout, by sending PreVote requests to all
    /// other voters. A node that is not eligible to campaign becomes a follower instead.
    pub(crate) fn start_pre_vote(replica: &mut Replica) -> State {
        if !replica.may_campaign() {
            return State::Follower(Follower::new(replica));
        }
        replica.record_decision(Decision::Became(Role::PreCandidate, replica.term()));
        let deadline = replica.random_election_deadline();
        PreCandidate::start_pre_vote_round(
            replica,
            replica.pre_vote_round_for_timeout(),
            deadline,
            None,
        )
    }

    /// Starts another pre-vote after an election or pre-vote has timed out. `overdue` is the
    /// timed-out election, if late votes can still win it.
    pub(crate) fn restart_pre_vote(
        replica: &mut Replica,
        overdue: Option<Box<TimedOutElection>>,
    ) -> State {
        let mut state = PreCandidate::start_pre_vote(replica);
        if let State::PreCandidate(candidate) = &mut state {
            candidate.timed_out_election = overdue;
        }
        state
    }

    /// Sends a round of PreVote requests and grants this node's own pre-vote. Returns a
    /// pre-candidate, or a candidate if this node is a quorum by itself and can start the election
    /// at once.
    pub(crate) fn start_pre_vote_round(
        replica: &mut Replica,
        round: Round,
        deadline: Time,
        early_pre_vote: Option<FastPreVote>,
    ) -> State {
        send_pre_votes(replica, round);
        let mut tally = VoteTally::default();
        tally.record(replica.id, true, replica.wall_time); // a pre-vote is not persisted
        PreCandidate { tally, deadline, early_pre_vote, timed_out_election: None }
            .start_election_if_won(replica)
    }

    /// Returns when the current round of pre-votes times out.
    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }

    /// Handles a message of the current term. Starts an election if a quorum has granted the
    /// pre-vote, or becomes a follower on hearing from a leader or voting for another candidate.
    pub(crate) fn on_message(self, replica: &mut Replica, from: NodeId, message: Message) -> State {
        match message {
            Message::RequestVoteReply(reply) => self.on_late_vote(replica, from, reply),
            Message::PreVote(request) => self.on_pre_vote(replica, from, request),
            Message::RequestVote(request) => self.on_request_vote(replica, from, request),
            Message::AppendEntries(_) | Message::Heartbeat(_) => {
                self.into_follower(replica).on_message(replica, from, message)
            }
            Message::PreVoteReply(reply) => self.on_pre_vote_reply(replica, from, reply),
            Message::AskForEntries(after) => {
                peer_catch_up::on_entries_request(replica, from, after);
                State::PreCandidate(self)
            }
            Message::LentEntries(lent) => {
                let term = replica.term();
                let is_complete = peer_catch_up::append_entries_from_peer(replica, from, lent);
                // Restart the pre-vote if the log has caught up with the peer's. Also restart an
                // early pre-vote if the term has changed, since the suspicion concerned the old
                // term's leader.
                if is_complete || (self.early_pre_vote.is_some() && replica.term() > term) {
                    return PreCandidate::start_pre_vote(replica);
                }
                State::PreCandidate(self)
            }
            // Replies to this node's earlier election or leadership, and messages for followers.
            // Dropping `TimeoutNow` is harmless, because a leader that is transferring leadership
            // resends it.
            Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_) => State::PreCandidate(self),
        }
    }

    /// Handles the timeout of a pre-vote round. A regular pre-vote starts over. An early one,
    /// started on a suspected leader failure, is retried a few times before this node becomes a
    /// follower again.
    pub(crate) fn on_timeout(mut self, replica: &mut Replica) -> State {
        let Some(hinted) = &mut self.early_pre_vote else {
            replica.record_decision(Decision::ElectionFailed(replica.term().next()));
            return PreCandidate::restart_pre_vote(replica, self.timed_out_election);
        };
        match hinted.retry_pre_vote(replica) {
            Some(deadline) => State::PreCandidate(PreCandidate { deadline, ..self }),
            None => State::Follower(self.into_follower(replica)),
        }
    }

    /// Passes a lost connection on to the timed-out election, if there is one.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        if let Some(election) = &mut self.timed_out_election {
            election.on_peer_disconnected(peer);
        }
    }

    /// Counts a real vote for this node's timed-out election, and becomes the leader if it
    /// completes a quorum.
    fn on_late_vote(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        vote: RequestVoteReply,
    ) -> State {
        let leader =
            self.timed_out_election.as_mut().and_then(|it| it.on_late_vote(replica, from, vote));
        leader.map_or(State::PreCandidate(self), State::Leader)
    }

    /// Abandons the pre-vote and becomes a follower. If the pre-vote was started early, on a
    /// suspected leader failure, the previous follower state is restored, with its leader and
    /// regular election deadline.
    pub(crate) fn into_follower(self, replica: &mut Replica) -> Follower {
        match self.early_pre_vote {
            Some(hinted) => hinted.into_follower(replica),
            None => Follower::new(replica),
        }
    }

    /// Answers a competing node's pre-vote request. If this node started its own pre-vote early, on
    /// a suspected leader failure, it may become a follower to let the other node campaign first.
    fn on_pre_vote(mut self, replica: &mut Replica, from: NodeId, request: PreVote) -> State {
        let follower = match &mut self.early_pre_vote {
            Some(hinted) => hinted.on_pre_vote(replica, from, request),
            None => {
                voting::answer_pre_vote(replica, from, request);
                None
            }
        };
        follower.map_or(State::PreCandidate(self), State::Follower)
    }

    /// Answers a RequestVote. If the vote is granted, this node becomes a follower and waits for
    /// the result of that election.
    fn on_request_vote(self, replica: &mut Replica, from: NodeId, request: RequestVote) -> State {
        if voting::answer_request_vote(replica, from, request) {
            return State::Follower(Follower::new(replica));
        }
        State::PreCandidate(self)
    }

    /// Records a reply to this node's pre-vote, unless it is stale, and starts an election if a
    /// quorum has granted.
    fn on_pre_vote_reply(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: PreVoteReply,
    ) -> State {
        if reply.proposed != replica.term().next() {
            return State::PreCandidate(self); // a reply for another term
        }
        let usual = replica.pre_vote_round_for_timeout();
        let valid_rounds =
            self.early_pre_vote.map_or(usual..=usual, |hinted| hinted.accepted_rounds());
        if !valid_rounds.contains(&reply.round) {
            return State::PreCandidate(self); // a reply to an earlier pre-vote in this term
        }
        let was_lost = self.tally.is_lost(replica);
        self.tally.record_in_round(reply.round, from, reply.granted, replica.wall_time);
        if self.early_pre_vote.is_none() && !was_lost && self.tally.is_lost(replica) {
            self.deadline = self.deadline.min(replica.election_retry_deadline());
        }
        self.start_election_if_won(replica)
    }

    /// Starts an election if a quorum has granted the pre-vote. Remains a pre-candidate otherwise,
    /// and also while its term or an earlier vote is still being persisted, or if possible data loss makes it
    /// unsafe for this node to vote for itself.
    fn start_election_if_won(self, replica: &mut Replica) -> State {
        // If this node's vote for another candidate is still being written, that candidate may yet
        // win, so do not disrupt it with a new term. The same holds while the term is being written:
        // with slow disks, the candidate of that term has not even sent its requests yet.
        if self.tally.is_won(replica)
            && !replica.is_writing_vote()
            && !replica.is_writing_term()
            && !replica.is_vote_unsafe_after_data_loss(replica.log.last())
        {
            return State::Candidate(Candidate::start_election(replica, false));
        }
        State::PreCandidate(self)
    }
}

/// Sends a PreVote request for the next term to all other voters.
pub(crate) fn send_pre_votes(replica: &mut Replica, round: Round) {
    let (proposed, last) = (replica.term().next(), replica.log.last());
    let request = PreVote { proposed, last, round };
    for peer in replica.other_voters() {
        replica.send(peer, Message::PreVote(request.clone()));
    }
}
