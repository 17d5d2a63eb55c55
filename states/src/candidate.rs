//! The candidate: stands for election in a new term (paper, section 5.2). Until its own vote is
//! durable, it must never count that vote or become leader.

use std::collections::BTreeMap;

use messages::{Level, LogPosition, Message, NodeId, RequestVote, RequestVoteReply, Term};

use crate::extensions::lending;
use crate::voting::{self, Ballot};
use crate::{
    Decision, Follower, Leader, PreCandidate, Replica, Role, State, Time, WallTime, WriteId,
};

/// Facts that only a candidate needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Candidate {
    ballot: Ballot,
    own_vote: OwnVote,
    /// The leader of the term before has asked for the election.
    is_transfer: bool,
    /// The highest level that the program of each voter knows.
    levels: BTreeMap<NodeId, Level>,
}

/// State of a candidate's vote for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum OwnVote {
    /// In a write that is not durable yet. The vote does not count, and the election timeout has
    /// not started.
    Writing(WriteId),
    /// Durable and counted. The election fails at the deadline.
    Durable { deadline: Time },
}

/// An election that has timed out while votes were missing. The voters' disks may only be slow, so
/// the votes still count when they arrive, until the node begins another term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OverdueElection {
    candidate: Candidate,
    term: Term,
    /// The end of the log for which the votes were requested.
    last: LogPosition,
}

impl OverdueElection {
    /// Counts a late vote, and returns the leader if the election is won now.
    pub fn on_vote(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: RequestVoteReply,
    ) -> Option<Leader> {
        // Lent entries or a snapshot may have changed the members, or fenced a voter.
        if (self.term, self.last) != (replica.term(), replica.log.last()) {
            return None;
        }
        match self.candidate.clone().on_request_vote_reply(replica, from, reply) {
            State::Leader(leader) => return Some(leader),
            State::Candidate(candidate) => self.candidate = candidate,
            State::Follower(_) | State::PreCandidate(_) => {}
        }
        None
    }

    pub fn on_peer_lost(&mut self, peer: NodeId) {
        self.candidate.on_peer_lost(peer);
    }
}

impl Candidate {
    /// Starts an election. "To begin an election, a follower increments its current term and
    /// transitions to candidate state. It then votes for itself and issues RequestVote RPCs"
    /// (paper, section 5.2). `is_transfer` says that the leader has asked for it.
    pub(crate) fn stand(replica: &mut Replica, is_transfer: bool) -> Candidate {
        let term = replica.term().next();
        replica.adopt_term(term);
        replica.vote_for(replica.id);
        replica.decide(Decision::Became(Role::Candidate, term));
        let request = RequestVote { last: replica.log.last(), is_transfer };
        for peer in replica.peers() {
            // A promise: it says that this node's vote is given away.
            replica.promise(peer, Message::RequestVote(request.clone()));
        }
        let own_vote = OwnVote::Writing(replica.upcoming_write());
        Candidate { ballot: Ballot::default(), own_vote, is_transfer, levels: BTreeMap::new() }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        match self.own_vote {
            OwnVote::Writing(_) => None,
            OwnVote::Durable { deadline } => Some(deadline),
        }
    }

    pub(crate) fn on_message(self, replica: &mut Replica, from: NodeId, message: Message) -> State {
        match message {
            Message::PreVote(request) => {
                voting::answer_pre_vote(replica, from, request);
                State::Candidate(self)
            }
            Message::RequestVote(request) => {
                voting::answer_request_vote(replica, from, request); // refuses: voted for itself
                State::Candidate(self)
            }
            // "While waiting for votes, a candidate may receive an AppendEntries RPC from another
            // server claiming to be leader" (paper, section 5.2). The message has this node's term,
            // so its sender has won the election.
            Message::AppendEntries(_) | Message::Heartbeat(_) => {
                Follower::new(replica).on_message(replica, from, message)
            }
            Message::RequestVoteReply(reply) => self.on_request_vote_reply(replica, from, reply),
            Message::AskForEntries(after) => {
                lending::on_ask_for_entries(replica, from, after);
                State::Candidate(self)
            }
            // Replies to earlier pre-votes or to an earlier leadership.
            Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::PreVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::Stamped(_)
            | Message::Recovering(_)
            | Message::LentEntries(_) => State::Candidate(self),
        }
    }

    pub(crate) fn on_timeout(self, replica: &mut Replica) -> State {
        match self.own_vote {
            OwnVote::Writing(_) => State::Candidate(self),
            OwnVote::Durable { .. } => {
                replica.decide(Decision::ElectionFailed(replica.term()));
                let is_undecided = !self.ballot.is_lost(replica);
                PreCandidate::probe_again(replica, is_undecided.then(|| self.suspend(replica)))
            }
        }
    }

    fn suspend(self, replica: &Replica) -> Box<OverdueElection> {
        Box::new(OverdueElection {
            candidate: self,
            term: replica.term(),
            last: replica.log.last(),
        })
    }

    pub(crate) fn on_written(mut self, replica: &mut Replica, id: WriteId) -> State {
        if let OwnVote::Writing(write) = self.own_vote
            && write <= id
        {
            self.own_vote = OwnVote::Durable { deadline: replica.election_deadline() };
            self.ballot.record(replica.id, true, replica.wall);
            self.retry_sooner_if_lost(replica);
        }
        self.count(replica)
    }

    /// Forgets the level of a peer whose connection was lost, since the peer may come back with
    /// another program.
    pub(crate) fn on_peer_lost(&mut self, peer: NodeId) {
        self.levels.remove(&peer);
    }

    fn on_request_vote_reply(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: RequestVoteReply,
    ) -> State {
        if reply.request_term != replica.term() {
            return State::Candidate(self); // answers an earlier election
        }
        if reply.request_last > replica.log.last() {
            return State::Candidate(self); // answers another process with this id
        }
        let lost_before = self.ballot.is_lost(replica);
        self.ballot.record(from, reply.granted, WallTime(reply.wall));
        self.levels.insert(from, reply.level);
        if !lost_before {
            self.retry_sooner_if_lost(replica);
        }
        self.count(replica)
    }

    fn retry_sooner_if_lost(&mut self, replica: &mut Replica) {
        if let OwnVote::Durable { deadline } = &mut self.own_vote
            && self.ballot.is_lost(replica)
        {
            *deadline = (*deadline).min(replica.retry_deadline());
        }
    }

    fn count(self, replica: &mut Replica) -> State {
        match self.own_vote {
            OwnVote::Durable { .. } if self.ballot.is_won(replica) => {
                State::Leader(self.into_leader(replica))
            }
            OwnVote::Durable { .. } | OwnVote::Writing(_) => State::Candidate(self),
        }
    }

    fn into_leader(self, replica: &mut Replica) -> Leader {
        let vote = replica.hard_state().voted_for;
        assert_eq!(vote, Some(replica.id), "a leader voted for itself, durably");
        Leader::elected(replica, &self.ballot.walls(), &self.levels, self.is_transfer)
    }
}
