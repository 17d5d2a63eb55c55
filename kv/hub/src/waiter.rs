//! One client that waits.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

use servers::group::api::Outcome;
use states::{Micros, Time};
use store::blocking_queries::{Id, Wait};
use store::events::Key;

use crate::inbox::Inbox;

/// Time after which a consumer that asks again enters the log even if there is nothing for it.
const SEEN_FOR: Micros = Micros(1_000_000);

pub struct Waiter {
    pub inbox: Rc<Inbox>,
    pub wait: Wait,
    pub since: Time,
    pub deadline: Option<Time>,
    pub stage: WaiterStage,
    /// Whether a look or an attempt has found all its keys empty.
    pub has_found_nothing: bool,
    /// The outcome with which it ends as soon as it may.
    pub ending: Option<Box<Outcome>>,
    /// The numbers of its lines, in the order of their keys.
    by_key: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WaiterStage {
    /// Waits for its first look.
    New,
    Asleep,
    /// Makes an attempt, for the sake of its line with this number.
    Trying(usize),
}

impl Waiter {
    pub fn new(inbox: Rc<Inbox>, wait: Wait, since: Time, deadline: Option<Time>) -> Waiter {
        let mut by_key = Vec::from_iter(0..wait.lines.len());
        by_key.sort_by_key(|line| &wait.lines[*line].0);
        Waiter {
            inbox,
            wait,
            since,
            deadline,
            stage: WaiterStage::New,
            has_found_nothing: false,
            ending: None,
            by_key,
        }
    }

    fn consumer(&self) -> Option<u64> {
        let names = (self.wait.consumer()?, &self.wait.lines);
        Some(BuildHasherDefault::<DefaultHasher>::new().hash_one(names))
    }

    /// Returns whether it needs an attempt to create its consumer, or to reset the idle time.
    pub fn is_unseen(&self) -> bool {
        let recent = self.inbox.last_seen.get().filter(|(_, at)| self.since < *at + SEEN_FOR);
        self.consumer().is_some_and(|own| recent.is_none_or(|(seen, _)| seen != own))
    }

    pub fn note_attempt(&self, now: Time) {
        self.inbox.last_seen.set(self.consumer().map(|consumer| (consumer, now)));
    }

    pub fn lines_of(&self, key: &Key) -> impl Iterator<Item = usize> {
        let key_of = |line: &usize| &self.wait.lines[*line].0;
        let first = self.by_key.partition_point(|line| key_of(line) < key);
        self.by_key[first..].iter().copied().take_while(move |line| key_of(line) == key)
    }

    /// Iterates over the ids after which it reads a stream.
    pub fn after(&self, key: &Key) -> impl Iterator<Item = Option<Id>> {
        self.lines_of(key).map(|line| *self.wait.after.get(line)?)
    }

    /// Returns whether its next attempt may change a key.
    pub fn may_change(&self, key: &Key) -> bool {
        let names_it =
            self.wait.target.as_ref() == Some(key) || self.lines_of(key).next().is_some();
        names_it && self.wait.writes() && self.inbox.is_asleep()
    }
}
