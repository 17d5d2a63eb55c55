//! The store, and all changes of its keys.

use std::sync::Arc;

use machine::Applied;
use messages::Level;

use crate::capacity::{Capacity, Limits};
use crate::events::Event;
use crate::events::keys::KeyEvent;
use crate::keyspace::database::{Database, SMALL_DATABASE_KEYS};
use crate::keyspace::journal::UndoRecord;
use crate::keyspace::pair::Pair;
use crate::keyspace::state::{Local, Replicated, Request};
use crate::memory::deadline::{Clock, Deadline, Deadlines};
use crate::memory::hasher::{self, Hasher};
use crate::protocol::scope::DATABASES;
use crate::users::registry::Users;

/// Maximum number of expired keys that one log entry removes below level 10.
pub const MAX_EXPIRED_PER_ENTRY: usize = 64;

/// Number of bytes that are written or moved for one step.
pub const WRITTEN_BYTES_PER_STEP: usize = 8;

/// The steps charged for recording each key that a flush removes, in addition to the steps for the
/// key's length.
const REMOVAL_STEPS: usize = 16;

/// The journal memory counted for each call of
/// [`change_keeping_version`](Store::change_keeping_version). Each call adds its own record, which
/// keeps the replaced tree nodes alive.
const AMENDMENT_JOURNAL_BYTES: usize = 8 << 10;

/// Keys and their values. A key whose deadline has passed by the log's time counts as absent, even
/// if it is not removed yet; only [`len`](Store::len) still counts it.
#[derive(Debug, Default)]
pub struct Store {
    pub(crate) state: Replicated,
    pub(crate) request: Request,
    pub(super) local: Local,
}

impl Store {
    /// A store without keys.
    pub fn new() -> Store {
        Store::default()
    }

    pub(crate) fn set_users(&mut self, users: Users) {
        let old = std::mem::replace(&mut self.state.users, Arc::new(users));
        if self.local.is_serving && self.local.events.has_subscribers() {
            self.local.events.emit(Event::Users(Arc::clone(&self.state.users)));
        }
        self.record(UndoRecord::Users(old));
    }

    pub(crate) fn change_capacity(&mut self, change: impl FnOnce(&mut Capacity)) {
        change(&mut self.state.capacity);
        self.state.limits = Limits::of(self.state.capacity.limit());
        self.update_read_tracking();
    }

    /// Returns whether the current command comes from the source server of a migration.
    #[inline]
    pub(crate) fn is_replaying_source(&self) -> bool {
        self.state.now.is_expiry_paused
    }

    /// Returns whether the current command may have arguments that only some other servers accept.
    pub(crate) fn is_lenient(&self) -> bool {
        self.is_replaying_source() && self.state.level >= Level::ELEVENTH
    }

    /// Number of keys in all databases, including expired ones that no entry has removed yet.
    pub fn len(&self) -> usize {
        self.state.databases.iter().map(|database| database.pairs.len()).sum()
    }

    /// Returns whether the store has no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all keys for which `is_wanted` returns false. It receives the database and the key.
    pub fn retain(&mut self, is_wanted: &dyn Fn(u8, &[u8]) -> bool) {
        for number in 0..DATABASES {
            let keys = self.state.databases.get(number).pairs.iter().map(Pair::key);
            let others: Vec<Vec<u8>> =
                keys.filter(|key| !is_wanted(number, key)).map(<[u8]>::to_vec).collect();
            for key in others {
                self.in_database(number, |store| store.remove(&key));
            }
        }
    }

    /// Forgets what clients have sent or received apart from the keys, in a store that no node runs
    /// on. `now` is the wall-clock time in milliseconds.
    pub fn forget_traffic(&mut self, now: u64) {
        self.restart_feed(now);
        // A new field does not compile until somebody has decided whether a partial copy may have it.
        let Replicated {
            subscriptions,
            staged,
            lanes,
            databases: _,
            scripts: _,
            hasher: _,
            users: _,
            level: _,
            now: _,
            logged_wall_offset: _,
            removals: _,
            revision: _,
            capacity: _,
            limits: _,
            parameters: _,
            notified: _,
            feed: _,
            link: _,
            backlog: _,
        } = &mut self.state;
        (*subscriptions, *staged, *lanes) = Default::default();
    }

    /// Replaces all users and what is recorded about passwords, in a store that no node runs on.
    pub fn replace_users(&mut self, users: Users) {
        self.set_users(users);
    }

    /// Returns the selected database for modification.
    pub(crate) fn database(&mut self) -> &mut Database {
        self.state.databases.get_mut(self.request.scope.database)
    }

    /// Runs `act` with the database `number` selected.
    pub(crate) fn in_database<T>(&mut self, number: u8, act: impl FnOnce(&mut Store) -> T) -> T {
        let selected = std::mem::replace(&mut self.request.scope.database, number);
        let result = act(self);
        self.request.scope.database = selected;
        result
    }

