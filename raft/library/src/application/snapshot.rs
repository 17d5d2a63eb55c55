//! The snapshot format of a typed in-memory state machine: its encoded state, split into chunks.
//! The last byte of each chunk says whether more chunks follow.
//!
//! Unless the application opts out, no chunk is returned until the whole state has been decoded
//! again and compared with the original. Verifying it piece by piece would not be enough, since a
//! `Deserialize` implementation may check any element against any other.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use servers::group::apply::disk_machine::pipe::Pipe;

use super::codec::{self, Encoding};
use super::digest::fingerprint;
use super::host::Hosted;
use super::nesting::{MAX_DECODED_DEPTH, MAX_DEPTH};
use super::stored_fields::StoredFields;
use crate::{Chunks, Level, MemoryMachine};

/// Size of a chunk, in bytes.
const CHUNK_BYTES: usize = 64 << 10;
pub const MORE_CHUNKS: u8 = b'+';
pub const LAST_CHUNK: u8 = b'.';
/// The last byte of the header chunk, which holds the version of the program that wrote the state.
/// Snapshots begin with this chunk from level 14 on.
pub const VERSION_CHUNK: u8 = b'v';
/// The last byte of the chunks that follow the header, and hold [`StoredFields`] in MessagePack.
/// There are none if the state is too wide.
pub const FIELDS_CHUNK: u8 = b'f';
/// Maximum nesting depth of a state whose snapshots are not verified. It is lower than usual,
/// because no trial decoding would detect a state that is too deep to read back, and the exact
/// encoding uses up to two levels for each level of the value.
const MAX_UNVERIFIED_DEPTH: usize = MAX_DECODED_DEPTH / 2;

/// A clone of the state, which is serialized when the first chunk is requested.
pub struct Snapshot<M> {
    writer_version: Option<u32>,
    state: Option<Hosted<M>>,
    /// The hashes of the program's initial state.
    initial_fields: Arc<StoredFields>,
    /// The part of the state's encoded hashes that has not been returned yet.
    fields: Bytes,
    /// The source of the bytes that follow `rest`. Only unverified snapshots are streamed.
    stream: Option<Pipe>,
    rest: Bytes,
    error: Option<io::Error>,
}

impl<M: MemoryMachine> Snapshot<M> {
    pub fn new(state: Hosted<M>, initial_fields: Arc<StoredFields>, level: Level) -> Snapshot<M> {
        let writer_version = (level >= Level::FOURTEENTH).then_some(M::VERSION);
        Snapshot {
            writer_version,
            state: Some(state),
            initial_fields,
            fields: Bytes::new(),
            stream: None,
            rest: Bytes::new(),
            error: None,
        }
    }

    fn encode(&mut self, state: Hosted<M>) {
        let encode_fields = |state: &M| {
            let mut fields = self.writer_version.and_then(|_| StoredFields::of(state))?;
            fields.mark_defaults(&self.initial_fields);
            rmp_serde::to_vec(&fields).ok()
        };
        // Without a comparison, only the exact encoding is known to keep values such as `Some(None)`.
        if M::VERIFY_SNAPSHOTS {
            let mut bytes = Vec::new();
            // Hash the decoded copy, since a later program must load what this one would load.
            let inspect = |copy: M| encode_fields(&copy).unwrap_or_default();
            match state.consume(|it| codec::append_within(&it, MAX_DEPTH, &mut bytes, inspect)) {
                Ok(fields) => (self.fields, self.rest) = (fields.into(), bytes.into()),
                Err(why) => self.error = Some(io::Error::other(why)),
            }
        } else {
            self.fields = state.with(encode_fields).unwrap_or_default().into();
            self.stream = Some(Pipe::new(Box::new(move |mut out| {
                state.consume(|state| {
                    fingerprint(&state, MAX_UNVERIFIED_DEPTH).map_err(io::Error::other)?;
                    Encoding::Exact.write(&state, &mut out).map_err(io::Error::other)
                })
            })));
        }
    }
}

impl<M: MemoryMachine> Chunks for Snapshot<M> {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(state) = self.state.take() {
            self.encode(state);
        }
        if let Some(version) = self.writer_version.take().filter(|_| self.error.is_none()) {
            return Some([&version.to_le_bytes()[..], &[VERSION_CHUNK]].concat());
        }
        if !self.fields.is_empty() {
            let bytes = self.fields.split_to(self.fields.len().min(CHUNK_BYTES));
            return Some([&bytes[..], &[FIELDS_CHUNK]].concat());
        }
        while let Some(stream) = self.stream.as_mut().filter(|_| self.rest.len() <= CHUNK_BYTES) {
            match stream.next() {
                Some(more) => self.rest = [&self.rest[..], &more].concat().into(),
                None => (self.error, self.stream) = (stream.take_read_error(), None),
            }
        }
        let bytes = self.rest.split_to(self.rest.len().min(CHUNK_BYTES));
        let mark = if self.rest.is_empty() { LAST_CHUNK } else { MORE_CHUNKS };
        (!bytes.is_empty() && self.error.is_none()).then(|| [&bytes[..], &[mark]].concat())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}
