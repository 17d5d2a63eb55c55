//! Encoding of a store as the chunks of a snapshot. The first chunks hold the state besides the
//! keys, the others hold keys. Everything on which commands or expiry depend must be included:
//! versions, deadlines, the log's time.

use std::iter::Peekable;

use machine::{Chunks, Unreadable};
use messages::LogTime;

use crate::backlog::{self, Backlog};
use crate::capacity::{self, Capacity};
use crate::commands::prefetch;
use crate::keyspace::database::{AccessRecord, Databases};
use crate::keyspace::pair::Pair;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::Store;
use crate::link::{self, Link};
use crate::memory::deadline::{Deadline, TimeBase};
use crate::memory::hasher::Hasher;
use crate::memory::table::Frozen;
use crate::parameters::{self, Parameters};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::scope::DATABASES;
use crate::scripts::{cache, libraries};
use crate::state_machine::event_commands;
use crate::types::traits::Record;
use crate::types::value::Value;
use crate::users::registry::{self, Users};
use crate::{feed, lanes, staged_requests, subscriptions};

/// Maximum size of the pairs in a chunk, in bytes. A larger pair has a chunk of its own.
const CHUNK_SIZE: usize = 64 << 10;

/// Marks a chunk of strings: each key with its string, its version, and its deadline, which may be
/// empty. For databases other than 0, a byte with the database number comes first.
const PAIRS: &[u8] = b"pairs";
/// Marks a chunk of keys of the other types, from level 9 on. After the mark and the database come
/// records: key, tag, bytes, version, deadline. A large value may span several consecutive records.
/// Only the last has the deadline, because otherwise each record of an expired value would restart
/// it from empty.
const TAGGED: &[u8] = b"collections";
/// Marks the first chunk: log time, revision of the last command, and removals. If the log records
/// wall clocks, their lead over the log time follows, as used for deadlines and as recorded last.
const FIRST: &[u8] = b"first";
/// Marks the second chunk, from level 9 on: the seed of the hash, and for each database the
/// revision of its last swap.
const LAYOUT: &[u8] = b"layout";

/// Marks a chunk of access records, from level 10 on. After the mark and the database, each record
/// has its hash, its revision, and its minute and count in one number.
const ACCESS_RECORDS: &[u8] = b"touches";

/// The error for a chunk that is invalid.
pub const UNREADABLE: Unreadable = Unreadable("a chunk of a store");

/// The chunks of a store's snapshot.
pub struct StoreChunks {
    /// The chunks of the state other than keys, which are written first.
    first: Box<dyn Iterator<Item = Vec<u8>> + Send>,
    /// The pairs that are left, by database. The last one is written first.
    databases: Vec<Peekable<Frozen<Pair>>>,
    /// The pairs of the current database that are not strings and still have to be written. The
    /// last one is written first.
    tagged: Vec<Pair>,
    /// The offset at which the next record of the last pair in `tagged` begins.
    from: usize,
    /// The remaining access records, by database. The last database is written first.
    access_records: Vec<Frozen<AccessRecord>>,
}

