//! The candidate role: starts an election in a new term and collects votes (paper, section 5.2). A
//! candidate must not count its own vote, or become leader, until that vote is durable.

use std::collections::BTreeMap;

use messages::{Level, LogPosition, Message, NodeId, RequestVote, RequestVoteReply, Term};

use crate::extensions::peer_catch_up;
use crate::voting::{self, VoteTally};
use crate::{
    Decision, Follower, Leader, PreCandidate, Replica, Role, State, Time, WallTime, WriteId,
};

/// The state of a node that has started an election and is collecting votes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Candidate {
    /// The votes received so far.
    tally: VoteTally,
    /// Whether this node's vote for itself is durable yet.
    own_vote: OwnVote,
    /// Whether this election is part of a leadership transfer, requested by the previous leader.
    is_leadership_transfer: bool,
    /// The highest level (version of the rules for applying entries) that each voter supports, as
    /// reported in its vote reply.
    supported_levels: BTreeMap<NodeId, Level>,
}

/// Whether a candidate's vote for itself has been persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum OwnVote {
    /// The vote is in the given disk write, which is not durable yet. The vote does not count, and
    /// the election timer has not started.
    Writing(WriteId),
    /// The vote is durable and has been counted. The election times out at `deadline`.
    Durable { deadline: Time },
}

/// An election that timed out while still undecided. The missing votes may only be delayed by slow
/// disks, so they still count when they arrive, until this node moves to another term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TimedOutElection {
    /// The candidate state at the timeout, plus any votes received since.
    candidate: Candidate,
    /// The term of the election.
    term: Term,
    /// This node's last log position when the election timed out. Late votes count only while it is
    /// unchanged.
    last_log_position: LogPosition,
}

impl TimedOutElection {
    /// Counts a vote that arrived after the election timeout. Returns the new leader state if the
    /// vote wins the election.
    pub fn on_late_vote(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: RequestVoteReply,
    ) -> Option<Leader> {
        // Entries from a peer or a snapshot may have changed the membership since, or invalidated
        // the data directory of a voter. The votes collected so far could then be wrong.
        if (self.term, self.last_log_position) != (replica.term(), replica.log.last()) {
            return None;
        }
        match self.candidate.clone().on_request_vote_reply(replica, from, reply) {
            State::Leader(leader) => return Some(leader),
            State::Candidate(candidate) => self.candidate = candidate,
            State::Follower(_) | State::PreCandidate(_) => {}
        }
        None
    }

    /// Discards the level that a disconnected peer has reported, as [`Candidate::on_peer_disconnected`]
    /// does.
    pub fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.candidate.on_peer_disconnected(peer);
    }
}

impl Candidate {
    /// Starts an election. "To begin an election, a follower increments its current term and
    /// transitions to candidate state. It then votes for itself and issues RequestVote RPCs"
    /// (paper, section 5.2). `is_transfer` is true if the leader requested the election to transfer
    /// its leadership.
    pub(crate) fn start_election(replica: &mut Replica, is_transfer: bool) -> Candidate {
        let term = replica.term().next();
        replica.adopt_term(term);
        replica.vote_for(replica.id);
        replica.record_decision(Decision::Became(Role::Candidate, term));
        let request = RequestVote { last: replica.log.last(), is_transfer };
        for peer in replica.other_voters() {
            // The request implies that this node has voted for itself, so it must wait until that
            // vote is durable.
            replica.send_when_durable(peer, Message::RequestVote(request.clone()));
        }
        let own_vote = OwnVote::Writing(replica.upcoming_write_id());
        Candidate {
            tally: VoteTally::default(),
            own_vote,
            is_leadership_transfer: is_transfer,
            supported_levels: BTreeMap::new(),
        }
    }

    /// Returns when the election times out, or `None` while this node's own vote is not durable
    /// yet.
    pub(crate) fn deadline(&self) -> Option<Time> {
        match self.own_vote {
            OwnVote::Writing(_) => None,
            OwnVote::Durable { deadline } => Some(deadline),
        }
    }

