//! A snapshot's file: its name, its format, and how it is read. Must never accept a file if any of
//! its bytes were changed, or if another cluster wrote it.
//!
//! ```text
//! head, little-endian:
//!    0 magic "RSNP" · 4 CRC32C of the head from byte 8 on, meta included
//!    8 version u32: 1 at the log's first level, else 2; 3 for a checkpoint
//!   12 length of the meta u32
//!   16 cluster u64 · then the meta, in MessagePack
//! chunks: length u32 · CRC32C u32 · the chunk, whose content only the applier knows
//! end: length 2^32 - 1 · CRC32C of the chunks' heads, in order · number of chunks u64
//! ```

use crc32c::{crc32c, crc32c_append};
use messages::wire::{decode, encode};
use messages::{ClusterId, Level, LogIndex, LogPosition, SnapshotMeta, Term};

use crate::storage::files::disk::FileSource;
use crate::storage::format::record::{get_u32, get_u64, put_u32};
use crate::storage::{Damage, Disk, OpenError, WalError};

const MAGIC: [u8; 4] = *b"RSNP";
/// Version of snapshots at the first level, which the first programs can read.
const VERSION_OF_FIRST_LEVEL: u32 = 1;
const VERSION: u32 = 2;
/// Version of checkpoints, which older programs must not take for the snapshot of an empty machine.
const CHECKPOINT: u32 = 3;
/// Size of the head before the meta, in bytes.
const FIXED_BYTES: usize = 24;
const CHUNK_HEAD: usize = 8;
const END: usize = 16;
const END_MARK: u32 = u32::MAX;
/// Maximum size of a valid meta, in bytes.
const MAX_META_BYTES: usize = 1 << 16;
/// Size of a read in bytes, unless a chunk is longer.
const READ_BYTES: usize = 256 << 10;

const CORRUPT_CHUNK: &str = "a chunk of the snapshot is corrupt";

const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".snap";

/// Returns the name of the snapshot that covers the log up to a position.
pub(crate) fn name(position: LogPosition) -> String {
    format!("{PREFIX}{:020}-{:020}{SUFFIX}", position.index.0, position.term.0)
}

/// Parses a file's name. Returns the snapshot's position, or `None` if the file is not a snapshot.
pub(crate) fn parse(name: &str) -> Option<LogPosition> {
    let (index, term) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
    let position =
        LogPosition { index: LogIndex(index.parse().ok()?), term: Term(term.parse().ok()?) };
    (self::name(position) == name).then_some(position)
}

/// Returns the positions of the installed snapshots, oldest first.
pub(crate) fn all(disk: &impl Disk) -> Result<Vec<LogPosition>, WalError> {
    let names = disk.list().map_err(|error| WalError::new(disk.describe(""), "list", error))?;
    let mut positions: Vec<LogPosition> = names.iter().filter_map(|name| parse(name)).collect();
    positions.sort_unstable_by_key(|position| (position.index, position.term));
    Ok(positions)
}

/// Encodes a snapshot: head, chunks, end.
#[derive(Debug, Default)]
pub(crate) struct Encoder {
    checksum: u32,
    chunks: u64,
    is_checkpoint: bool,
}

impl Encoder {
    pub(crate) fn of_checkpoint() -> Encoder {
        Encoder { is_checkpoint: true, ..Encoder::default() }
    }

    /// Returns the encoded head.
    pub(crate) fn head(&self, cluster: ClusterId, meta: &SnapshotMeta) -> Vec<u8> {
        let mut bytes = vec![0; FIXED_BYTES];
        encode(meta, &mut bytes);
        let length = u32::try_from(bytes.len() - FIXED_BYTES).expect("a meta is short");
        bytes[..4].copy_from_slice(&MAGIC);
        let version = match meta.level {
            _ if self.is_checkpoint => CHECKPOINT,
            Level::FIRST => VERSION_OF_FIRST_LEVEL,
            _ => VERSION,
        };
        put_u32(&mut bytes, 8, version);
        put_u32(&mut bytes, 12, length);
        bytes[16..24].copy_from_slice(&cluster.0.to_le_bytes());
        let checksum = crc32c(&bytes[8..]);
        put_u32(&mut bytes, 4, checksum);
        bytes
    }

