//! The traits that each value type implements. No method has a default, so that none is forgotten.
//! All results are replicated state or bytes on disk, so changing them needs a higher level.

use std::borrow::Cow;

use crate::memory::deadline::Clock;
use crate::types::decoder::{Decoded, Decoder};

/// A value with its key.
pub trait ValueType {
    fn key(&self) -> &[u8];

    /// Returns the name that `TYPE` reports.
    fn name(&self) -> &'static str;

    /// Returns the name that `OBJECT ENCODING` reports, which is the encoding that Redis would
    /// choose.
    fn encoding(&self) -> &'static str;

    /// Size of the value, in bytes.
    fn size(&self) -> usize;

    /// The bytes that key and value take on a node, estimated from the content alone.
    fn memory(&self) -> usize;

    /// Number of elements that a copy visits one by one; `None` if it takes all bytes at once.
    fn element_count(&self) -> Option<usize>;

    /// Returns a hash of the value's replicated state.
    fn digest(&self) -> u64;

    /// Returns the memory that a command will probably read, for prefetching.
    fn spans(&self) -> [&[u8]; 2];

    /// Returns the snapshot record that begins at `from`, which is 0 or the `next` of the previous
    /// record. A record ends soon after `room` bytes, unless the value cannot be split.
    fn record(&self, from: usize, room: usize) -> Record<'_>;

    /// Appends the payload of `DUMP`: the number of a type of RDB, and the value in that type.
    fn dump(&self, now: Clock, payload: &mut Vec<u8>);

    /// Passes to `put` the requests that create this value in any Redis, each with about `room`
    /// bytes of it. `until` is the key's deadline in milliseconds since the UNIX epoch. It is reset
    /// to `None` if one of the requests also sets the deadline.
    fn requests(
        &self,
        room: usize,
        now: Clock,
        until: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    );
}

/// The ways to construct a value other than by its commands: renaming, copying and decoding.
pub trait Construct: Sized {
    /// Returns the value for another key, which may share memory with this one.
    fn renamed(self, key: &[u8]) -> Self;

    /// Returns a copy for another key that shares no memory, since a restart would not share it.
    fn copied(&self, key: &[u8]) -> Self;

    /// Decodes a value of the RDB type number `form`, as written by [`ValueType::dump`] or by
    /// Redis. Returns `None` if `form` belongs to another type.
    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>>;

    /// Decodes a [`Record`] that has a tag, and adds it to the `earlier` ones of its key; `None` if
    /// it is invalid or of another type.
    fn of_record(key: &[u8], tag: Tag, bytes: &[u8], earlier: Option<Self>) -> Option<Self>;
}

/// The number of a type in snapshots, and a byte for its own use. Collections have 0 to 3, streams
/// 4, and hashes with deadlines 5.
pub type Tag = [u8; 2];

/// A value in a snapshot, or a part of it.
pub struct Record<'a> {
    /// The type tag. It is `None` only for strings, which are stored in chunks of their own.
    pub tag: Option<Tag>,
    pub bytes: Cow<'a, [u8]>,
    /// Where the next record begins; `None` if this is the last.
    pub next: Option<usize>,
}
