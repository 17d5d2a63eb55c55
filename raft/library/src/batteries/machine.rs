//! The state machine that stores the replicated objects by name, and tracks when their leases
//! expire. An object that is in its initial state, such as an empty map, is not stored.

mod blocks;
mod commits;
mod conditions;
mod object;
mod scan;
mod sequence;
mod snapshot;
mod views;

use std::collections::BTreeSet;
use std::hash::Hasher as _;
use std::sync::Arc;

use bytes::Bytes;
use siphasher::sip::SipHasher13;

pub(super) use self::blocks::Blocks;
pub(super) use self::conditions::all_pages;
use self::object::Object;
pub(super) use self::scan::Scan;
use self::snapshot::Records;
pub use self::views::MAX_SNAPSHOT_LAG;
use self::views::Views;
pub(super) use self::views::{Contents, View};
use super::wire::{self, Kind, MAX_NAME, MAX_VALUE, Pair, Read, Refusal, Request, Write};
use super::{Error, Value, value};
use crate::{At, Chunks, DigestSteps, Level, LogTime, StateMachine, Unreadable};

/// Maximum number of expired leases to remove per log entry. Expired locks beyond that are treated
/// as free until they are removed.
const MAX_EXPIRIES_PER_ENTRY: usize = 64;

/// The state machine that stores the replicated counters, maps, sets, lists, queues and locks that
/// are accessed through [`Batteries`](super::Batteries). Start every node with
/// `Objects::default()`.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    /// Log time of the last entry.
    now: u64,
    level: Level,
    by_name: Blocks<(Bytes, Arc<Object>)>,
    /// The earliest lease expiry and the name of each object in `by_name` that has a lease.
    lease_ends: BTreeSet<(u64, Bytes)>,
    views: Views,
}

impl Objects {
    /// Decodes the values of all maps and the items of all lists and queues, and returns each with
    /// the name of its object. Use it to check that a new program can read what is stored.
    pub fn values<T: Value>(&self) -> impl Iterator<Item = (String, Result<T, Error>)> + use<T> {
        self.by_name.iter_snapshot().flat_map(|(name, object)| {
            let name = String::from_utf8_lossy(&name).into_owned();
            snapshot::values(&object).map(move |bytes| (name.clone(), value::decode(bytes)))
        })
    }

    pub(super) fn level(&self) -> Level {
        self.level
    }

    /// Returns the name and the kind of each object. Reservations are left out, since their names
    /// are not text.
    pub(super) fn names(&self) -> Vec<(String, Kind)> {
        let live = self.by_name.after(None).filter(|(_, object)| !object.is_initial(self.now));
        live.filter_map(|(name, object)| Some((str::from_utf8(name).ok()?.into(), object.kind())))
            .collect()
    }

    pub(super) fn map(&self, name: &Bytes) -> Result<&Blocks<Pair>, Error> {
        static EMPTY: Blocks<Pair> = Blocks::new();
        match self.live_object(name).map(Arc::as_ref) {
            None => Ok(&EMPTY),
            Some(Object::Table(Kind::Map, pairs)) => Ok(pairs),
            Some(other) => Err(Error::wrong_kind(name, other.kind(), Kind::Map)),
        }
    }

    fn write(&mut self, at: At, command: &[u8]) -> Result<Vec<u8>, Refusal> {
        let (kind, name, write): Request<Write> =
            wire::decode(command).ok_or(Refusal::NotUnderstood)?;
        if self.level < write.level() || name.len() > MAX_NAME || write.largest_stored() > MAX_VALUE
        {
            return Err(Refusal::NotUnderstood);
        }
        match write {
            Write::Commit(commit) => self.commit(at, *commit).map(wire::answer),
            _ => self.write_object(at, kind, name, write),
        }
    }

