//! A model of sessions, and of batches that the log has several times: finds out which commands of
//! the committed log take effect. It forgets nothing, and shares no code with the tables of the
//! nodes.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Boot, Entry, Item, LogPosition, LogTime, NodeId, Payload, split_origin};
use servers::group::apply::sessions::Limits;

use crate::coverage::Mark;

/// All sessions, as the committed log makes them.
pub struct ExactlyOnceModel {
    limits: Limits,
    open: BTreeMap<u64, Open>,
    /// The last entry, and its time.
    last: (LogPosition, LogTime),
    batches: BTreeMap<NodeId, Batches>,
    /// The last entry has no effect.
    is_void: bool,
    /// Log time that has passed within terms; steps from one term to the next do not count.
    now: u64,
    /// Situations that came up since they were last taken.
    pub marks: Vec<Mark>,
}

/// What a node's newest start has written.
#[derive(Default)]
struct Batches {
    incarnation: Boot,
    floor: u64,
    /// The numbers of all that took effect.
    seen: BTreeSet<u64>,
}

/// A session.
struct Open {
    used: u64,
    /// For each number seen so far, whether its command took effect.
    fates: BTreeMap<u64, bool>,
}

impl ExactlyOnceModel {
    pub fn new(limits: Limits) -> ExactlyOnceModel {
        let last = (LogPosition::ZERO, LogTime(0));
        let (open, batches) = (BTreeMap::new(), BTreeMap::new());
        ExactlyOnceModel { limits, open, last, batches, is_void: false, now: 0, marks: Vec::new() }
    }

    /// Whether a session is open.
    pub fn is_open(&self, session: u64) -> bool {
        self.open.contains_key(&session)
    }

    /// The next entry is committed.
    pub fn begin(&mut self, entry: &Entry) {
        if entry.position.term == self.last.0.term {
            self.now += entry.time.0 - self.last.1.0;
        }
        self.last = (entry.position, entry.time);
        let before = self.open.len();
        let (now, idle) = (self.now, self.limits.idle.0);
        self.open.retain(|_, session| session.used + idle >= now);
        self.note(self.open.len() < before, Mark::SessionIdle);
        self.is_void = self.is_void(entry);
    }

    /// Whether an entry has no effect: a copy of its batch had one before, or the client of that
    /// batch waits no longer.
    fn is_void(&mut self, entry: &Entry) -> bool {
        let Payload::Batch(items) = &entry.payload else { return false };
        let Some(origin) = split_origin(items).0 else { return false };
        let known = self.batches.entry(origin.node).or_default();
        if origin.incarnation > known.incarnation {
            *known = Batches { incarnation: origin.incarnation, ..Batches::default() };
        }
        if origin.incarnation == known.incarnation {
            known.floor = known.floor.max(origin.lowest_pending_batch);
        }
        let is_old = origin.incarnation < known.incarnation || origin.batch_number < known.floor;
        let is_repeated = !is_old && !known.seen.insert(origin.batch_number);
        self.note(is_repeated, Mark::HandedOn);
        is_old || is_repeated
    }

    /// Whether the state machine executes this item, the one at `place` in the last entry.
    pub fn executes(&mut self, place: usize, item: &Item) -> bool {
        match item {
            _ if self.is_void => false,
            Item::Origin(_) | Item::RaiseApplicationVersion(_) => false,
            Item::Command(_) => true,
            Item::OpenSession => {
                let id = self.last.0.index.0 * 1024 + place as u64;
                self.open.insert(id, Open { used: self.now, fates: BTreeMap::new() });
                self.keep_count();
                false
            }
            Item::SessionCommand { session, number, .. } => self.see(session.0, number.0, true),
            Item::QueryOutcome { session, number } => {
                self.see(session.0, number.0, false);
                false
            }
            Item::CloseSession(session) => {
                let closed = self.open.remove(&session.0).is_some();
                self.note(closed, Mark::SessionEnded);
                false
            }
        }
    }

    /// A number comes up, with its command or in a request for its outcome. Returns whether the
    /// command takes effect now.
    fn see(&mut self, session: u64, number: u64, is_command: bool) -> bool {
        let Some(open) = self.open.get_mut(&session) else { return false };
        let highest = open.fates.last_key_value().map_or(0, |(highest, _)| *highest);
        let forgotten = number == 0 || number + 63 < highest;
        if forgotten || number > highest + 64 {
            return false;
        }
        open.used = self.now;
        let before = open.fates.get(&number).copied();
        open.fates.entry(number).or_insert(is_command);
        self.note(is_command && before == Some(true), Mark::SessionRepeated);
        self.note(is_command && before == Some(false), Mark::SessionClosedCopy);
        self.note(!is_command && before.is_none(), Mark::SessionClosed);
        is_command && before.is_none()
    }

    /// Ends sessions above the limit: the longest unused first, and of equal ones the oldest.
    fn keep_count(&mut self) {
        while self.open.len() > self.limits.sessions {
            let unused = self.open.iter().min_by_key(|(id, session)| (session.used, **id));
            let id = *unused.expect("there are some").0;
            self.open.remove(&id);
            self.note(true, Mark::SessionPushedOut);
        }
    }

    fn note(&mut self, reached: bool, mark: Mark) {
        if reached {
            self.marks.push(mark);
        }
    }
}
