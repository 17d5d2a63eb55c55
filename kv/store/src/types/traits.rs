//! What each type states about its values. No method has a default, so that none is forgotten. All
//! results are replicated state, or bytes on disk: a change needs a higher level.

use std::borrow::Cow;

use crate::memory::deadline::Clock;
use crate::types::decoder::{Decoded, Decoder};

/// A value with its key.
pub trait Type {
    fn key(&self) -> &[u8];

    /// The name that `TYPE` tells.
    fn name(&self) -> &'static str;

    /// The name that `OBJECT ENCODING` tells: what Redis would choose.
    fn encoding(&self) -> &'static str;

    /// Size of the value, in bytes.
    fn size(&self) -> usize;

    /// The bytes that key and value take on a node, estimated from the content alone.
    fn memory(&self) -> usize;

    /// Number of elements that a copy visits one by one; `None` if it takes all bytes at once.
    fn element_count(&self) -> Option<usize>;

    /// A hash of all that is replicated of the value.
    fn digest(&self) -> u64;

    /// The memory that a command will probably read.
    fn spans(&self) -> [&[u8]; 2];

    /// Returns the record of a snapshot that begins at `from`, which is 0 or what the record before
    /// it has stated. A record ends soon after `room` bytes, unless it cannot be split.
    fn record(&self, from: usize, room: usize) -> Record<'_>;

    /// Appends the payload of `DUMP`: the number of a type of RDB, and the value in that type.
    fn dump(&self, now: Clock, payload: &mut Vec<u8>);

    /// States the requests that make this value in any Redis, each with about `room` bytes of it.
    /// Takes `until`, the key's last millisecond since the UNIX epoch, if a request sets that, too.
    fn requests(
        &self,
        room: usize,
        now: Clock,
        until: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    );
}

/// The ways in which a value of a type comes about, other than by its commands.
pub trait Made: Sized {
    /// Returns the value for another key. It may share memory with clones, which is safe for `COPY`
    /// too: the memory limit counts each in full, as a restart needs it.
    fn renamed(self, key: &[u8]) -> Self;

    /// Decodes what [`Type::dump`] or Redis wrote behind the number of a type, `form`; `None` if
    /// that is another type.
    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>>;

    /// Decodes a [`Record`] that has a tag, and adds it to the `earlier` ones of its key; `None` if
    /// it is invalid or of another type.
    fn of_record(key: &[u8], tag: Tag, bytes: &[u8], earlier: Option<Self>) -> Option<Self>;
}

/// The number of a type in snapshots, and a byte for its own use. Collections have 0 to 3, streams 4,
/// and hashes with deadlines 5.
pub type Tag = [u8; 2];

/// A value in a snapshot, or a part of it.
pub struct Record<'a> {
    /// Only strings have none: they lie in chunks of their own.
    pub tag: Option<Tag>,
    pub bytes: Cow<'a, [u8]>,
    /// Where the next record begins; `None` if this is the last.
    pub next: Option<usize>,
}
