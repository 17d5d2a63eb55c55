//! The pre-candidate: asks whether the others would vote for it, before it disturbs them with a new
//! term (thesis, section 9.6). Must never raise its term, nor vote for itself.

use messages::{Message, NodeId, PreVote, PreVoteReply, RequestVote, RequestVoteReply, Round};

use crate::candidate::OverdueElection;
use crate::extensions::fast_election::Hinted;
use crate::extensions::lending;
use crate::voting::{self, Ballot};
use crate::{Candidate, Decision, Follower, Replica, Role, State, Time};

/// Facts that only a pre-candidate needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PreCandidate {
    ballot: Ballot,
    deadline: Time,
    /// Set if this node asks because of a hint that its leader is gone; `None` if it asks after an
    /// election timeout.
    hinted: Option<Hinted>,
    /// This node's election in the present term, if late votes can still win it.
    overdue: Option<Box<OverdueElection>>,
}

impl PreCandidate {
    /// Sends pre-votes to all voters after an election timeout. A node that may not stand becomes a
    /// follower.
    pub(crate) fn probe(replica: &mut Replica) -> State {
        if !replica.may_stand() {
            return State::Follower(Follower::new(replica));
        }
        replica.decide(Decision::Became(Role::PreCandidate, replica.term()));
        let deadline = replica.election_deadline();
        PreCandidate::ask(replica, replica.usual_round(), deadline, None)
    }

    /// Like [`probe`](Self::probe), for a node whose last election may still be won.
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

    /// Sends pre-votes and counts this node's own answer.
    pub(crate) fn ask(
        replica: &mut Replica,
        round: Round,
        deadline: Time,
        hinted: Option<Hinted>,
    ) -> State {
        send_pre_votes(replica, round);
        let mut ballot = Ballot::default();
        ballot.record(replica.id, true, replica.wall); // no promise, so it needs no disk
        PreCandidate { ballot, deadline, hinted, overdue: None }.count(replica)
    }

    pub(crate) fn deadline(&self) -> Time {
        self.deadline
    }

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
                // A hint is about the leader of one term.
                if is_complete || (self.hinted.is_some() && replica.term() > term) {
                    return PreCandidate::probe(replica);
                }
                State::PreCandidate(self)
            }
            // Replies to an earlier candidacy or leadership. A leader that transfers leadership
            // asks again.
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

    pub(crate) fn on_peer_lost(&mut self, peer: NodeId) {
        if let Some(election) = &mut self.overdue {
            election.on_peer_lost(peer);
        }
    }

    fn on_late_vote(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        vote: RequestVoteReply,
    ) -> State {
        let leader = self.overdue.as_mut().and_then(|it| it.on_vote(replica, from, vote));
        leader.map_or(State::PreCandidate(self), State::Leader)
    }

    /// Turns this node back into a follower. If it asked because of a hint, the follower keeps what
    /// it knew before.
    pub(crate) fn into_follower(self, replica: &mut Replica) -> Follower {
        match self.hinted {
            Some(hinted) => hinted.into_follower(replica),
            None => Follower::new(replica),
        }
    }

    fn on_pre_vote(mut self, replica: &mut Replica, from: NodeId, request: PreVote) -> State {
        let yielded = match &mut self.hinted {
            Some(hinted) => hinted.on_pre_vote(replica, from, request),
            None => {
                voting::answer_pre_vote(replica, from, request);
                None
            }
        };
        yielded.map_or(State::PreCandidate(self), State::Follower)
    }

    /// Answers a request for a vote. If the vote is granted, this node waits for the result of the
    /// election as a follower.
    fn on_request_vote(self, replica: &mut Replica, from: NodeId, request: RequestVote) -> State {
        if voting::answer_request_vote(replica, from, request) {
            return State::Follower(Follower::new(replica));
        }
        State::PreCandidate(self)
    }

    fn on_pre_vote_reply(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: PreVoteReply,
    ) -> State {
        if reply.proposed != replica.term().next() {
            return State::PreCandidate(self); // answers an earlier round
        }
        let usual = replica.usual_round();
        let asked = self.hinted.map_or(usual..=usual, |hinted| hinted.rounds());
        if !asked.contains(&reply.round) {
            return State::PreCandidate(self); // answers an earlier pre-candidacy
        }
        let lost_before = self.ballot.is_lost(replica);
        self.ballot.record_in(reply.round, from, reply.granted, replica.wall);
        if self.hinted.is_none() && !lost_before && self.ballot.is_lost(replica) {
            self.deadline = self.deadline.min(replica.retry_deadline());
        }
        self.count(replica)
    }

    fn count(self, replica: &mut Replica) -> State {
        // While this node's vote is being written, the candidate that gets it may still win.
        if self.ballot.is_won(replica)
            && !replica.is_writing_vote()
            && !replica.may_have_promised_more(replica.log.last())
        {
            return State::Candidate(Candidate::stand(replica, false));
        }
        State::PreCandidate(self)
    }
}

/// Asks all other voters whether they would vote for this node.
pub(crate) fn send_pre_votes(replica: &mut Replica, round: Round) {
    let (proposed, last) = (replica.term().next(), replica.log.last());
    let request = PreVote { proposed, last, round };
    for peer in replica.peers() {
        replica.send(peer, Message::PreVote(request.clone()));
    }
}