    /// Changes the pair of `key`, or a new one with an empty string.
    pub(crate) fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Pair)) {
        self.write(key, None, change);
    }

    /// Sets `key` to `string` if that is given, and then calls `change` on its pair.
    pub(crate) fn write(
        &mut self,
        key: &[u8],
        string: Option<&[u8]>,
        change: impl FnOnce(&mut Pair),
    ) {
        self.record_key(key);
        self.write_recorded(key, string, change);
    }

    /// Overwrites the string of `key` from `offset` on, and makes it longer if that is needed.
    pub(crate) fn write_at(&mut self, key: &[u8], offset: usize, bytes: &[u8]) {
        self.record_part(key, offset..offset + bytes.len());
        let mut added = 0;
        self.write_recorded(key, None, |pair| {
            added = (offset + bytes.len()).saturating_sub(pair.value().size());
            pair.write_at(offset, bytes);
        });
        self.view().charge(added / WRITTEN_BYTES_PER_STEP);
        self.replicate_string_range(key, offset, bytes);
        self.set_event_name(""); // Report one event, however many parts are written.
    }

    pub(crate) fn set_deadline(&mut self, key: &[u8], deadline: Option<Deadline>) {
        self.record_part(key, 0..0);
        self.with_event(deadline.map_or(KeyEvent::PERSIST, |_| KeyEvent::EXPIRE), |store| {
            store.write_recorded(key, None, |pair| pair.set_deadline(deadline));
        });
        self.replicate_deadline(key);
    }

    /// All changes of pairs go through here or [`edit`](Store::edit), since these set versions.
    #[inline]
    fn write_recorded(
        &mut self,
        key: &[u8],
        string: Option<&[u8]>,
        change: impl FnOnce(&mut Pair),
    ) {
        let Replicated { hasher, now, revision, .. } = self.state;
        let (new, mut expires) = (|| Pair::new(key, string.unwrap_or_default()), false);
        let (mut is_new, mut expiry) = (false, None);
        self.database().change(hasher, key, new, |pair, was_there| {
            is_new = !was_there;
            if was_there && pair.is_expired(now) {
                (is_new, expiry) = (true, Some(expiry_events(pair, now)));
                *pair = new();
            } else if let Some(string) = string.filter(|_| was_there) {
                pair.set(string);
            }
            change(pair);
            pair.version = revision;
            expires = pair.deadline().is_some();
        });
        self.request.deadlines_set += usize::from(expires);
        if is_new {
            if let Some(events) = expiry {
                self.local.events.counts().expired.add(1);
                events.iter().for_each(|event| self.emit_key_event(*event, key));
                self.send_command(&[b"DEL", key]);
            }
            self.view().charge_if_strict(|| self.view().database().rehash_steps_per_key());
            self.notify_new_key(key);
        } else {
            self.track_write(key);
        }
        self.announce(key);
    }

    /// Changes an existing pair without updating its version, so `WATCH` does not notice the
    /// change.
    pub(crate) fn change_keeping_version(&mut self, key: &[u8], change: impl FnOnce(&mut Pair)) {
        let hasher = self.state.hasher;
        if self.record_key(key) {
            self.request.journal.held += AMENDMENT_JOURNAL_BYTES;
        }
        self.database().change(hasher, key, || Pair::new(key, b""), |pair, _| change(pair));
    }

    /// Sets the string of `key`. If the deadline has already passed, the key is removed at once,
    /// but counts as changed for `WATCH`.
    pub(crate) fn set(&mut self, key: &[u8], string: &[u8], lifetime: Lifetime) {
        self.write(key, Some(string), |pair| match lifetime {
            Lifetime::Persistent => pair.set_deadline(None),
            Lifetime::Keep => {}
            Lifetime::Until(deadline) => pair.set_deadline(Some(deadline)),
        });
        let Lifetime::Until(deadline) = lifetime else { return };
        if !self.local.notifications.event.name.is_empty() {
            self.emit_key_event(KeyEvent::EXPIRE, key);
        }
        if deadline.is_over(self.state.now) {
            self.remove(key);
        }
    }

    /// Replaces whatever `key` holds, and its deadline, by a pair that was made for it.
    pub(crate) fn put(&mut self, key: &[u8], new: Pair) {
        self.change(key, |pair| *pair = new);
    }

    /// Removes a key. Returns its pair, unless that had expired.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Pair> {
        self.remove_as(key, KeyEvent::DEL)
    }

    /// Like [`remove`](Store::remove), but reports `event` unless the key had expired.
    pub(crate) fn remove_as(&mut self, key: &[u8], event: KeyEvent) -> Option<Pair> {
        let (hasher, is_recorded) = (self.state.hasher, self.record_key(key));
        let Some(pair) = self.database().take(hasher, key) else {
            if is_recorded {
                self.forget_record();
            }
            return None;
        };
        self.state.removals.note(&pair);
        let is_due = pair.is_expired(self.state.now);
        for event in
            if is_due { expiry_events(&pair, self.state.now) } else { std::slice::from_ref(&event) }
        {
            self.with_event(*event, |store| store.announce(key));
        }
        self.local.events.counts().expired.add(is_due.into());
        (!is_due).then_some(pair)
    }

    /// Returns the deadline that passes first, with its database and its key.
    pub(crate) fn first_deadline(&self) -> Option<(Deadline, u8, &[u8])> {
        self.first_deadline_among(|database| &database.deadlines)
    }

    /// Like [`first_deadline`](Store::first_deadline), for the deadline index that `of` selects in
    /// each database.
    #[inline]
    pub(crate) fn first_deadline_among(
        &self,
        of: impl Fn(&Database) -> &Deadlines,
    ) -> Option<(Deadline, u8, &[u8])> {
        let expiring =
            self.state.databases.iter().map(of).zip(0..).filter(|(each, _)| each.count() > 0);
        let firsts = expiring.filter_map(|(deadlines, number)| {
            let (deadline, key) = deadlines.first(self.state.now)?;
            Some((deadline, number, key))
        });
        firsts.min_by_key(|(deadline, ..)| deadline.expires_at(self.state.now))
    }

    /// Removes up to `most` expired keys, the same ones on every node.
    pub(crate) fn remove_expired_keys(&mut self, most: usize) {
        for _ in 0..most {
            let Some((deadline, database, key)) = self.first_deadline() else { return };
            if !deadline.is_over(self.state.now) || self.state.link.is_open() {
                return;
            }
            let key = key.to_vec();
            self.in_database(database, |store| store.remove(&key));
        }
    }

    /// Adopts the wall-clock offset that the log recorded last. If the clocks were set back, this
    /// is delayed until all expired keys and fields are removed, so that none reappears. There is
    /// no delay while a link is open, because nothing is removed then.
    pub(crate) fn sync_wall_clock(&mut self) {
        let Some(ahead) = self.state.now.wall_offset else { return };
        let is_behind = |each: &Database| {
            each.has_expired_by_wall_clock(self.state.now) && !self.state.link.is_open()
        };
        if self.state.logged_wall_offset > ahead || !self.state.databases.iter().any(is_behind) {
            self.state.now.wall_offset = Some(self.state.logged_wall_offset);
        }
    }

    /// Switches all nodes to the same hash seed, and thus the same key order, at the entry that
    /// raises the level. The seed comes from that entry's time in microseconds, which outsiders do
    /// not know.
    pub(crate) fn agree_on_hasher(&mut self, at: Applied) {
        if self.state.level >= Level::NINTH && self.state.hasher.replicated_seed().is_none() {
            self.state.hasher = Hasher::replicated(hasher::fold(at.time.0, at.revision()));
            self.state.databases.iter_mut().for_each(|database| database.rehash(self.state.hasher));
        }
    }

    /// Removes the keys of all databases. Each one costs a record in the journal.
    pub(crate) fn clear_all(&mut self) {
        let count = match self.state.level < Level::ELEVENTH {
            true => self.state.databases.allocated(),
            false => self.state.databases.iter().len().max(1),
        };
        (0..count as u8).for_each(|number| self.in_database(number, Store::clear));
    }

    /// Removes all keys of the selected database.
    pub(crate) fn clear(&mut self) {
        self.announce_all_keys_changed();
        self.request.flushed |= 1 << self.request.scope.database;
        let old = std::mem::take(self.database());
        // Below level 11, nodes differ in how many empty databases they clear.
        if !old.pairs.is_empty() {
            self.append_to_feed("flushdb", None);
            self.send_command(&[b"FLUSHDB"]);
        }
        let is_large = self.is_metered() && old.pairs.len() > SMALL_DATABASE_KEYS;
        self.database().swap_revision =
            if is_large { self.state.revision } else { old.swap_revision };
        if !is_large {
            let prices = old
                .pairs
                .iter()
                .map(|pair| REMOVAL_STEPS + pair.key().len() / WRITTEN_BYTES_PER_STEP);
            self.view().charge_if_strict(|| prices.sum());
            old.pairs.iter().for_each(|pair| self.state.removals.note(pair));
        }
        self.record(UndoRecord::Database(Box::new(old)));
    }

    /// Exchanges the keys of two databases.
    pub(crate) fn swap(&mut self, one: u8, other: u8) {
        let swap_revision = [one, other].map(|number| {
            let revision = self.state.revision;
            self.in_database(number, |store| {
                store.append_to_feed("swapdb", None);
                std::mem::replace(&mut store.database().swap_revision, revision)
            })
        });
        self.in_database(one, |store| store.record(UndoRecord::Swap(other, swap_revision)));
        self.state.databases.swap(one, other);
        self.send_command(&[b"SWAPDB", one.to_string().as_bytes(), other.to_string().as_bytes()]);
        self.announce_all_keys_changed();
    }
}

/// Returns the events for an expired key, depending on whether its own deadline has passed or those
/// of all its fields.
fn expiry_events(pair: &Pair, now: Clock) -> &'static [KeyEvent] {
    match pair.deadline().is_some_and(|deadline| deadline.is_over(now)) {
        true => &[KeyEvent::EXPIRED],
        false => &[KeyEvent::FIELDS_EXPIRED, KeyEvent::DEL],
    }
}

/// The deadline of a key after its string was set.
#[derive(Clone, Copy, Debug)]
pub enum Lifetime {
    /// No deadline.
    Persistent,
    /// The same deadline as before.
    Keep,
    /// This deadline.
    Until(Deadline),
}