impl StoreChunks {
    /// Copies the store as it is at this moment.
    pub fn of(store: &mut Store) -> StoreChunks {
        let Replicated {
            databases,
            scripts,
            hasher,
            users,
            now,
            logged_wall_offset,
            removals,
            revision,
            capacity,
            parameters,
            subscriptions,
            notified,
            feed,
            link,
            staged,
            backlog,
            lanes,
            level: _,  // the snapshot's header has it
            limits: _, // derived
        } = &mut store.state;
        let (time, revision, removals) =
            (now.time.0.to_le_bytes(), revision.to_le_bytes(), removals.encode());
        let mut first = vec![FIRST, &time, &revision, &removals];
        let ahead = now.wall_offset.map(|ahead| [ahead, *logged_wall_offset].map(i64::to_le_bytes));
        first.extend(ahead.iter().flatten().map(|bytes| &bytes[..]));
        let mut first = vec![arguments::encode(first)];
        first.extend(layout(databases, *hasher));
        first.extend(users.encode());
        first.extend(scripts.chunks());
        first.extend(capacity.chunk());
        first.extend(event_commands::chunk(*notified, feed));
        first.extend(link.chunk());
        first.extend(parameters.chunk());
        first.extend(backlog.chunk());
        let first = first.into_iter().chain(subscriptions.chunks(CHUNK_SIZE));
        let first = first.chain(staged.clone().into_chunks()).chain(lanes.clone().into_chunks());
        let first = Box::new(first.chain(feed.freeze().map(|block| block.chunk())));
        let access_records =
            databases.iter_mut().map(|each| each.access_records.freeze()).collect();
        let databases = databases.iter_mut().map(|each| each.pairs.freeze().peekable());
        StoreChunks {
            first,
            databases: databases.collect(),
            tagged: Vec::new(),
            from: 0,
            access_records,
        }
    }

    fn next_access_records(&mut self) -> Option<Vec<u8>> {
        while let Some((left, lower)) = self.access_records.split_last_mut() {
            let numbers = left.take(CHUNK_SIZE / size_of::<AccessRecord>()).flat_map(|touch| {
                [touch.hash, touch.revision, u64::from(touch.minute) << 32 | u64::from(touch.count)]
            });
            let bytes = Vec::from_iter(numbers.flat_map(u64::to_le_bytes));
            if !bytes.is_empty() {
                return Some(arguments::encode([ACCESS_RECORDS, &[lower.len() as u8], &bytes]));
            }
            self.access_records.pop();
        }
        None
    }

    fn next_tagged(&mut self) -> Option<Vec<u8>> {
        let (mut records, mut whole) = (Vec::new(), 0);
        for pair in self.tagged.iter().rev() {
            let record = pair.value().record(self.from, CHUNK_SIZE.max(pair.key().len()));
            self.from = record.next.unwrap_or(0);
            records.push((pair, record));
            if self.from > 0 {
                break;
            }
            whole += 1;
        }
        let database = [self.databases.len().checked_sub(1)? as u8];
        let chunk = (!records.is_empty()).then(|| encode(&[TAGGED, &database], &records));
        self.tagged.truncate(self.tagged.len() - whole);
        if self.from > 0
            && let Some(Value::Collection(rest)) =
                self.tagged.last_mut().and_then(Pair::full_value_mut)
        {
            rest.discard_written(std::mem::take(&mut self.from));
        }
        chunk
    }
}

fn layout(databases: &Databases, hasher: Hasher) -> Option<Vec<u8>> {
    let swaps = (0..DATABASES).map(|number| databases.get(number).swap_revision);
    let numbers = [hasher.replicated_seed()?].into_iter().chain(swaps);
    let numbers: Vec<[u8; 8]> = numbers.map(u64::to_le_bytes).collect();
    Some(arguments::encode([LAYOUT, numbers.as_flattened()]))
}

fn read_layout(store: &mut Store, numbers: &[u8]) -> Option<()> {
    let ([seed, swaps @ ..], []) = numbers.as_chunks() else { return None };
    store.state.hasher = Hasher::replicated(u64::from_le_bytes(*seed));
    for (number, swap_revision) in (0..DATABASES).zip(swaps.iter().copied().map(u64::from_le_bytes))
    {
        if swap_revision > 0 {
            store.in_database(number, |store| store.database().swap_revision = swap_revision);
        }
    }
    Some(())
}

