//! An excerpt: consecutive committed entries, as a node hands them out and an archive stores them.
//! It can be verified and passed on without decoding the entries.
//!
//! ```text
//! header, 56 bytes, little-endian:
//!    0 magic "RLG1" · 4 CRC32C from byte 8 to the excerpt's end · 8 length of the body u64
//!   16 cluster u64 · 24 index and term of the entry before the first · 40 those of the last
//! body: the array of entries, encoded as between nodes
//! ```

use bytes::Bytes;
use crc32c::crc32c;
use messages::wire::{decode_zero_copy, encode};
use messages::{ClusterId, Entry, Level, LogPosition, Payload};

use crate::storage::format::record::{get_u32, get_u64, put_u32, put_u64};

const MAGIC: [u8; 4] = *b"RLG1";
const HEADER: usize = 56;

/// An excerpt whose checksum is correct.
#[derive(Clone, Debug)]
pub struct Excerpt {
    /// The cluster whose log it is from.
    pub cluster: ClusterId,
    /// The position before the first entry.
    pub after: LogPosition,
    /// The position of the last entry, or `after` if there is none.
    pub last: LogPosition,
    /// Header and body.
    pub bytes: Bytes,
}

impl Excerpt {
    /// Encodes the entries that follow a position.
    pub fn encode(cluster: ClusterId, after: LogPosition, entries: &[Entry]) -> Vec<u8> {
        let size: usize = entries.iter().map(Entry::size).sum();
        let mut bytes = Vec::with_capacity(HEADER + size + size / 8);
        bytes.extend(MAGIC);
        bytes.resize(HEADER, 0);
        encode(entries, &mut bytes);
        let last = entries.last().map_or(after, |entry| entry.position);
        let length = (bytes.len() - HEADER) as u64;
        let numbers = [length, cluster.0, after.index.0, after.term.0, last.index.0, last.term.0];
        numbers.into_iter().zip(1..).for_each(|(number, at)| put_u64(&mut bytes, 8 * at, number));
        let checksum = crc32c(&bytes[8..]);
        put_u32(&mut bytes, 4, checksum);
        bytes
    }

    /// Removes an excerpt from the front of `rest`. Returns `None` if it is truncated or corrupt.
    pub fn take(rest: &mut Bytes) -> Option<Excerpt> {
        let header = *rest.first_chunk::<HEADER>().filter(|header| header.starts_with(&MAGIC))?;
        let end = usize::try_from(get_u64(&header, 8)).ok()?.checked_add(HEADER)?;
        let position = |at| LogPosition::new(get_u64(&header, at), get_u64(&header, at + 8));
        (crc32c(rest.get(8..end)?) == get_u32(&header, 4)).then(|| Excerpt {
            cluster: ClusterId(get_u64(&header, 16)),
            after: position(24),
            last: position(40),
            bytes: rest.split_to(end),
        })
    }

    /// Decodes the entries. Returns `None` if applying them needs a newer program.
    pub fn entries(&self) -> Option<Vec<Entry>> {
        let entries: Vec<Entry> = decode_zero_copy(&self.bytes, HEADER).ok()?;
        let is_newer =
            |it: &Entry| matches!(it.payload, Payload::RaiseLevel(to) if to > Level::NEWEST);
        (!entries.iter().any(is_newer)).then_some(entries)
    }
}