    /// Appends a chunk with its head to `out`.
    pub(crate) fn chunk(&mut self, chunk: &[u8], out: &mut Vec<u8>) {
        let head = out.len();
        let length = u32::try_from(chunk.len()).expect("a chunk is below 4 GiB");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&crc32c(chunk).to_le_bytes());
        self.checksum = crc32c_append(self.checksum, &out[head..]);
        self.chunks += 1;
        out.extend_from_slice(chunk);
    }

    /// Appends the end to `out`.
    pub(crate) fn end(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&END_MARK.to_le_bytes());
        out.extend_from_slice(&self.checksum.to_le_bytes());
        out.extend_from_slice(&self.chunks.to_le_bytes());
    }
}

/// Splits a snapshot's first bytes after its head, if that is intact.
fn split_head(file: &[u8]) -> Option<(&[u8], &[u8])> {
    let (head, rest) =
        file.split_at_checked(FIXED_BYTES + get_u32(file.get(..FIXED_BYTES)?, 12) as usize)?;
    (head[..4] == MAGIC && crc32c(&head[8..]) == get_u32(head, 4)).then_some((head, rest))
}

/// Returns the length, the cluster and the meta of the head that these bytes begin with, if this
/// program would write just that head.
pub(crate) fn head_of(file: &[u8]) -> Option<(usize, ClusterId, SnapshotMeta)> {
    let (head, _) = split_head(file)?;
    let (cluster, meta) = (ClusterId(get_u64(head, 16)), decode(&head[FIXED_BYTES..]).ok()?);
    (Encoder::default().head(cluster, &meta) == head).then_some((head.len(), cluster, meta))
}

/// Returns the chunks of a snapshot file that is in memory, or `None` if the file is damaged.
pub(crate) fn chunks(file: &[u8]) -> Option<Vec<&[u8]>> {
    let (_, mut rest) = split_head(file)?;
    let (mut encoder, mut chunks) = (Encoder::default(), Vec::new());
    while get_u32(rest.get(..CHUNK_HEAD)?, 0) != END_MARK {
        let length = get_u32(rest, 0) as usize;
        let (chunk, after) = rest[CHUNK_HEAD..].split_at_checked(length)?;
        let mut again = Vec::new();
        encoder.chunk(chunk, &mut again);
        if again[..CHUNK_HEAD] != rest[..CHUNK_HEAD] {
            return None;
        }
        chunks.push(chunk);
        rest = after;
    }
    let mut end = Vec::new();
    encoder.end(&mut end);
    (rest == end).then_some(chunks)
}

/// A reader for a snapshot's file.
pub struct Reader<'a, D> {
    disk: &'a D,
    name: String,
    cluster: ClusterId,
    meta: SnapshotMeta,
    /// Offset of the next chunk.
    at: u64,
    encoder: Encoder,
    /// Bytes that were read ahead; those after `used` begin at offset `at`.
    ahead: Vec<u8>,
    used: usize,
}