impl Chunks for StoreChunks {
    fn next(&mut self) -> Option<Vec<u8>> {
        let early = self.first.next().or_else(|| self.next_access_records());
        if let Some(chunk) = early.or_else(|| self.next_tagged()) {
            return Some(chunk);
        }
        while self.databases.pop_if(|left| left.peek().is_none()).is_some() {}
        let (left, lower) = self.databases.split_last_mut()?;
        let database = [lower.len() as u8];
        let mut size = 0;
        let mut fits = |pair: &Pair| {
            size += pair.size() + 24;
            size <= CHUNK_SIZE
        };
        let mut pairs = vec![left.next()?];
        if fits(&pairs[0]) {
            pairs.extend(std::iter::from_fn(|| left.next_if(|pair| fits(pair))));
        }
        self.tagged.extend(pairs.extract_if(.., |pair| pair.as_string().is_none()));
        prefetch::values(pairs.iter());
        let records =
            Vec::from_iter(pairs.iter().map(|pair| (pair, pair.value().record(0, CHUNK_SIZE))));
        let head = [PAIRS, &database];
        Some(encode(if database == [0] { &head[..1] } else { &head }, &records))
    }
}

fn encode(head: &[&[u8]], records: &[(&Pair, Record)]) -> Vec<u8> {
    let numbers = Vec::from_iter(records.iter().map(|(pair, record)| {
        let deadline = pair.deadline().filter(|_| record.next.is_none());
        (pair.version.to_le_bytes(), deadline.map(|deadline| deadline.number().to_le_bytes()))
    }));
    let mut parts = head.to_vec();
    for ((pair, record), (version, deadline)) in records.iter().zip(&numbers) {
        parts.push(pair.key());
        parts.extend(record.tag.as_ref().map(|tag| &tag[..]));
        parts.extend([&record.bytes, &version[..], deadline.as_slice().as_flattened()]);
    }
    arguments::encode(parts)
}

/// Returns whether a chunk holds keys or their access records. Such chunks come after all others.
pub fn is_key_chunk(chunk: &[u8]) -> bool {
    [PAIRS, TAGGED, ACCESS_RECORDS].contains(&Arguments::decode_unchecked(chunk).shift())
}

/// Returns the key of a chunk that may continue a value of the chunk before.
pub fn first_tagged_key(chunk: &[u8]) -> Option<&[u8]> {
    let mut parts = Arguments::decode_unchecked(chunk);
    (parts.shift() == TAGGED).then(|| parts.nth(1))?
}

/// A key that holds a string.
pub struct StringRecord<'a> {
    pub key: &'a [u8],
    pub string: &'a [u8],
    pub version: u64,
    pub deadline: Option<Deadline>,
}

/// Restores a chunk into `store`; `None` if the chunk is invalid.
pub fn read(store: &mut Store, chunk: &[u8]) -> Option<()> {
    read_with(store, chunk, |store, StringRecord { key, string, version, deadline }| {
        at_revision(store, version, |store| {
            store.write(key, Some(string), |pair| pair.set_deadline(deadline));
        });
    })
}

