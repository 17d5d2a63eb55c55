//! When a node votes, and how votes are counted, in all roles. Granting a vote must never depend on
//! whether the candidate is a member: only the candidate, which counts the votes, looks at the
//! membership.

use std::collections::BTreeMap;

use messages::{
    Level, LogPosition, Message, NodeId, PreVote, PreVoteReply, RequestVote, RequestVoteReply,
    Round, Term,
};

use crate::extensions::lending;
use crate::{Decision, Refusal, Replica, WallTime, quorum};

/// Answers a pre-vote of the present term on a node that hears no leader. Returns whether it was
/// granted.
pub(crate) fn answer_pre_vote(replica: &mut Replica, from: NodeId, request: PreVote) -> bool {
    let refusal = if request.proposed <= replica.term() {
        Some(Refusal::OldTerm)
    } else if request.last < replica.log.last() {
        Some(Refusal::LogBehind)
    } else if replica.may_have_promised_more(request.last) {
        Some(Refusal::Forgetful)
    } else if replica.is_writing_vote() {
        // The last election is undecided. With slow disks, each new one would abort the one before.
        Some(Refusal::VotedForOther)
    } else {
        None
    };
    if let Some(why) = refusal {
        replica.decide(Decision::VoteRefused(from, why));
    }
    let PreVote { proposed, last, round } = request;
    let reply = PreVoteReply { proposed, granted: refusal.is_none(), round };
    replica.send(from, Message::PreVoteReply(reply));
    // After a hint, a node that may stand does so at once, and need not lend.
    let lends = round == Round(0) || last == LogPosition::ZERO || !replica.may_stand();
    if refusal == Some(Refusal::LogBehind) && lends {
        lending::on_pre_vote_refused(replica, from, last);
    }
    refusal.is_none()
}

/// Answers a request for a vote in the present term. Returns whether the vote was granted.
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
    } else if replica.may_have_promised_more(request.last) {
        Some(Refusal::Forgetful)
    } else {
        None
    };
    match refusal {
        Some(why) => replica.decide(Decision::VoteRefused(from, why)),
        None => {
            replica.vote_for(from);
            replica.decide(Decision::VoteGranted(from, term));
        }
    }
    promise_vote_reply(replica, from, term, request.last, refusal.is_none());
    refusal.is_none()
}

/// Refuses a vote or pre-vote. The reply tells this node's term, and nothing changes.
pub(crate) fn refuse(
    replica: &mut Replica,
    from: NodeId,
    term: Term,
    request: &Message,
    why: Refusal,
) {
    replica.decide(Decision::VoteRefused(from, why));
    if let Message::PreVote(request) = request {
        let PreVote { proposed, round, .. } = *request;
        let reply = PreVoteReply { proposed, granted: false, round };
        replica.send(from, Message::PreVoteReply(reply));
    } else if let Message::RequestVote(request) = request {
        promise_vote_reply(replica, from, term, request.last, false);
    }
}

fn promise_vote_reply(
    replica: &mut Replica,
    to: NodeId,
    request_term: Term,
    request_last: LogPosition,
    granted: bool,
) {
    let (wall, level) = (replica.wall.0, Level::NEWEST);
    let reply = RequestVoteReply { request_term, granted, wall, level, request_last };
    replica.promise(to, Message::RequestVoteReply(reply));
}

/// The votes of one election.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ballot {
    votes: BTreeMap<NodeId, Vote>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Vote {
    granted: bool,
    wall: WallTime,
    round: Round,
}

impl Ballot {
    /// Records a vote. A later refusal of the same voter does not revoke a granted vote.
    pub fn record(&mut self, voter: NodeId, granted: bool, wall: WallTime) {
        self.record_in(Round(0), voter, granted, wall);
    }

    /// Records the answer to a pre-vote of this round. Only a voter's answer to the latest round
    /// counts.
    pub fn record_in(&mut self, round: Round, voter: NodeId, granted: bool, wall: WallTime) {
        let vote = self.votes.entry(voter).or_insert(Vote { granted, wall, round });
        if round > vote.round {
            *vote = Vote { granted, wall, round };
        } else if round == vote.round {
            vote.granted |= granted;
        }
    }

    /// Returns whether a quorum of the voters has granted.
    pub fn is_won(&self, replica: &Replica) -> bool {
        quorum::agrees(replica.membership(), |voter| {
            self.votes.get(&voter).is_some_and(|vote| vote.granted)
        })
    }

    /// Returns whether so many voters have refused that no quorum can grant any more.
    pub fn is_lost(&self, replica: &Replica) -> bool {
        !quorum::agrees(replica.membership(), |voter| {
            self.votes.get(&voter).is_none_or(|vote| vote.granted)
        })
    }

    /// Returns what the voters' wall clocks showed when they answered.
    pub fn walls(&self) -> BTreeMap<NodeId, WallTime> {
        self.votes.iter().map(|(voter, vote)| (*voter, vote.wall)).collect()
    }
}
