//! Finds the waiters that a later write on this node could overtake. Only waiters that arrived
//! `before` the write count, so new ones cannot starve it.

use states::Time;
use store::events::{Key, WaitCondition, WaitQueueKey};

use super::{Queue, Waiters};
use crate::waiter::{Waiter, WaiterStage};

impl Waiters {
    /// Iterates over the readers of a stream that have not had their first probe.
    fn new_readers(&self, key: &Key, before: Time) -> impl Iterator<Item = &Waiter> {
        let idle = self
            .lines
            .get(&(key.clone(), WaitCondition::Entry))
            .into_iter()
            .flat_map(|it| &it.idle);
        let newest = idle.rev().map(|number| &self.all[number]);
        newest.take_while(|it| it.stage == WaiterStage::New).filter(move |it| it.since <= before)
    }

    fn lines_before(
        &self,
        key: &Key,
        before: Time,
    ) -> impl Iterator<Item = (&WaitQueueKey, &Queue)> {
        self.lines_of(key).filter(move |(_, queue)| {
            queue.idle.first().is_some_and(|oldest| self.all[oldest].since <= before)
        })
    }

    fn has_attempt_in_flight(&self, key: &Key, before: Time) -> bool {
        let mut trying = self.trying.iter().map(|number| &self.all[number]);
        self.lines_of(key).any(|(_, queue)| queue.trying > 0)
            && trying.any(|it| it.since <= before && it.lines_of(key).next().is_some())
    }

    /// Returns whether a client of this node waits for a key, or one of another node is known to.
    pub fn is_awaited(&self, key: &Key) -> bool {
        self.lines_of(key).next().is_some() || self.priorities.has_hints_for(key)
    }

    /// Returns whether a reader has yet to resolve its `$`, and so would mistake an entry added now
    /// for an old one.
    pub fn has_unresolved_last_id(&self, key: &Key, before: Time) -> bool {
        self.new_readers(key, before).any(|reader| reader.stream_ids(key).any(|id| id.is_none()))
    }

    /// Returns whether a removal could take data that is due to a waiter. Sleeping stream readers
    /// do not count, since the store itself serves them.
    pub fn has_waiter_with_claim(&self, key: &Key, before: Time) -> bool {
        let is_open = |line: &WaitQueueKey| {
            line.1 != WaitCondition::Entry
                || self.stale_lines.contains(line)
                || self.probing.contains(line)
        };
        self.lines_before(key, before).any(|(line, _)| is_open(line))
            || self.new_readers(key, before).next().is_some()
            || self.has_attempt_in_flight(key, before)
    }

    /// Returns whether the waiters of a key may still take something.
    pub fn is_serving(&self, key: &Key, before: Time, has_probed: bool) -> bool {
        self.lines_before(key, before).any(|(_, queue)| !has_probed || queue.held_until.is_some())
            || self.has_attempt_in_flight(key, before)
    }
}