/// Like [`read`], but passes strings to `put`, while their database is selected.
pub fn read_with(
    store: &mut Store,
    chunk: &[u8],
    mut put: impl FnMut(&mut Store, StringRecord),
) -> Option<()> {
    let read_pair = |store: &mut Store, key: &[u8], parts: &mut Arguments| {
        let (string, version) = (parts.shift(), number(parts.shift())?);
        let deadline = deadline(store, parts.shift())?;
        put(store, StringRecord { key, string, version, deadline });
        Some(())
    };
    let mut parts = Arguments::decode(chunk)?;
    match (parts.shift(), parts.len()) {
        (FIRST, count @ (3 | 5)) => {
            store.state.now.time = LogTime(number(parts.shift())?);
            store.state.revision = number(parts.shift())?;
            store.state.removals.read(parts.shift())?;
            if count == 5 {
                store.state.now.wall_offset = Some(number(parts.shift())? as i64);
                store.state.logged_wall_offset = number(parts.shift())? as i64;
            }
            Some(())
        }
        (cache::MARK, 3) => store.state.scripts.cache.read(parts),
        (libraries::MARK, _) => store.state.scripts.libraries.read(parts),
        (LAYOUT, 1) if store.is_empty() => read_layout(store, parts.shift()),
        (capacity::MARK, _) => {
            Capacity::take(&mut parts).map(|read| store.change_capacity(|it| *it = read))
        }
        (parameters::MARK, _) => Parameters::take(&mut parts).map(|it| store.state.parameters = it),
        (backlog::MARK, 1) => Backlog::read(parts.shift()).map(|it| store.state.backlog = it),
        (lanes::MARK, 1 | 4) => store.state.lanes.read(parts),
        (subscriptions::MARK, 1) => store.state.subscriptions.read(parts.shift()),
        (event_commands::MARK, 1) => event_commands::read(store, parts.shift()),
        (link::MARK, 8 | 9 | 11) => Link::read(parts).map(|link| store.state.link = link),
        (feed::MARK, 2) => store.state.feed.read(parts.shift(), parts.shift()),
        (staged_requests::MARK, 2) => store.state.staged.read(parts.shift(), parts.shift()),
        (ACCESS_RECORDS, 2) => read_access_records(store, parts.shift(), parts.shift()),
        (registry::MARK, _) => Users::decode(chunk).map(|users| store.set_users(users)),
        (PAIRS, count) if count % 4 == 0 => read_keys(store, &[0], parts, read_pair),
        (PAIRS, count) if count % 4 == 1 => read_keys(store, parts.shift(), parts, read_pair),
        (TAGGED, count) if count % 5 == 1 => read_keys(store, parts.shift(), parts, read_tagged),
        _ => None,
    }
}

fn read_access_records(store: &mut Store, database: &[u8], bytes: &[u8]) -> Option<()> {
    let &[database @ 0..DATABASES] = database else { return None };
    let (numbers, []) = bytes.as_chunks() else { return None };
    let (access_records, []) = numbers.as_chunks() else { return None };
    for [hash, revision, both] in access_records.iter().map(|touch| touch.map(u64::from_le_bytes)) {
        let touch =
            AccessRecord { hash, revision, minute: (both >> 32) as u32, count: both as u32 };
        store.in_database(database, |store| store.database().put_access_record(touch));
    }
    Some(())
}

/// Restores keys, even those that have expired: they are removed by the same log entry as on other
/// nodes.
fn read_keys(
    store: &mut Store,
    database: &[u8],
    mut parts: Arguments,
    mut read: impl FnMut(&mut Store, &[u8], &mut Arguments) -> Option<()>,
) -> Option<()> {
    let &[database @ 0..DATABASES] = database else { return None };
    while let Some(key) = parts.next() {
        store.in_database(database, |store| read(store, key, &mut parts))?;
    }
    Some(())
}

fn read_tagged(store: &mut Store, key: &[u8], parts: &mut Arguments) -> Option<()> {
    let (tag, bytes) = (parts.shift().try_into().ok()?, parts.shift());
    let (version, deadline) = (number(parts.shift())?, deadline(store, parts.shift())?);
    let mut read = None;
    at_revision(store, version, |store| {
        store.change(key, |pair| {
            let value = Value::of_record(key, tag, bytes, pair.take_non_string());
            read = value.map(|value| *pair = Pair::from_value(value, deadline));
        });
    });
    read
}

/// Runs `write` at another revision, which becomes the version of the keys that it changes.
fn at_revision(store: &mut Store, revision: u64, write: impl FnOnce(&mut Store)) {
    let last = std::mem::replace(&mut store.state.revision, revision);
    write(store);
    store.state.revision = last;
}

/// Decodes a deadline, which is empty if the key has none. Only in a log that records wall clocks
/// can a deadline refer to them.
fn deadline(store: &Store, bytes: &[u8]) -> Option<Option<Deadline>> {
    if bytes.is_empty() {
        return Some(None);
    }
    let deadline = Deadline::of_number(number(bytes)?)?;
    let known = [TimeBase::Log, store.state.now.absolute_time_base()];
    known.contains(&deadline.moment().scale).then_some(Some(deadline))
}

fn number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.try_into().ok()?))
}
