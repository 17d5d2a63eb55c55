//! Encoding of a store as the chunks of a snapshot. The first chunk holds the state besides the
//! keys, the others hold keys. Everything on which commands or expiry depend must be included:
//! versions, deadlines, the log's time.

use std::iter::Peekable;

use messages::LogTime;
use servers::machine::Chunks;

use super::arguments::{self, Arguments};
use super::deadline::{Deadline, Scale};
use super::table::Frozen;
use super::{Pair, Store};

/// Maximum size of the pairs in a chunk, in bytes. A larger pair has a chunk of its own.
const CHUNK: usize = 64 << 10;

/// Marks a chunk of keys: each with its string, its version, and its deadline, which may be empty.
const PAIRS: &[u8] = b"pairs";
/// Marks the first chunk: log time, revision of the last command, and removals. If the log records
/// wall clocks, their lead over the log time follows, as used for deadlines and as recorded last.
const FIRST: &[u8] = b"first";

/// The chunks of a store's snapshot.
pub struct StoreChunks {
    first: Option<Vec<u8>>,
    pairs: Peekable<Frozen<Pair>>,
}

impl StoreChunks {
    /// Copies the store as it is at this moment.
    pub fn of(store: &mut Store) -> StoreChunks {
        let (time, revision) = (store.now.time.0.to_le_bytes(), store.revision.to_le_bytes());
        let removals = store.removals.encode();
        let mut first = vec![FIRST, &time, &revision, &removals];
        let ahead = store.now.ahead.map(|ahead| [ahead, store.logged_ahead].map(i64::to_le_bytes));
        first.extend(ahead.iter().flatten().map(|bytes| &bytes[..]));
        let first = arguments::encode(first);
        StoreChunks { first: Some(first), pairs: store.pairs.freeze().peekable() }
    }
}

impl Chunks for StoreChunks {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        let mut size = 0;
        let mut fits = |pair: &Pair| {
            size += pair.key().len() + pair.string().len() + 24;
            size <= CHUNK
        };
        let mut pairs = vec![self.pairs.next()?];
        if fits(&pairs[0]) {
            pairs.extend(std::iter::from_fn(|| self.pairs.next_if(|pair| fits(pair))));
        }
        let numbers: Vec<_> = pairs
            .iter()
            .map(|pair| {
                (
                    pair.version.to_le_bytes(),
                    pair.deadline.map(|deadline| deadline.number().to_le_bytes()),
                )
            })
            .collect();
        let parts = pairs.iter().zip(&numbers).flat_map(|(pair, (version, deadline))| {
            let deadline = deadline.as_ref().map_or(&[][..], |bytes| bytes);
            [pair.key(), pair.string(), version, deadline]
        });
        let parts: Vec<&[u8]> = [PAIRS].into_iter().chain(parts).collect();
        Some(arguments::encode(parts))
    }
}

/// Restores a chunk into `store`; `None` if the chunk is invalid.
pub fn read(store: &mut Store, chunk: &[u8]) -> Option<()> {
    let mut parts = Arguments::decode(chunk)?;
    match (parts.shift(), parts.len()) {
        (FIRST, count @ (3 | 5)) => {
            store.now.time = LogTime(number(parts.shift())?);
            store.revision = number(parts.shift())?;
            store.removals.read(parts.shift())?;
            if count == 5 {
                store.now.ahead = Some(number(parts.shift())? as i64);
                store.logged_ahead = number(parts.shift())? as i64;
            }
            Some(())
        }
        (PAIRS, count) if count.is_multiple_of(4) => {
            while let Some(key) = parts.next() {
                read_pair(store, key, &mut parts)?;
            }
            Some(())
        }
        _ => None,
    }
}

/// Restores a key, even if it has expired: it is removed by the same log entry as on other nodes.
fn read_pair(store: &mut Store, key: &[u8], parts: &mut Arguments) -> Option<()> {
    let (string, version) = (parts.shift(), number(parts.shift())?);
    let deadline = match parts.shift() {
        [] => None,
        bytes => Some(deadline(store, number(bytes)?)?),
    };
    let last = std::mem::replace(&mut store.revision, version);
    store.change(key, string.len(), |pair| {
        pair.set(string);
        pair.deadline = deadline;
    });
    store.revision = last;
    Some(())
}

/// Decodes a deadline. Only in a log that records wall clocks can a deadline refer to them.
fn deadline(store: &Store, number: u64) -> Option<Deadline> {
    let deadline = Deadline::of_number(number)?;
    let known = [Scale::Log, store.now.scale_of_moments()];
    known.contains(&deadline.moment().scale).then_some(deadline)
}

fn number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.try_into().ok()?))
}