    /// Handles a message of the current term. Becomes the leader if a vote completes a quorum, or a
    /// follower if another node has won the election.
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
                peer_catch_up::on_entries_request(replica, from, after);
                State::Candidate(self)
            }
            // Replies to this node's earlier pre-vote or leadership, and messages that a candidate
            // has no use for.
            Message::TimeoutNow
            | Message::Remind(_)
            | Message::Fenced(_)
            | Message::Trust(_)
            | Message::PreVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_)
            | Message::LentEntries(_) => State::Candidate(self),
        }
    }

    /// Handles the election timeout by starting a new pre-vote. If the election is still undecided,
    /// it is kept so that late votes can win it.
    pub(crate) fn on_timeout(self, replica: &mut Replica) -> State {
        match self.own_vote {
            OwnVote::Writing(_) => State::Candidate(self),
            OwnVote::Durable { .. } => {
                replica.record_decision(Decision::ElectionFailed(replica.term()));
                let is_undecided = !self.tally.is_lost(replica);
                PreCandidate::restart_pre_vote(
                    replica,
                    is_undecided.then(|| self.into_timed_out_election(replica)),
                )
            }
        }
    }

    /// Keeps this timed-out election, so that votes that arrive late can still be counted.
    fn into_timed_out_election(self, replica: &Replica) -> Box<TimedOutElection> {
        Box::new(TimedOutElection {
            candidate: self,
            term: replica.term(),
            last_log_position: replica.log.last(),
        })
    }

    /// Handles a completed disk write. Once this node's own vote is durable, counts that vote and
    /// starts the election timer. Becomes the leader if it then has a quorum.
    pub(crate) fn on_write_durable(mut self, replica: &mut Replica, id: WriteId) -> State {
        if let OwnVote::Writing(write) = self.own_vote
            && write <= id
        {
            self.own_vote = OwnVote::Durable { deadline: replica.random_election_deadline() };
            self.tally.record(replica.id, true, replica.wall_time);
            self.retry_sooner_if_lost(replica);
        }
        self.become_leader_if_won(replica)
    }

    /// Discards the level (version of the rules for applying entries) that a disconnected peer has
    /// reported, because the peer may restart with a different software version.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.supported_levels.remove(&peer);
    }

    /// Records a voter's reply, unless it is stale, and becomes the leader if the election is won.
    fn on_request_vote_reply(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: RequestVoteReply,
    ) -> State {
        if reply.request_term != replica.term() {
            return State::Candidate(self); // a reply to an earlier election
        }
        if reply.candidate_last_position > replica.log.last() {
            return State::Candidate(self); // a reply to another process with this node's id
        }
        let was_lost = self.tally.is_lost(replica);
        self.tally.record(from, reply.granted, WallTime(reply.wall_clock));
        self.supported_levels.insert(from, reply.max_feature_level);
        if !was_lost {
            self.retry_sooner_if_lost(replica);
        }
        self.become_leader_if_won(replica)
    }

    /// Shortens the election timeout if so many voters have refused that the election cannot be
    /// won.
    fn retry_sooner_if_lost(&mut self, replica: &mut Replica) {
        if let OwnVote::Durable { deadline } = &mut self.own_vote
            && self.tally.is_lost(replica)
        {
            *deadline = (*deadline).min(replica.election_retry_deadline());
        }
    }

    /// Becomes the leader if a quorum has granted its vote and this node's own vote is durable.
    /// Otherwise remains a candidate.
    fn become_leader_if_won(self, replica: &mut Replica) -> State {
        match self.own_vote {
            OwnVote::Durable { .. } if self.tally.is_won(replica) => {
                State::Leader(self.into_leader(replica))
            }
            OwnVote::Durable { .. } | OwnVote::Writing(_) => State::Candidate(self),
        }
    }

    /// Creates the leader state after the election is won.
    fn into_leader(self, replica: &mut Replica) -> Leader {
        let vote = replica.hard_state().voted_for;
        assert_eq!(vote, Some(replica.id), "a leader voted for itself, durably");
        Leader::elected(
            replica,
            &self.tally.voter_wall_times(),
            &self.supported_levels,
            self.is_leadership_transfer,
        )
    }
}
