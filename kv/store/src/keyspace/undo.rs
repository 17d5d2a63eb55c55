//! Keeps the journal, and takes back what a request has changed when it meets a limit.
//!
//! What is no data stays: notes for `WATCH`, touches that went with their keys, and scripts that
//! have entered the cache. That is the same on all nodes.

use std::ops::Range;
use std::sync::Arc;

use crate::events;
use crate::keyspace::database::counted;
use crate::keyspace::journal::{Before, Journal, Part};
use crate::keyspace::pair::Pair;
use crate::keyspace::replica_writer::{self, Tap};
use crate::keyspace::store::Store;
use crate::protocol::error::Result;

/// Bytes that a record counts for, besides those that it has copied.
const OF_RECORD: usize = 64;

/// Bytes that the change of one element may copy: a leaf of a tree, or a small value.
const OF_CHANGE: usize = 4 << 10;

/// Bytes of old values that a request may keep, however full the store is.
const OLD_VALUES: usize = 128 << 20;

/// Number of records whose room is kept for the next request.
const KEPT: usize = 1024;

/// Where the outputs of a store stood when its journal was opened. A request only appends to them,
/// and nobody takes from them before it ends.
struct Savepoint {
    events: Option<events::Position>,
    taps: Vec<replica_writer::Position>,
}

impl Store {
    /// Runs `act`, and takes back its changes if it meets a limit. Within another such call, leaves
    /// that to the outer one.
    pub(crate) fn whole_or_not<T>(&mut self, act: impl FnOnce(&mut Store) -> T) -> T {
        if self.request.journal.is_open || !self.is_metered() {
            return act(self);
        }
        let savepoint = self.open_journal();
        let result = act(self);
        let Journal { mut records, .. } = std::mem::take(&mut self.request.journal);
        match self.meter().has_refused() {
            true => self.roll_back(savepoint, records.drain(..).rev()),
            false => records.drain(..).for_each(|(_, before)| self.release(before)),
        }
        records.shrink_to(KEPT);
        self.request.journal.records = records;
        result
    }

    fn open_journal(&mut self) -> Savepoint {
        self.request.journal.is_open = true;
        self.send_unstated();
        let taps = self.local.effects.taps.iter().map(Tap::position).collect();
        Savepoint { events: self.local.events.position(), taps }
    }

    /// Takes back all that a request has changed or told. The records are newest first.
    fn roll_back(&mut self, to: Savepoint, records: impl Iterator<Item = (u8, Before)>) {
        for (database, before) in records {
            self.in_database(database, |store| store.put_back(before));
        }
        self.state.feed.clear_pending();
        self.request.flushed = 0;
        if let Some(position) = to.events {
            self.local.events.truncate(position);
        }
        let effects = &mut self.local.effects;
        effects.changed.clear();
        effects.taps.iter_mut().zip(to.taps).for_each(|(tap, position)| tap.truncate(position));
    }

    /// Drops a record whose change is final.
    fn release(&mut self, before: Before) {
        match before {
            Before::Database(old) => old.discard(),
            Before::Users(_) => self.local.mirror.publish(Arc::clone(&self.state.users)),
            _ => {}
        }
    }

    /// Records what was there before a change. Without an open journal, the change is final.
    pub(crate) fn record(&mut self, before: Before) {
        if !self.request.journal.is_open {
            return self.release(before);
        }
        let earlier = || self.request.journal.records.iter().rev().map(|(_, earlier)| earlier);
        self.request.journal.held += match &before {
            Before::Pair(old) => {
                self.request.journal.of_pairs += old.memory();
                0
            }
            Before::Absent(key) => OF_RECORD + key.len(),
            Before::Part(part) => 2 * (OF_RECORD + part.key.len()) + part.bytes.len(),
            Before::Database(old) => {
                8 * OF_RECORD + counted(old.memory(), old.overcounted, self.state.level)
            }
            Before::Swap(..) => OF_RECORD,
            // These are replaced as a whole, so the first record of each is enough.
            Before::Cache(_) | Before::Libraries(_) | Before::Users(_) => {
                let kind = std::mem::discriminant(&before);
                self.view().charge(self.request.journal.records.len() / 8);
                if earlier().any(|earlier| std::mem::discriminant(earlier) == kind) {
                    return;
                }
                0
            }
        };
        self.request.journal.records.push((self.request.scope.database, before));
    }