impl<'a, D: FileSource> Reader<'a, D> {
    /// Opens a snapshot of this cluster.
    ///
    /// # Errors
    /// If the file cannot be read, belongs to another cluster, has an unknown version or level, or
    /// its head was changed.
    pub fn open(disk: &'a D, name: &str, cluster: ClusterId) -> Result<Reader<'a, D>, OpenError> {
        Reader::open_of(disk, name, Some(cluster))
    }

    /// Opens a snapshot of `cluster`, or of any cluster if that is `None`. Only a new cluster may
    /// begin with the snapshot of another.
    pub(crate) fn open_of(
        disk: &'a D,
        name: &str,
        cluster: Option<ClusterId>,
    ) -> Result<Reader<'a, D>, OpenError> {
        let file = disk.display_path(name);
        let damage = |what| Damage { file: file.clone(), offset: 0, what };
        let read = |length| {
            let bytes = disk.read_part(name, 0, length);
            bytes.map_err(|error| WalError::new(file.clone(), "read", error))
        };
        let fixed = read(FIXED_BYTES)?;
        if fixed.len() < FIXED_BYTES || fixed[..4] != MAGIC {
            return Err(damage("the snapshot's header is corrupt").into());
        }
        let length = get_u32(&fixed, 12) as usize;
        let head = read(FIXED_BYTES + length.min(MAX_META_BYTES))?;
        if head.len() < FIXED_BYTES + length || crc32c(&head[8..]) != get_u32(&head, 4) {
            return Err(damage("the snapshot's header is corrupt").into());
        }
        let version = get_u32(&head, 8);
        if !(VERSION_OF_FIRST_LEVEL..=CHECKPOINT).contains(&version) {
            return Err(OpenError::Unsupported { file, version, known: CHECKPOINT });
        }
        let found = ClusterId(get_u64(&head, 16));
        if cluster.is_some_and(|cluster| cluster != found) {
            return Err(damage("the snapshot belongs to another cluster").into());
        }
        let meta: SnapshotMeta = decode(&head[FIXED_BYTES..])
            .map_err(|_| damage("the snapshot's metadata is invalid"))?;
        if meta.level > Level::NEWEST {
            return Err(OpenError::Outdated { file, level: meta.level });
        }
        Ok(Reader {
            disk,
            name: name.to_owned(),
            cluster: found,
            meta,
            at: head.len() as u64,
            encoder: Encoder { is_checkpoint: version == CHECKPOINT, ..Encoder::default() },
            ahead: Vec::new(),
            used: 0,
        })
    }

    /// Returns the cluster that the snapshot was taken of.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns whether the file is a checkpoint, which names a database instead of holding the
    /// state.
    pub(crate) fn is_checkpoint(&self) -> bool {
        self.encoder.is_checkpoint
    }

    /// Returns what the snapshot covers.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Returns the size of the file in bytes. Only valid after the last chunk was read.
    pub fn size(&self) -> u64 {
        self.at + END as u64
    }

    /// Returns the next chunk, or `None` after the last one, once the whole file has proved intact.
    ///
    /// # Errors
    /// If the file cannot be read or was changed.
    pub fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, OpenError> {
        Ok(self.next_in_place()?.map(<[u8]>::to_vec))
    }

    fn next_in_place(&mut self) -> Result<Option<&[u8]>, OpenError> {
        let head: [u8; CHUNK_HEAD] = *self.peek(CHUNK_HEAD)?.first_chunk().expect("as asked");
        if get_u32(&head, 0) == END_MARK {
            return self.end().map(|()| None);
        }
        let length = get_u32(&head, 0) as usize;
        if crc32c(&self.peek(CHUNK_HEAD + length)?[CHUNK_HEAD..]) != get_u32(&head, 4) {
            return Err(self.damage(CORRUPT_CHUNK));
        }
        self.pass_head(&head);
        self.pass(length);
        Ok(Some(&self.ahead[self.used - length..self.used]))
    }

    /// Like [`next_chunk`](Self::next_chunk), for a state machine, which may take long for each.
    /// Fails if the node is stopping.
    pub(crate) fn next_to_restore(&mut self) -> Result<Option<&[u8]>, OpenError> {
        if self.disk.is_interrupted() {
            return Err(self.error(std::io::Error::other("the node is stopping")).into());
        }
        self.next_in_place()
    }

