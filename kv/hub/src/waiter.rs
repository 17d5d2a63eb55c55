//! The state of one blocked client.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

use servers::group::api::Outcome;
use states::{Micros, Time};
use store::blocking_queries::{BlockingRequest, Id};
use store::events::Key;

use crate::inbox::Inbox;

/// Time after which a stream consumer that blocks again makes an attempt even if there is nothing
/// to read, to reset its idle time.
const CONSUMER_REFRESH_INTERVAL: Micros = Micros(1_000_000);

/// A client in a blocking command.
pub struct Waiter {
    pub inbox: Rc<Inbox>,
    pub wait: BlockingRequest,
    pub since: Time,
    pub deadline: Option<Time>,
    pub stage: WaiterStage,
    /// Whether a probe or an attempt has found all of the waiter's keys empty.
    pub has_found_nothing: bool,
    /// The outcome with which the waiter is unblocked as soon as that is safe.
    pub pending_outcome: Option<Box<Outcome>>,
    /// The indexes of the waiter's lines, sorted by key.
    by_key: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WaiterStage {
    /// Waiting for its first probe.
    New,
    Asleep,
    /// Making an attempt, prompted by its line with this index.
    Trying(usize),
}

impl Waiter {
    pub fn new(
        inbox: Rc<Inbox>,
        wait: BlockingRequest,
        since: Time,
        deadline: Option<Time>,
    ) -> Waiter {
        let mut by_key = Vec::from_iter(0..wait.queues.len());
        by_key.sort_by_key(|line| &wait.queues[*line].0);
        Waiter {
            inbox,
            wait,
            since,
            deadline,
            stage: WaiterStage::New,
            has_found_nothing: false,
            pending_outcome: None,
            by_key,
        }
    }

    /// Returns a hash of the waiter's stream consumer and lines, if it reads as part of a group.
    fn consumer(&self) -> Option<u64> {
        let names = (self.wait.consumer()?, &self.wait.queues);
        Some(BuildHasherDefault::<DefaultHasher>::new().hash_one(names))
    }

    /// Returns whether the waiter needs an attempt to create its stream consumer, or to reset the
    /// consumer's idle time.
    pub fn needs_consumer_refresh(&self) -> bool {
        let recent = self
            .inbox
            .last_seen
            .get()
            .filter(|(_, at)| self.since < *at + CONSUMER_REFRESH_INTERVAL);
        self.consumer().is_some_and(|own| recent.is_none_or(|(seen, _)| seen != own))
    }

    pub fn note_attempt(&self, now: Time) {
        self.inbox.last_seen.set(self.consumer().map(|consumer| (consumer, now)));
    }

    pub fn lines_of(&self, key: &Key) -> impl Iterator<Item = usize> {
        let key_of = |line: &usize| &self.wait.queues[*line].0;
        let first = self.by_key.partition_point(|line| key_of(line) < key);
        self.by_key[first..].iter().copied().take_while(move |line| key_of(line) == key)
    }

    /// Iterates over the IDs after which the waiter reads this stream; `None` for an unresolved
    /// `$`.
    pub fn stream_ids(&self, key: &Key) -> impl Iterator<Item = Option<Id>> {
        self.lines_of(key).map(|line| *self.wait.after.get(line)?)
    }

    /// Returns whether the waiter's next attempt may change this key.
    pub fn may_change(&self, key: &Key) -> bool {
        let names_it =
            self.wait.target.as_ref() == Some(key) || self.lines_of(key).next().is_some();
        names_it && self.wait.writes() && self.inbox.is_asleep()
    }
}
