//! The pre-candidate role: checks whether a quorum would vote for this node, before it disrupts the
//! cluster with a new term (PreVote; thesis, section 9.6). A pre-vote must never increment the term
//! or cast a real vote.

use messages::{Message, NodeId, PreVote, PreVoteReply, RequestVote, RequestVoteReply, Round};

use crate::candidate::OverdueElection;
use crate::extensions::fast_election::Hinted;
use crate::extensions::lending;
use crate::voting::{self, Ballot};
use crate::{Candidate, Decision, Follower, Replica, Role, State, Time};

/// The state of a node that is running a pre-vote, to check whether it could win an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PreCandidate {
    /// The pre-votes received so far.
    ballot: Ballot,
    /// When the current round of pre-votes times out.
    deadline: Time,
    /// Set if the pre-vote was started early, because a lost connection suggested that the leader
    /// has failed. `None` for a regular pre-vote.
    hinted: Option<Hinted>,
    /// This node's timed-out election in the current term, if late votes can still win it.
    overdue: Option<Box<OverdueElection>>,
}

impl PreCandidate {
    /// Starts a regular pre-vote, as after an election timeout, by sending PreVote requests to all
    /// other voters. A node that is not eligible to campaign becomes a follower instead.
    pub(crate) fn probe(replica: &mut Replica) -> State {
        if !replica.may_stand() {
            return State::Follower(Follower::new(replica));
        }
        replica.decide(Decision::Became(Role::PreCandidate, replica.term()));
        let deadline = replica.election_deadline();
        PreCandidate::ask(replica, replica.usual_round(), deadline, None)
    }

    /// Starts another pre-vote after an election or pre-vote has timed out. `overdue` is the
    /// timed-out election, if late votes can still win it.
    pub(crate) fn probe_again(
        replica: &mut Replica,
        overdue: Option<Box<OverdueElection>>,
    ) -> State {
        let mut state = PreCandidate::probe(replica);
        if let State::PreCandidate(candidate) = &mut state {
            candidate.overdue = overdue;
        }
        state
    }

    /// Sends a round of PreVote requests and grants this node's own pre-vote. Returns a
    /// pre-candidate, or a candidate if this node is a quorum by itself and can start the election
    /// at once.
    pub(crate) fn ask(
        replica: &mut Replica,
        round: Round,
        deadline: Time,
        hinted: Option<Hinted>,
    ) -> State {
        send_pre_votes(replica, round);
        let mut ballot = Ballot::default();
        ballot.record(replica.id, true, replica.wall); // a pre-vote is not persisted
        PreCandidate { ballot, deadline, hinted, overdue: None }.count(replica)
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
                lending::on_ask_for_entries(replica, from, after);
                State::PreCandidate(self)
            }
            Message::LentEntries(lent) => {
                let term = replica.term();
                let is_complete = lending::accept_lent_entries(replica, from, lent);
                // Restart the pre-vote if the log has caught up with the peer's. Also restart an
                // early pre-vote if the term has changed, since the suspicion concerned the old
                // term's leader.
                if is_complete || (self.hinted.is_some() && replica.term() > term) {
                    return PreCandidate::probe(replica);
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
            | Message::Stamped(_)
            | Message::Recovering(_) => State::PreCandidate(self),
        }
    }

    /// Handles the timeout of a pre-vote round. A regular pre-vote starts over. An early one,
    /// started on a suspected leader failure, is retried a few times before this node becomes a
    /// follower again.
    pub(crate) fn on_timeout(mut self, replica: &mut Replica) -> State {
        let Some(hinted) = &mut self.hinted else {
            replica.decide(Decision::ElectionFailed(replica.term().next()));
            return PreCandidate::probe_again(replica, self.overdue);
        };
        match hinted.ask_again(replica) {
            Some(deadline) => State::PreCandidate(PreCandidate { deadline, ..self }),
            None => State::Follower(self.into_follower(replica)),
        }
    }

    /// Passes a lost connection on to the timed-out election, if there is one.
    pub(crate) fn on_peer_lost(&mut self, peer: NodeId) {
        if let Some(election) = &mut self.overdue {
            election.on_peer_lost(peer);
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
        let leader = self.overdue.as_mut().and_then(|it| it.on_vote(replica, from, vote));
        leader.map_or(State::PreCandidate(self), State::Leader)
    }

    /// Abandons the pre-vote and becomes a follower. If the pre-vote was started early, on a
    /// suspected leader failure, the previous follower state is restored, with its leader and
    /// regular election deadline.
    pub(crate) fn into_follower(self, replica: &mut Replica) -> Follower {
        match self.hinted {
            Some(hinted) => hinted.into_follower(replica),
            None => Follower::new(replica),
        }
    }

    /// Answers a competing node's pre-vote request. If this node started its own pre-vote early, on
    /// a suspected leader failure, it may become a follower to let the other node campaign first.
    fn on_pre_vote(mut self, replica: &mut Replica, from: NodeId, request: PreVote) -> State {
        let follower = match &mut self.hinted {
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
        let usual = replica.usual_round();
        let valid_rounds = self.hinted.map_or(usual..=usual, |hinted| hinted.rounds());
        if !valid_rounds.contains(&reply.round) {
            return State::PreCandidate(self); // a reply to an earlier pre-vote in this term
        }
        let was_lost = self.ballot.is_lost(replica);
        self.ballot.record_in(reply.round, from, reply.granted, replica.wall);
        if self.hinted.is_none() && !was_lost && self.ballot.is_lost(replica) {
            self.deadline = self.deadline.min(replica.retry_deadline());
        }
        self.count(replica)
    }

    /// Starts an election if a quorum has granted the pre-vote. Remains a pre-candidate otherwise,
    /// and also while an earlier vote is still being persisted, or if possible data loss makes it
    /// unsafe for this node to vote for itself.
    fn count(self, replica: &mut Replica) -> State {
        // If this node's vote for another candidate is still being written, that candidate may yet
        // win, so do not disrupt it with a new term.
        if self.ballot.is_won(replica)
            && !replica.is_writing_vote()
            && !replica.may_have_promised_more(replica.log.last())
        {
            return State::Candidate(Candidate::stand(replica, false));
        }
        State::PreCandidate(self)
    }
}

/// Sends a PreVote request for the next term to all other voters.
pub(crate) fn send_pre_votes(replica: &mut Replica, round: Round) {
    let (proposed, last) = (replica.term().next(), replica.log.last());
    let request = PreVote { proposed, last, round };
    for peer in replica.peers() {
        replica.send(peer, Message::PreVote(request.clone()));
    }
}