    /// Returns the pair of a key, even an expired one, unless the journal has all of what it was.
    /// Then returns `None`.
    fn unrecorded(&self, key: &[u8]) -> Option<Option<&Pair>> {
        let pairs = &self.view().database().pairs;
        let pair = pairs.find(self.state.hasher.hash(key), |pair| pair.key() == key);
        let is_changed = pair.is_some_and(|pair| pair.version == self.state.revision);
        (!is_changed || self.request.journal.in_parts.contains(key)).then_some(pair)
    }

    /// Records a key that is about to change. Returns whether that has added a record.
    #[inline]
    pub(crate) fn record_key(&mut self, key: &[u8]) -> bool {
        let Some(pair) = self.request.journal.is_open.then(|| self.unrecorded(key)).flatten()
        else {
            return false;
        };
        // After a record of a part, each change makes one more record of the whole.
        let again = pair.filter(|pair| pair.version == self.state.revision).map_or(0, Pair::memory);
        self.record(pair.cloned().map_or_else(|| Before::Absent(key.into()), Before::Pair));
        self.request.journal.held += again;
        true
    }

    /// Drops the last record, after which nothing has changed.
    pub(crate) fn forget_record(&mut self) {
        match self.request.journal.records.pop() {
            Some((_, Before::Absent(key))) => self.request.journal.held -= OF_RECORD + key.len(),
            Some((_, Before::Pair(old))) => self.request.journal.of_pairs -= old.memory(),
            _ => {}
        }
    }

    /// Refuses to change so many elements of a key if there is no room for the old values that the
    /// journal keeps. These are no more than their keys held, and no more than was written.
    #[inline]
    pub(crate) fn check_old_values(&self, key: &[u8], changes: usize) -> Result {
        let written = self.request.journal.note_written(changes.saturating_mul(OF_CHANGE));
        if written <= OLD_VALUES {
            return Ok(());
        }
        let pairs =
            self.request.journal.of_pairs + self.unrecorded(key).flatten().map_or(0, Pair::memory);
        let fits = written.min(pairs).saturating_sub(OLD_VALUES) <= self.room();
        if fits { Ok(()) } else { Err(self.out_of_room()) }
    }

    /// Records a key of which at most these bytes, the length and the deadline are about to change.
    pub(crate) fn record_part(&mut self, key: &[u8], bytes: Range<usize>) {
        let pair = self.request.journal.is_open.then(|| self.unrecorded(key)).flatten().flatten();
        let long = pair.filter(|pair| !pair.is_due(self.state.now)).and_then(Pair::long_string);
        let Some((pair, string)) = pair.zip(long) else {
            self.record_key(key);
            return;
        };
        let (length, version, deadline) = (string.len(), pair.version, pair.deadline());
        let offset = bytes.start.min(length);
        let bytes = string[offset..bytes.end.min(length)].into();
        let part = Part { key: key.into(), version, deadline, length, offset, bytes };
        self.record(Before::Part(Box::new(part)));
        self.request.journal.in_parts.insert(key.into());
    }

    fn put_back(&mut self, before: Before) {
        let (hasher, number) = (self.state.hasher, self.request.scope.database);
        match before {
            Before::Pair(old) => {
                self.database().change(
                    hasher,
                    old.key(),
                    || old.clone(),
                    |pair, _| pair.clone_from(&old),
                );
            }
            Before::Absent(key) => drop(self.database().take(hasher, &key)),
            Before::Part(part) => {
                let restore = |pair: &mut Pair, _| {
                    pair.truncate(part.length);
                    if !part.bytes.is_empty() {
                        pair.write_at(part.offset, &part.bytes);
                    }
                    pair.set_deadline(part.deadline);
                    pair.version = part.version;
                };
                self.database().change(hasher, &part.key, || Pair::new(&part.key, b""), restore);
            }
            Before::Database(old) => std::mem::replace(self.database(), *old).discard(),
            Before::Swap(other, swapped) => {
                self.state.databases.swap(number, other);
                for (number, swapped) in [number, other].into_iter().zip(swapped) {
                    self.state.databases.get_mut(number).swapped = swapped;
                }
            }
            Before::Cache(old) => self.state.scripts.cache = *old,
            Before::Libraries(old) => self.state.scripts.libraries = old,
            Before::Users(old) => self.state.users = old,
        }
    }
}
