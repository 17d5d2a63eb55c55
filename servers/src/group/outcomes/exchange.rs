//! Decides when a node asks another for outcome records. A leader sends new records unasked, so a
//! follower asks only after a change of leader, after a lost message, and for a digest. A new
//! leader asks all voters.

use std::collections::BTreeSet;

use messages::{LogIndex, Membership, NodeId, Term};
use states::{Micros, Time, quorum};

/// The state of this node's requests for outcome records in the current term.
#[derive(Debug, Default)]
pub struct RecordExchange {
    /// The leader and the term to which the other fields refer.
    led_by: Option<(NodeId, Term)>,
    /// The nodes that have given this node all their records.
    answered: BTreeSet<NodeId>,
    /// When a request may be sent again.
    next_request: Time,
    /// The decided index at which committed entries have waited for their records, and since when.
    stalled: Option<(LogIndex, Time)>,
    /// Records have arrived that leave a gap after this node's own.
    pub has_gap: bool,
    /// The last deep check in which this node differed from its leader.
    pub differed_at: Option<LogIndex>,
}

impl RecordExchange {
    /// Resets the state if the leader or the term has changed, and returns whether it has.
    pub fn set_leader(&mut self, led_by: Option<(NodeId, Term)>) -> bool {
        let has_changed = self.led_by != led_by;
        if has_changed {
            *self = RecordExchange { led_by, ..RecordExchange::default() };
        }
        has_changed
    }

    pub fn on_answered(&mut self, node: NodeId) {
        self.answered.insert(node);
    }

    pub fn has_answered(&self, node: NodeId) -> bool {
        self.answered.contains(&node)
    }

    /// Returns whether a leader has the records of a majority.
    pub fn has_collected(&self, own: NodeId, members: &Membership) -> bool {
        quorum::is_quorum(members, |node| node == own || self.has_answered(node))
    }

    /// Returns whether committed entries have waited for their records for longer than `timeout`.
    pub fn is_stalled(
        &mut self,
        decided: LogIndex,
        commit: LogIndex,
        now: Time,
        timeout: Micros,
    ) -> bool {
        self.stalled.take_if(|(index, _)| *index != decided || commit <= decided);
        commit > decided && now >= self.stalled.get_or_insert((decided, now)).1 + timeout
    }

    /// Returns whether a request may be sent now, and if so counts it as sent.
    pub fn may_request(&mut self, now: Time, interval: Micros) -> bool {
        let may = now >= self.next_request;
        if may {
            (self.next_request, self.has_gap) = (now + interval, false);
        }
        may
    }
}