    /// Reads the rest of the file, and checks only its checksums. Needs little memory, however long
    /// a chunk is. `progress` gets the number of bytes that are read.
    ///
    /// # Errors
    /// If the file cannot be read or was changed.
    pub fn verify(&mut self, mut progress: impl FnMut(u64)) -> Result<(), OpenError> {
        loop {
            let head: [u8; CHUNK_HEAD] = *self.peek(CHUNK_HEAD)?.first_chunk().expect("as asked");
            if get_u32(&head, 0) == END_MARK {
                return self.end();
            }
            let (length, mut checksum) = (get_u32(&head, 0) as usize, 0);
            let corrupt = self.damage(CORRUPT_CHUNK);
            self.pass_head(&head);
            for part in (0..length).step_by(READ_BYTES).map(|done| READ_BYTES.min(length - done)) {
                checksum = crc32c_append(checksum, self.peek(part)?);
                self.pass(part);
                progress(self.at);
            }
            if checksum != get_u32(&head, 4) {
                return Err(corrupt);
            }
        }
    }

    /// Fails if a file of this size is truncated. Reads only a few bytes.
    pub(crate) fn probe(&self, size: u64) -> Result<(), OpenError> {
        let mark = self.disk.read_part(&self.name, size.saturating_sub(END as u64), 4);
        let is_end = mark.map_err(|error| self.error(error))? == END_MARK.to_le_bytes();
        if is_end { Ok(()) } else { Err(self.damage("the snapshot is truncated")) }
    }

    fn pass_head(&mut self, head: &[u8; CHUNK_HEAD]) {
        self.encoder.checksum = crc32c_append(self.encoder.checksum, head);
        self.encoder.chunks += 1;
        self.pass(CHUNK_HEAD);
    }

    fn pass(&mut self, length: usize) {
        self.used += length;
        self.at += length as u64;
    }

    fn end(&mut self) -> Result<(), OpenError> {
        let mut expected = Vec::new();
        self.encoder.end(&mut expected);
        let whole = self.peek(END)? == expected;
        let beyond = self.disk.read_part(&self.name, self.at + END as u64, 1);
        let beyond = beyond.map_err(|error| self.error(error))?;
        if whole && beyond.is_empty() {
            return Ok(());
        }
        Err(self.damage("the end of the snapshot is corrupt"))
    }

    /// Returns the next bytes without consuming them.
    fn peek(&mut self, length: usize) -> Result<&[u8], OpenError> {
        if self.ahead.len() - self.used < length {
            let more = self.disk.read_part(&self.name, self.at, length.max(READ_BYTES));
            self.ahead = more.map_err(|error| self.error(error))?;
            self.used = 0;
        }
        match self.ahead.get(self.used..self.used + length) {
            Some(bytes) => Ok(bytes),
            None => Err(Damage {
                file: self.disk.display_path(&self.name),
                offset: self.at,
                what: "the snapshot is truncated",
            }
            .into()),
        }
    }

    /// Returns the error for a chunk whose content its reader does not accept. Reads the rest of
    /// the file, to tell whether it is intact.
    pub(crate) fn unreadable(&mut self, wanted: &'static str) -> OpenError {
        self.unreadable_because(wanted, None)
    }

    /// Like [`unreadable`](Self::unreadable), with the state machine's own explanation.
    pub(crate) fn unreadable_because(
        &mut self,
        wanted: &'static str,
        why: Option<String>,
    ) -> OpenError {
        let damage = std::iter::from_fn(|| self.next_chunk().transpose()).find_map(Result::err);
        damage.unwrap_or_else(|| {
            WalError::unreadable_because(self.disk.display_path(&self.name), wanted, why).into()
        })
    }

    pub(crate) fn damage(&self, what: &'static str) -> OpenError {
        Damage { file: self.disk.display_path(&self.name), offset: self.at, what }.into()
    }

    fn error(&self, error: std::io::Error) -> WalError {
        WalError::new(self.disk.display_path(&self.name), "read", error)
    }
}

/// Reads a whole snapshot to verify it. Returns what the file says that it covers.
pub(crate) fn check<D: Disk>(
    disk: &D,
    name: &str,
    cluster: ClusterId,
) -> Result<SnapshotMeta, OpenError> {
    let mut reader = Reader::open(disk, name, cluster)?;
    while reader.next_in_place()?.is_some() {}
    Ok(reader.meta)
}
