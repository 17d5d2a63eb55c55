//! Granting and counting votes and pre-votes, shared by all roles. Whether a vote is granted must
//! never depend on whether the candidate is a member. Only the candidate checks the membership,
//! when it counts the votes.

use std::collections::BTreeMap;

use messages::{
    Level, LogPosition, Message, NodeId, PreVote, PreVoteReply, RequestVote, RequestVoteReply,
    Round, Term,
};

use crate::extensions::peer_catch_up;
use crate::{Decision, Refusal, Replica, WallTime, quorum};

/// Decides on a pre-vote request and sends the reply. Returns whether the pre-vote was granted. The
/// caller must have checked that the message is from the current term, and that no leader is
/// active. A candidate that is refused because its log is behind may be sent the missing entries.
pub(crate) fn answer_pre_vote(replica: &mut Replica, from: NodeId, request: PreVote) -> bool {
    let refusal = if request.proposed <= replica.term() {
        Some(Refusal::OldTerm)
    } else if request.last < replica.log.last() {
        Some(Refusal::LogBehind)
    } else if replica.is_vote_unsafe_after_data_loss(request.last) {
        Some(Refusal::Forgetful)
    } else if replica.is_writing_vote() {
        // This node's vote in the previous election has not even been sent yet. With slow disks,
        // granting the pre-vote would let each new election abort the one before.
        Some(Refusal::VotedForOther)
    } else {
        None
    };
    if let Some(why) = refusal {
        replica.record_decision(Decision::VoteRefused(from, why));
    }
    let PreVote { proposed, last, round } = request;
    let reply = PreVoteReply { proposed, granted: refusal.is_none(), round };
    replica.send(from, Message::PreVoteReply(reply));
    // Send the candidate the entries that it lacks, so that it can win later. That is unnecessary
    // if it campaigns early because it suspects a leader failure (a nonzero round), and this node
    // can campaign too: this node is then about to do so itself.
    let should_send_entries =
        round == Round(0) || last == LogPosition::ZERO || !replica.may_campaign();
    if refusal == Some(Refusal::LogBehind) && should_send_entries {
        peer_catch_up::catch_up_refused_pre_candidate(replica, from, last);
    }
    refusal.is_none()
}

/// Decides on a RequestVote of the current term, and queues the reply to be sent once the vote is
/// durable. Returns whether the vote was granted.
pub(crate) fn answer_request_vote(
    replica: &mut Replica,
    from: NodeId,
    request: RequestVote,
) -> bool {
    let term = replica.term();
    let vote = replica.hard_state().voted_for;
    let refusal = if vote.is_some_and(|candidate| candidate != from) {
        Some(Refusal::VotedForOther)
    } else if request.last < replica.log.last() {
        // "the voter denies its vote if its own log is more up-to-date than that of the
        // candidate" (paper, section 5.4.1).
        Some(Refusal::LogBehind)
    } else if replica.is_vote_unsafe_after_data_loss(request.last) {
        Some(Refusal::Forgetful)
    } else {
        None
    };
    match refusal {
        Some(why) => replica.record_decision(Decision::VoteRefused(from, why)),
        None => {
            replica.vote_for(from);
            replica.record_decision(Decision::VoteGranted(from, term));
        }
    }
    send_vote_reply_when_durable(replica, from, term, request.last, refusal.is_none());
    refusal.is_none()
}

/// Refuses a vote or pre-vote request, without changing this node's term or vote. The reply carries
/// this node's term. `term` is the term of the request.
pub(crate) fn refuse_vote(
    replica: &mut Replica,
    from: NodeId,
    term: Term,
    request: &Message,
    why: Refusal,
) {
    replica.record_decision(Decision::VoteRefused(from, why));
    if let Message::PreVote(request) = request {
        let PreVote { proposed, round, .. } = *request;
        let reply = PreVoteReply { proposed, granted: false, round };
        replica.send(from, Message::PreVoteReply(reply));
    } else if let Message::RequestVote(request) = request {
        send_vote_reply_when_durable(replica, from, term, request.last, false);
    }
}

/// Queues a RequestVote reply, to be sent once this node's term and vote are durable. The reply
/// repeats the request's term and last log position, so that the candidate can recognize a stale
/// reply.
fn send_vote_reply_when_durable(
    replica: &mut Replica,
    to: NodeId,
    request_term: Term,
    candidate_last_position: LogPosition,
    granted: bool,
) {
    let (wall_clock, max_feature_level) = (replica.wall_time.0, Level::NEWEST);
    let reply = RequestVoteReply {
        request_term,
        granted,
        wall_clock,
        max_feature_level,
        candidate_last_position,
    };
    replica.send_when_durable(to, Message::RequestVoteReply(reply));
}

/// The votes that a candidate or pre-candidate has received in one election.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct VoteTally {
    /// The response of each node that has replied so far.
    votes: BTreeMap<NodeId, Vote>,
}

/// One voter's response to a vote or pre-vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Vote {
    granted: bool,
    /// The voter's wall clock when it replied. Only meaningful for real votes, not for pre-votes.
    wall_time: WallTime,
    /// The pre-vote round that the response belongs to. Zero for real votes.
    pre_vote_round: Round,
}

impl VoteTally {
    /// Records a voter's response. Once a voter has granted its vote, a later refusal does not
    /// revoke it.
    pub fn record(&mut self, voter: NodeId, granted: bool, wall: WallTime) {
        self.record_in_round(Round(0), voter, granted, wall);
    }

    /// Records a voter's response to the given pre-vote round. It replaces that voter's response to
    /// an earlier round, and is ignored if the voter has already responded to a later one.
    pub fn record_in_round(
        &mut self,
        pre_vote_round: Round,
        voter: NodeId,
        granted: bool,
        wall_time: WallTime,
    ) {
        let vote = self.votes.entry(voter).or_insert(Vote { granted, wall_time, pre_vote_round });
        if pre_vote_round > vote.pre_vote_round {
            *vote = Vote { granted, wall_time, pre_vote_round };
        } else if pre_vote_round == vote.pre_vote_round {
            vote.granted |= granted;
        }
    }

    /// Returns whether a quorum of the voters has granted its vote.
    pub fn is_won(&self, replica: &Replica) -> bool {
        quorum::is_quorum(replica.membership(), |voter| {
            self.votes.get(&voter).is_some_and(|vote| vote.granted)
        })
    }

    /// Returns whether so many voters have refused that the election can no longer be won.
    pub fn is_lost(&self, replica: &Replica) -> bool {
        !quorum::is_quorum(replica.membership(), |voter| {
            self.votes.get(&voter).is_none_or(|vote| vote.granted)
        })
    }

    /// Returns each voter's wall clock time from its reply. A new leader uses these to initialize
    /// the clock that timestamps log entries.
    pub fn voter_wall_times(&self) -> BTreeMap<NodeId, WallTime> {
        self.votes.iter().map(|(voter, vote)| (*voter, vote.wall_time)).collect()
    }
}
