//! Maintains the undo journal, and rolls back a request that exceeds a limit.
//!
//! Bookkeeping is not rolled back: recorded removals for `WATCH`, access records that were dropped
//! with their keys, and scripts that have entered the cache. This is the same on all nodes.

use std::ops::Range;
use std::sync::Arc;

use crate::events;
use crate::keyspace::database::counted_bytes;
use crate::keyspace::journal::{Journal, StringPart, UndoRecord};
use crate::keyspace::pair::Pair;
use crate::keyspace::replica_writer::{self, ReplicaWriter};
use crate::keyspace::store::Store;
use crate::protocol::error::Result;

/// The memory counted for a record, in addition to the bytes that it has copied.
const RECORD_OVERHEAD: usize = 64;

/// Bytes that the change of one element may copy: a leaf of a tree, or a small value.
const COPIED_BYTES_PER_CHANGE: usize = 4 << 10;

/// Bytes of old values that a request may keep, however full the store is.
const OLD_VALUE_ALLOWANCE: usize = 128 << 20;

/// The journal capacity that is kept for the next request, in records.
const RETAINED_RECORDS: usize = 1024;

/// The positions of the event queue and the replica writers when the journal was opened. A request
/// only appends to them, and nothing is taken from them before it ends.
struct Savepoint {
    events: Option<events::Position>,
    writers: Vec<replica_writer::Position>,
}

impl Store {
    /// Runs `act`, and rolls back its changes if it exceeds a limit. In nested calls, only the
    /// outermost one rolls back.
    pub(crate) fn atomically<T>(&mut self, act: impl FnOnce(&mut Store) -> T) -> T {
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
        records.shrink_to(RETAINED_RECORDS);
        self.request.journal.records = records;
        result
    }

    fn open_journal(&mut self) -> Savepoint {
        self.request.journal.is_open = true;
        self.send_changes_to_redis_replicas();
        let writers = self.local.effects.writers.iter().map(ReplicaWriter::position).collect();
        Savepoint { events: self.local.events.position(), writers }
    }

    /// Undoes all changes of a request, and discards its events and effects. The records are newest
    /// first.
    fn roll_back(&mut self, to: Savepoint, records: impl Iterator<Item = (u8, UndoRecord)>) {
        for (database, before) in records {
            self.in_database(database, |store| store.undo_record(before));
        }
        self.state.feed.clear_pending();
        self.request.flushed = 0;
        if let Some(position) = to.events {
            self.local.events.truncate(position);
        }
        let effects = &mut self.local.effects;
        effects.changed.clear();
        effects
            .writers
            .iter_mut()
            .zip(to.writers)
            .for_each(|(writer, position)| writer.truncate(position));
    }

    /// Drops a record whose change is final.
    fn release(&mut self, before: UndoRecord) {
        match before {
            UndoRecord::Database(old) => old.discard(),
            UndoRecord::Users(_) => self.local.mirror.publish(Arc::clone(&self.state.users)),
            _ => {}
        }
    }

