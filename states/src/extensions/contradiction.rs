//! A leader whose log contradicts what this node knows to be committed. Raft rules that out, so
//! more was lost than Raft tolerates, and this node may hold the only true copy. Must never
//! acknowledge anything to such a leader, nor accept its entries or snapshots.
//!
//! The node halts, durably, if the leader has committed the contradicting entry. Otherwise the node
//! only rejects the leader of this term, which may just be deposed: a node can know of a commit
//! without knowing the term in which it happened ([`Replica::begin_committed`]).

use messages::{Level, LogIndex, LogPosition, Message, NodeId, TermStart};

use crate::{Decision, Replica};

impl Replica {
    /// Returns whether this node takes part in nothing any more, because its committed entries
    /// contradict those of a leader.
    pub fn is_halted(&self) -> bool {
        self.hard_state.halted
    }

    /// Examines a message of the present term. Returns whether it is from a rejected leader.
    pub(crate) fn rejects_message(&mut self, from: NodeId, message: &Message) -> bool {
        if let Message::AppendEntries(append) = message {
            let entries = append.entries.iter().map(|entry| entry.position);
            let overlap = entries.take_while(|position| position.index <= self.commit_index);
            let mut positions = std::iter::once(append.previous).chain(overlap);
            // The protocol for other languages, which has no levels, refuses only that one append.
            if self.log.level() > Level::FIRST
                && let Some(first) = positions.find(|position| self.contradicts(*position))
            {
                self.reject_leader(first.index <= append.commit);
            }
        } else if let Message::Heartbeat(heartbeat) = message {
            if self.contradicts_start(heartbeat.start) {
                self.reject_leader(heartbeat.start.is_committed);
            }
        } else {
            return false;
        }
        self.report_if_leader_rejected(from)
    }

    /// Examines a snapshot of the present term's leader. Returns whether that leader is rejected.
    pub(crate) fn rejects_snapshot(&mut self, from: NodeId, position: LogPosition) -> bool {
        // The protocol for other languages, which has no levels, skips such a snapshot unexamined.
        let is_skipped = self.log.level() == Level::FIRST && position.index <= self.commit_index;
        if !is_skipped && self.contradicts(position) {
            self.reject_leader(true);
        }
        self.report_if_leader_rejected(from)
    }

    fn reject_leader(&mut self, has_committed: bool) {
        self.rejects_leader = true;
        self.hard_state.halted |= has_committed;
    }

    fn report_if_leader_rejected(&mut self, leader: NodeId) -> bool {
        if self.rejects_leader {
            self.decide(Decision::Impossible(leader, Decision::TWO_PASTS));
        }
        self.rejects_leader
    }

    /// Returns whether no log can hold both this position and the entries that are committed here.
    fn contradicts(&self, position: LogPosition) -> bool {
        if position.term > self.term() {
            return false; // in no leader's log: the message is malformed
        }
        match self.log.term_at(position.index.min(self.commit_index)) {
            Some(term) if position.index > self.commit_index => position.term < term,
            Some(term) => position.term != term,
            None => position.term > self.log.base().term,
        }
    }

    /// Also compares log times, since a cluster that has begun anew repeats terms and indexes.
    fn contradicts_start(&self, TermStart { index, time, .. }: TermStart) -> bool {
        if index == LogIndex(0) {
            return false;
        }
        if index > self.commit_index {
            return self.log.term_at(self.commit_index) == Some(self.term());
        }
        self.contradicts(LogPosition { term: self.term(), index })
            || self.log.time_at(index).is_some_and(|own| own != time)
            || self.log.latest_time_at(self.commit_index).is_some_and(|own| own < time)
    }
}
