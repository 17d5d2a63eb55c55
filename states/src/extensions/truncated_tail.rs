//! Delays elections on a node that truncated an unreadable tail of its log at startup.
//!
//! Such a tail is nearly always a torn write, which was never acknowledged. But it may also be
//! corruption of entries that the node had acknowledged. So before the node helps to elect a
//! leader, it gives the other voters, which may hold those entries, time to come back.
//!
//! The wait must always be bounded: one power failure can tear the logs of several nodes at once,
//! and a voter may be gone permanently.

use std::collections::BTreeMap;

use messages::{LentEntries, LogIndex, LogPosition, Message, NodeId, PreVote, RequestVote};

use crate::{Micros, Replica, Time};

/// How long a node that truncated its log at startup waits to hear from the other voters before it
/// votes normally again, in election timeouts.
const TRUNCATION_WAIT_ELECTION_TIMEOUTS: u64 = 5;

/// The state of a node that truncated an unreadable log tail at startup, and withholds its vote
/// while another voter may still have the truncated entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VoteDelayAfterTruncation {
    /// When the node stops waiting for the other voters.
    deadline: Time,
    /// The last log position of each other voter that has reported one.
    voter_last_positions: BTreeMap<NodeId, LogPosition>,
}

impl Replica {
    /// Records that an unreadable tail was truncated from the log at startup. For a few election
    /// timeouts, the node then votes only for candidates whose logs are known to be as up to date
    /// as every other voter's. Must be called before the node handles any input.
    pub fn init_with_truncated_tail(&mut self, now: Time) {
        let deadline = now + Micros(TRUNCATION_WAIT_ELECTION_TIMEOUTS * self.config.election.0);
        self.vote_wait_after_tail_truncation =
            Some(VoteDelayAfterTruncation { deadline, voter_last_positions: BTreeMap::new() });
    }

    /// Returns whether a candidate whose log ends at `last` may lack entries that this node
    /// truncated at startup. That is so if another voter has a more up-to-date log, or has not
    /// reported its last position yet. Always false once the wait after the truncation is over.
    pub(crate) fn candidate_may_lack_truncated_tail(&self, last: LogPosition) -> bool {
        self.vote_wait_after_tail_truncation.as_ref().is_some_and(|cut| {
            let may_have_more =
                |voter| cut.voter_last_positions.get(&voter).is_none_or(|end| *end > last);
            self.now < cut.deadline && self.membership().others(self.id).any(may_have_more)
        })
    }

    /// Records the sender's last log position, if the sender is a voter and the message contains
    /// it. Does nothing unless this node truncated its log at startup.
    pub(crate) fn record_voter_last_position(&mut self, from: NodeId, message: &Message) {
        if let Some(cut) = &mut self.vote_wait_after_tail_truncation
            && self.log.membership().is_voter(from)
            && let Message::PreVote(PreVote { last, .. })
            | Message::RequestVote(RequestVote { last, .. })
            | Message::LentEntries(LentEntries { sender_last_position: last, .. })
            | Message::AskForEntries(last) = message
        {
            let end = cut.voter_last_positions.entry(from).or_default();
            *end = (*end).max(*last);
        }
    }

    /// Ends the wait that follows a log truncation at startup, if this node's log matches the
    /// leader's up to the leader's `commit` index and includes an entry of the current term. The
    /// second condition is needed because a new leader's commit index may be out of date, whereas
    /// all previously committed entries precede the entries of its term.
    pub(crate) fn end_truncation_wait_if_caught_up(&mut self, commit: LogIndex) {
        if self.vote_wait_after_tail_truncation.is_some()
            && self.match_index >= commit
            && self.log.term_at(self.match_index) == Some(self.term())
        {
            self.vote_wait_after_tail_truncation = None;
        }
    }
}
