//! Exports a store as Redis commands, in the format of `redis-cli --pipe`. Executed in order, they
//! recreate the same keys, values and times to live. No request may exceed a server's default
//! limits, unless a single element of a collection makes that unavoidable.

use std::io::{self, Write};

use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::deadline::{Clock, Deadline};
use crate::protocol::reply;
use crate::protocol::scope::DATABASES;
use crate::types::rdb;
use crate::types::value::Value;

/// Occurs in the temporary name under which an import builds a large value.
pub const IMPORT_MARK: &str = ":raft-import-";

/// Maximum size of a string in one request, in bytes. The rest of a longer one is appended.
const CHUNK: usize = 512 << 10;

/// Writes the keys in order, without those that have expired, and then the libraries of functions.
/// Returns the number of keys.
///
/// # Errors
/// If `out` fails.
pub fn write(store: &Store, out: &mut impl Write) -> io::Result<usize> {
    let (mut request, mut selected) = (Vec::new(), 0);
    requests_for(store, keys(store), &mut |database, words| {
        request.clear();
        if std::mem::replace(&mut selected, database) != database {
            reply::request(&mut request, &[b"SELECT", database.to_string().as_bytes()]);
        }
        reply::request(&mut request, words);
        out.write_all(&request)
    })
}

/// Like [`write()`], but passes each request to `put`, with the number of its database. The keys
/// of a database come in arbitrary order, since sorting them would take most of the time.
pub fn all_requests<E>(
    store: &Store,
    put: &mut impl FnMut(u8, &[&[u8]]) -> Result<(), E>,
) -> Result<usize, E> {
    let now = store.state.now;
    let keys = store.state.databases.iter().zip(0..).flat_map(|(all, database)| {
        let live = all.pairs.iter().filter(move |pair| !pair.is_expired(now));
        live.map(move |pair| Key { database, pair, now })
    });
    requests_for(store, keys, put)
}

fn requests_for<'a, E>(
    store: &Store,
    keys: impl Iterator<Item = Key<'a>>,
    put: &mut impl FnMut(u8, &[&[u8]]) -> Result<(), E>,
) -> Result<usize, E> {
    let (mut count, mut database) = (0, 0);
    for key in keys {
        (count, database) = (count + 1, key.database);
        let mut result = Ok(());
        requests(key.pair, key.now, &mut |words| {
            if result.is_ok() {
                result = put(database, words);
            }
        });
        result?;
    }
    for source in store.state.scripts.libraries.sources() {
        put(database, &[b"FUNCTION", b"LOAD", b"REPLACE", source])?;
    }
    Ok(count)
}

/// Iterates in order over the keys that have not expired.
pub fn keys(store: &Store) -> impl Iterator<Item = Key<'_>> {
    keys_where(store, &|_, _| true)
}

/// Like [`keys`], but only those for whose database and name `is_wanted` returns true.
pub fn keys_where<'a>(
    store: &'a Store,
    is_wanted: &'a dyn Fn(u8, &[u8]) -> bool,
) -> impl Iterator<Item = Key<'a>> {
    (0..DATABASES).flat_map(move |database| {
        let (view, now) = (store.view().of_database(database), store.state.now);
        let names = view.sorted_keys(|name| is_wanted(database, name));
        let pairs = names.into_iter().filter_map(move |key| view.pair(key));
        pairs.map(move |pair| Key { database, pair, now })
    })
}

/// Returns a key, unless it is absent or has expired.
pub fn key<'a>(store: &'a Store, database: u8, name: &[u8]) -> Option<Key<'a>> {
    let pair = store.view().of_database(database).pair(name)?;
    Some(Key { database, pair, now: store.state.now })
}

/// A key with its value.
pub struct Key<'a> {
    /// Number of the database that contains the key.
    pub database: u8,
    pair: &'a Pair,
    now: Clock,
}

impl Key<'_> {
    /// Returns the name of the key.
    pub fn name(&self) -> &[u8] {
        self.pair.key()
    }

    /// Returns the revision of its last change.
    pub fn version(&self) -> u64 {
        self.pair.version
    }

    /// Returns whether it is a hash with fields that expire.
    pub fn has_expiring_fields(&self) -> bool {
        matches!(self.pair.full_value(), Some(Value::ExpiringHash(_)))
    }

    /// Returns when it expires, in milliseconds since the UNIX epoch.
    pub fn deadline(&self) -> Option<i64> {
        self.pair.deadline().map(|deadline| deadline.moment().on_wall(self.now))
    }

    /// Returns whether the key, or all of its fields, will have expired at `time`, in milliseconds
    /// since the UNIX epoch.
    pub fn has_expired(&self, time: i64) -> bool {
        let is_over = |deadline: Deadline| deadline.moment().on_wall(self.now) <= time;
        self.pair.deadline().is_some_and(is_over)
            || matches!(self.pair.full_value(), Some(Value::ExpiringHash(hash))
                if hash.deadlines(0).filter(|(_, it)| is_over(*it)).count() == hash.fields.len())
    }

    /// Returns the value as `RESTORE` takes it, unless it is too large for one request.
    pub fn payload(&self) -> Option<Vec<u8>> {
        let mut payload = Vec::new();
        self.pair.value().dump(self.now, &mut payload);
        (payload.len() <= CHUNK).then(|| rdb::with_footer(payload))
    }

    /// Passes to `put` the requests that create the value under another name, without the deadline.
    pub fn requests_as(&self, name: &[u8], put: &mut dyn FnMut(&[&[u8]])) {
        self.pair.value().requests(CHUNK, self.now, &mut None, &mut |words| {
            let place = if words[0] == b"XGROUP" { 2 } else { 1 };
            put(&[&words[..place], &[name], &words[place + 1..]].concat());
        });
    }
}

/// Passes to `put` the requests that create a key.
pub(super) fn requests(pair: &Pair, now: Clock, put: &mut dyn FnMut(&[&[u8]])) {
    let on_wall = |deadline: Deadline| deadline.moment().on_wall(now).to_string();
    let mut until = pair.deadline().map(on_wall);
    // A long key leaves less room for the value.
    let room = CHUNK.saturating_sub(pair.key().len()).max(1 << 10);
    pair.value().requests(room, now, &mut until, put);
    // The deadline is set last. Otherwise the key could expire midway, and the next append would
    // recreate it with only a part of its value.
    if let Some(until) = until {
        put(&[b"PEXPIREAT", pair.key(), until.as_bytes()]);
    }
}
