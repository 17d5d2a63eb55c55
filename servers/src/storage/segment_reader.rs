//! Reads a segment of a running node's log, batch by batch. Must never hold much more than one.

use std::io;

use messages::{Entry, LogPosition};

use crate::machine::disposal;
use crate::storage::format::record::{HEADER_BYTES, Header, decode_records};
use crate::storage::format::segment::{HEAD_BYTES, Head, SegmentId};
use crate::storage::{Damage, Disk, OpenError, WalError};

/// Number of bytes that are read at once, unless a batch is longer.
pub(super) const READ_BYTES: usize = 256 << 10;
/// Size of a batch, in bytes, above which free memory is returned to the system before it is read.
const LONG_BATCH: usize = 4 << 20;

/// Where a batch begins: its offset in the file, and the chain before it.
pub(super) type BatchStart = (u64, u64);

/// A reader of one segment. `P` is called before each read, and returns whether to continue.
pub(super) struct BatchReader<'a, D, P> {
    disk: &'a D,
    id: SegmentId,
    pause: P,
    pub head: Head,
    pub next: BatchStart,
    /// What was read last, with its offset.
    ahead: (u64, Vec<u8>),
}

impl<'a, D: Disk, P: FnMut() -> bool> BatchReader<'a, D, P> {
    pub fn open(disk: &'a D, id: SegmentId, pause: P) -> Result<BatchReader<'a, D, P>, OpenError> {
        let bytes =
            disk.read_at(&id.name(), 0, HEAD_BYTES).map_err(|error| read_error(disk, id, error))?;
        let head = Head::decode(&bytes, id)
            .map_err(|_| damage(disk, id, 0, "the segment's header is corrupt"))?;
        Ok(BatchReader {
            disk,
            id,
            pause,
            next: (HEAD_BYTES as u64, head.chain),
            head,
            ahead: (0, bytes),
        })
    }

    /// Fails if the file does not have its full length, or lacks the header of a batch at this
    /// offset. Reads only a few bytes.
    pub fn probe(&self, batch: Option<u64>) -> Result<(), OpenError> {
        let (disk, id) = (self.disk, self.id);
        let read = |at, length| {
            disk.read_at(&id.name(), at, length).map_err(|error| read_error(disk, id, error))
        };
        if read(self.head.length - 1, 2)?.len() != 1 {
            return Err(damage(disk, id, 0, "the file's length has changed"));
        }
        match batch {
            Some(at) if Header::decode(&read(at, HEADER_BYTES)?, id.salt).is_none() => {
                Err(damage(disk, id, at, "a batch is missing"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the offset of the next batch in the whole log.
    pub fn offset(&self) -> u64 {
        self.head.base + self.next.0
    }

    /// Returns the entries of the next batch. Fails, too, if there is none.
    pub fn read(&mut self) -> Result<Vec<Entry>, OpenError> {
        self.read_with_reset().map(|(_, entries)| entries)
    }

    /// Like [`read`](Self::read), with the position of a snapshot that has replaced the log before.
    pub fn read_with_reset(&mut self) -> Result<(Option<LogPosition>, Vec<Entry>), OpenError> {
        let (disk, id, (at, chain)) = (self.disk, self.id, self.next);
        let (header, chain) = Header::decode(self.peek(at, HEADER_BYTES)?, id.salt)
            .filter(|(header, _)| (header.offset, header.chain) == (self.offset(), chain))
            .ok_or_else(|| damage(disk, id, at, "a batch is missing"))?;
        let (records, length) = (at + HEADER_BYTES as u64, header.records.length);
        let (reset, entries, _) =
            decode_records(self.peek(records, length as usize)?, header.records)
                .map_err(|_| damage(disk, id, at, "a batch is corrupt"))?;
        self.next = (records + u64::from(length), chain);
        Ok((reset, entries))
    }

    /// Returns the bytes from `at` on: at least `length`, if the file has them.
    fn peek(&mut self, at: u64, length: usize) -> Result<&[u8], WalError> {
        if self.ahead.0 + (self.ahead.1.len() as u64) < at + length as u64 {
            self.ahead = (at, Vec::new());
            if length > LONG_BATCH {
                // Other threads have freed the entries of earlier batches, but the allocator keeps
                // their memory for this one. A few such batches would exceed a witness's memory.
                disposal::trim();
            }
            let read = match (self.pause)() {
                true => self.disk.read_at(&self.id.name(), at, length.max(READ_BYTES)),
                false => Err(io::ErrorKind::Interrupted.into()),
            };
            self.ahead = (at, read.map_err(|error| read_error(self.disk, self.id, error))?);
        }
        Ok(&self.ahead.1[(at - self.ahead.0) as usize..])
    }
}

fn read_error(disk: &impl Disk, id: SegmentId, error: io::Error) -> WalError {
    WalError::new(disk.describe(&id.name()), "read", error)
}

fn damage(disk: &impl Disk, id: SegmentId, offset: u64, what: &'static str) -> OpenError {
    Damage { file: disk.describe(&id.name()), offset, what }.into()
}
