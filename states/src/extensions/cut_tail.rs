//! A node that cut an unreadable tail off its log when it started. That is nearly always a torn
//! write, on which nothing depends, but it may be damage to entries that the node had acknowledged.
//! So the node gives the other holders of those entries time to return before it helps to elect a
//! leader. Must never wait without limit: one power cut tears several tails, and a voter may be
//! gone for good.

use std::collections::BTreeMap;

use messages::{LentEntries, LogIndex, LogPosition, Message, NodeId, PreVote, RequestVote};

use crate::{Micros, Replica, Time};

/// Number of election timeouts for which the node waits for silent voters.
const TIMEOUTS: u64 = 5;

/// What a node has learned since it cut its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CutTail {
    until: Time,
    /// Where the logs of other voters end.
    ends: BTreeMap<NodeId, LogPosition>,
}

impl Replica {
    /// Begins as a node that has cut a tail off its log. Must be called before the first turn.
    pub fn begin_cut(&mut self, now: Time) {
        let until = now + Micros(TIMEOUTS * self.config.election.0);
        self.cut_tail = Some(CutTail { until, ends: BTreeMap::new() });
    }

    /// Returns whether a log that ends here may lack entries that were cut, and that a voter holds.
    pub(crate) fn may_lack_cut_tail(&self, last: LogPosition) -> bool {
        self.cut_tail.as_ref().is_some_and(|cut| {
            let may_have_more = |voter| cut.ends.get(&voter).is_none_or(|end| *end > last);
            self.now < cut.until && self.membership().others(self.id).any(may_have_more)
        })
    }

    /// Notes where the sender's log ends, if its message tells.
    pub(crate) fn compare_logs(&mut self, from: NodeId, message: &Message) {
        if let Some(cut) = &mut self.cut_tail
            && self.log.membership().is_voter(from)
            && let Message::PreVote(PreVote { last, .. })
            | Message::RequestVote(RequestVote { last, .. })
            | Message::LentEntries(LentEntries { last, .. })
            | Message::AskForEntries(last) = message
        {
            let end = cut.ends.entry(from).or_default();
            *end = (*end).max(*last);
        }
    }

    /// Ends the wait if this node has all that its leader has committed. A new leader may not know
    /// its commit index, but all earlier commits precede the entries of its term.
    pub(crate) fn note_caught_up(&mut self, commit: LogIndex) {
        if self.cut_tail.is_some()
            && self.matched >= commit
            && self.log.term_at(self.matched) == Some(self.term())
        {
            self.cut_tail = None;
        }
    }
}