    /// Records what was there before a change. Without an open journal, the change is final.
    pub(crate) fn record(&mut self, before: UndoRecord) {
        if !self.request.journal.is_open {
            return self.release(before);
        }
        let earlier = || self.request.journal.records.iter().rev().map(|(_, earlier)| earlier);
        self.request.journal.held += match &before {
            UndoRecord::Pair(old) => {
                self.request.journal.pair_bytes += old.memory();
                0
            }
            UndoRecord::Absent(key) => RECORD_OVERHEAD + key.len(),
            UndoRecord::StringPart(part) => {
                2 * (RECORD_OVERHEAD + part.key.len()) + part.bytes.len()
            }
            UndoRecord::Database(old) => {
                8 * RECORD_OVERHEAD + counted_bytes(old.memory(), old.overcounted, self.state.level)
            }
            UndoRecord::Swap(..) => RECORD_OVERHEAD,
            // These are replaced as a whole, so the first record of each is enough.
            UndoRecord::Cache(_) | UndoRecord::Libraries(_) | UndoRecord::Users(_) => {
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

    /// Returns the key's pair, even an expired one, or `Some(None)` if it is absent. Returns `None`
    /// if the journal already has the key's full old state.
    fn unrecorded(&self, key: &[u8]) -> Option<Option<&Pair>> {
        let pairs = &self.view().database().pairs;
        let pair = pairs.find(self.state.hasher.hash(key), |pair| pair.key() == key);
        let is_changed = pair.is_some_and(|pair| pair.version == self.state.revision);
        (!is_changed || self.request.journal.partially_recorded.contains(key)).then_some(pair)
    }

    /// Records a key that is about to change. Returns whether that has added a record.
    #[inline]
    pub(crate) fn record_key(&mut self, key: &[u8]) -> bool {
        let Some(pair) = self.request.journal.is_open.then(|| self.unrecorded(key)).flatten()
        else {
            return false;
        };
        // Once a key has a partial record, each further change adds a full record, whose memory
        // must be counted.
        let again = pair.filter(|pair| pair.version == self.state.revision).map_or(0, Pair::memory);
        self.record(pair.cloned().map_or_else(|| UndoRecord::Absent(key.into()), UndoRecord::Pair));
        self.request.journal.held += again;
        true
    }

    /// Drops the last record, because the operation turned out to change nothing.
    pub(crate) fn forget_record(&mut self) {
        match self.request.journal.records.pop() {
            Some((_, UndoRecord::Absent(key))) => {
                self.request.journal.held -= RECORD_OVERHEAD + key.len()
            }
            Some((_, UndoRecord::Pair(old))) => self.request.journal.pair_bytes -= old.memory(),
            _ => {}
        }
    }

    /// Refuses to change `changes` elements of a key if there is no memory for the old values that
    /// the journal keeps. Their size is bounded both by the old size of the keys and by the bytes
    /// written.
    #[inline]
    pub(crate) fn check_old_values(&self, key: &[u8], changes: usize) -> Result {
        let written =
            self.request.journal.add_written_bytes(changes.saturating_mul(COPIED_BYTES_PER_CHANGE));
        if written <= OLD_VALUE_ALLOWANCE {
            return Ok(());
        }
        let pairs = self.request.journal.pair_bytes
            + self.unrecorded(key).flatten().map_or(0, Pair::memory);
        let fits =
            written.min(pairs).saturating_sub(OLD_VALUE_ALLOWANCE) <= self.available_memory();
        if fits { Ok(()) } else { Err(self.out_of_memory_error()) }
    }

    /// Records a key before a change that affects only this range of its string, its length and its
    /// deadline.
    pub(crate) fn record_part(&mut self, key: &[u8], bytes: Range<usize>) {
        let pair = self.request.journal.is_open.then(|| self.unrecorded(key)).flatten().flatten();
        let long = pair.filter(|pair| !pair.is_expired(self.state.now)).and_then(Pair::long_string);
        let Some((pair, string)) = pair.zip(long) else {
            self.record_key(key);
            return;
        };
        let (length, version, deadline) = (string.len(), pair.version, pair.deadline());
        let offset = bytes.start.min(length);
        let bytes = string[offset..bytes.end.min(length)].into();
        let part = StringPart { key: key.into(), version, deadline, length, offset, bytes };
        self.record(UndoRecord::StringPart(Box::new(part)));
        self.request.journal.partially_recorded.insert(key.into());
    }

    fn undo_record(&mut self, before: UndoRecord) {
        let (hasher, number) = (self.state.hasher, self.request.scope.database);
        match before {
            UndoRecord::Pair(old) => {
                self.database().change(
                    hasher,
                    old.key(),
                    || old.clone(),
                    |pair, _| pair.clone_from(&old),
                );
            }
            UndoRecord::Absent(key) => drop(self.database().take(hasher, &key)),
            UndoRecord::StringPart(part) => {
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
            UndoRecord::Database(old) => std::mem::replace(self.database(), *old).discard(),
            UndoRecord::Swap(other, swap_revision) => {
                self.state.databases.swap(number, other);
                for (number, swap_revision) in [number, other].into_iter().zip(swap_revision) {
                    self.state.databases.get_mut(number).swap_revision = swap_revision;
                }
            }
            UndoRecord::Cache(old) => self.state.scripts.cache = *old,
            UndoRecord::Libraries(old) => self.state.scripts.libraries = old,
            UndoRecord::Users(old) => self.state.users = old,
        }
    }
}