    fn write_object(
        &mut self,
        at: At,
        kind: Kind,
        name: Bytes,
        write: Write,
    ) -> Result<Vec<u8>, Refusal> {
        let found = self.remove(&name).filter(|object| !object.is_initial(self.now));
        let mut object = found.unwrap_or_else(|| Arc::new(Object::initial(kind)));
        let reply = (object.require(kind))
            .and_then(|()| Arc::make_mut(&mut object).write(at, self.level, write));
        if !object.is_initial(self.now) {
            self.insert(name, object);
        }
        reply
    }

    fn read(&self, query: &[u8]) -> Result<Vec<u8>, Refusal> {
        match wire::decode::<Request<Read>>(query).ok_or(Refusal::NotUnderstood)? {
            (_, _, Read::Holds(conditions)) => Ok(wire::answer(self.conditions_hold(&conditions))),
            (_, _, Read::View(id)) => {
                let (now, level, by_name) = (self.now, self.level, self.by_name.clone());
                self.views.fill(id, Objects { now, level, by_name, ..Objects::default() });
                Ok(wire::answer(()))
            }
            (kind, name, read) => self.read_object(kind, &name, read),
        }
    }

    fn read_object(&self, kind: Kind, name: &Bytes, read: Read) -> Result<Vec<u8>, Refusal> {
        match self.live_object(name) {
            Some(object) => object.require(kind).and_then(|()| object.read(read)),
            None => Object::initial(kind).read(read),
        }
    }

    fn live_object(&self, name: &Bytes) -> Option<&Arc<Object>> {
        self.by_name.value(name).filter(|object| !object.is_initial(self.now))
    }

    fn insert(&mut self, name: Bytes, object: Arc<Object>) {
        self.lease_ends.extend(object.next_expiry().map(|end| (end, name.clone())));
        self.by_name.put(name, Some(object));
    }

    fn remove(&mut self, name: &Bytes) -> Option<Arc<Object>> {
        let object = self.by_name.put(name.clone(), None)?;
        if let Some(end) = object.next_expiry() {
            self.lease_ends.remove(&(end, name.clone()));
        }
        Some(object)
    }
}

impl StateMachine for Objects {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        self.now = at.time.0;
        self.views.on_write(command.len());
        reply.extend(self.write(at, command).unwrap_or_else(wire::refuse));
    }

    fn advance(&mut self, at: At) {
        self.now = at.time.0;
        for _ in 0..MAX_EXPIRIES_PER_ENTRY {
            let Some((_, name)) =
                self.lease_ends.first().filter(|(end, _)| *end <= self.now).cloned()
            else {
                return;
            };
            let Some(mut object) = self.remove(&name) else { return };
            Arc::make_mut(&mut object).end_lease();
            if !object.is_initial(self.now) {
                self.insert(name, object);
            }
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.level = level;
    }

    fn next_due(&self) -> Option<LogTime> {
        self.lease_ends.first().map(|&(end, _)| LogTime(end))
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        self.next_due().is_some_and(|due| due <= now)
            && wire::decode::<Request<Read>>(query)
                .and_then(|(_, name, _)| self.by_name.value(&name))
                .is_some_and(|object| {
                    object.next_expiry().is_some_and(|due| due <= now.0)
                        && !object.is_initial(self.now)
                })
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        reply.extend(self.read(query).unwrap_or_else(wire::refuse));
    }

    fn fresh(&self) -> Objects {
        Objects::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(Records::of(self))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        snapshot::restore(self, chunk).ok_or(Unreadable("a snapshot of batteries::Objects"))
    }

    /// Hashes all records, which takes time proportional to the number of items.
    fn digest(&self) -> u64 {
        let (mut records, mut hasher) = (Records::of(self), SipHasher13::new());
        while let Some(chunk) = records.next() {
            hasher.write(&chunk);
        }
        hasher.finish()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        let mut records = Records::of(self);
        let chunks = std::iter::from_fn(move || records.next()).zip(0..);
        Box::new(chunks.map(|(chunk, place)| SipHasher13::new_with_keys(place, 0).hash(&chunk)))
    }
}
