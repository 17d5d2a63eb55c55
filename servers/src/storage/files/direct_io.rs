//! A file that is written without the page cache where the system can do that. The log is not read
//! again, so cached pages would cost a copy and memory for nothing. Must never change a byte that
//! its caller did not write, nor hold one back: when a write returns, it has reached the device or
//! failed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::io::{pwritev, retry_on_intr};

use crate::os;
use crate::storage::files::disk::is_refusal;

/// Alignment of unbuffered writes in memory and in the file, in bytes.
const BLOCK: usize = 4096;
/// Maximum number of bytes that are copied into the aligned buffer and written at once.
const CHUNK: usize = 4 << 20;
/// Aligned runs of at least this many bytes are written from the caller's memory, without a copy.
const MIN_ZERO_COPY_BYTES: usize = 32 << 10;

/// An existing file, opened for writing.
#[derive(Debug)]
pub(in crate::storage) struct Output {
    path: PathBuf,
    file: File,
    direct: Option<Direct>,
}

/// State for unbuffered writes to a file of whole blocks.
#[derive(Debug)]
struct Direct {
    length: u64,
    /// The block that was written last, with its offset: a log continues in it.
    last: Option<(u64, Box<[u8; BLOCK]>)>,
    /// Buffer in which aligned blocks are assembled.
    room: Vec<u8>,
}

impl Output {
    /// Creates an empty file that will grow to `length` bytes and is written from its beginning.
    pub fn create(path: &Path, length: u64) -> io::Result<Output> {
        let file = super::directory::private_file().create(true).truncate(true).open(path)?;
        if length > 0 {
            os::disable_copy_on_write(&file); // other files are written only once
        }
        Output::with_length(path, length)
    }

    /// Opens a file for writing: unbuffered if the system can do that and the file consists of
    /// whole blocks.
    pub fn open(path: &Path) -> io::Result<Output> {
        Output::with_length(path, fs::metadata(path)?.len())
    }

    fn with_length(path: &Path, length: u64) -> io::Result<Output> {
        let mut options = OpenOptions::new();
        options.write(true);
        let is_blocks = length > 0 && length.is_multiple_of(BLOCK as u64);
        if is_blocks
            && let Some(flag) = os::direct_flag()
            && let Ok(file) = options.clone().custom_flags(flag).open(path)
        {
            let direct = Direct { length, last: None, room: Vec::new() };
            return Ok(Output { path: path.to_owned(), file, direct: Some(direct) });
        }
        Ok(Output { path: path.to_owned(), file: options.open(path)?, direct: None })
    }

    /// Overwrites part of the file. Extends it if the range goes beyond its end.
    pub fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Some(direct) = &mut self.direct {
            match direct.write_at(&self.path, &self.file, offset, bytes) {
                // The file system does not support this after all, or not with such blocks, or the
                // file has to grow. All bytes are written again, since some may have been written.
                Err(error) if is_refusal(&error) => {}
                done => return done,
            }
            self.file = OpenOptions::new().write(true).open(&self.path)?;
            self.direct = None;
        }
        self.file.write_all_at(bytes, offset)
    }

    /// Extends the file by space that reads as zeros, without writing them. Returns false if the
    /// file system cannot do that.
    pub fn reserve(&self, offset: u64, length: u64) -> io::Result<bool> {
        match os::allocate(&self.file, offset, length) {
            Err(error) if is_refusal(&error) || error.kind() == io::ErrorKind::Interrupted => {
                Ok(false)
            }
            reserved => reserved.map(|()| true),
        }
    }

    /// Makes all writes durable (`fdatasync`).
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Drops the synced pages before `end` from the page cache, if the system will.
    pub fn uncache(&self, end: u64) {
        // A page that is dropped before it is full would be read again for the next write.
        if let Some(length) = NonZeroU64::new(end - end % BLOCK as u64) {
            os::uncache(&self.file, 0, length);
        }
    }
}

impl Direct {
    fn write_at(
        &mut self,
        path: &Path,
        file: &File,
        mut offset: u64,
        mut bytes: &[u8],
    ) -> io::Result<()> {
        while !bytes.is_empty() {
            let length = bytes.len().min(CHUNK - (offset % BLOCK as u64) as usize);
            self.write_chunk(path, file, offset, &bytes[..length])?;
            (offset, bytes) = (offset + length as u64, &bytes[length..]);
        }
        Ok(())
    }

    fn write_chunk(
        &mut self,
        path: &Path,
        file: &File,
        offset: u64,
        bytes: &[u8],
    ) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        if end > self.length {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let first = offset - offset % BLOCK as u64;
        let past = end.next_multiple_of(BLOCK as u64);
        let (before, uncopied, after) = split(offset, bytes);
        let size = (past - first) as usize - uncopied.len();
        let mut room = std::mem::take(&mut self.room);
        room.resize(room.len().max(size + BLOCK), 0);
        let aligned = room.as_ptr().align_offset(BLOCK);
        let blocks = &mut room[aligned..][..size];
        if first < offset {
            self.read_block(path, first, &mut blocks[..BLOCK])?;
        }
        if end < past && (first == offset || size > BLOCK) {
            self.read_block(path, past - BLOCK as u64, &mut blocks[size - BLOCK..])?;
        }
        let (head, tail) = blocks.split_at_mut((offset - first) as usize + before.len());
        head[(offset - first) as usize..].copy_from_slice(before);
        tail[..after.len()].copy_from_slice(after);
        let last = self.last.take(); // unknown until the write has succeeded
        let ending = if uncopied.is_empty() {
            file.write_all_at(blocks, first)?;
            blocks
        } else {
            write_all(file, first, [head, uncopied, tail])?;
            if tail.is_empty() { uncopied } else { tail }
        };
        if let Some(written) = ending.last_chunk::<BLOCK>() {
            let mut last = last.map_or_else(|| Box::new([0; BLOCK]), |(_, last)| last);
            last.copy_from_slice(written);
            self.last = Some((past - BLOCK as u64, last));
        }
        self.room = room;
        Ok(())
    }

    /// Reads the block at `offset`.
    fn read_block(&self, path: &Path, offset: u64, block: &mut [u8]) -> io::Result<()> {
        match &self.last {
            Some((at, last)) if *at == offset => {
                block.copy_from_slice(&last[..]);
                Ok(())
            }
            Some(_) | None => File::open(path)?.read_exact_at(block, offset),
        }
    }
}

/// Splits the bytes for `offset` in three. The middle is whole blocks that are aligned in memory,
/// too; if there are not enough of them, all bytes are in the first part.
fn split(offset: u64, bytes: &[u8]) -> (&[u8], &[u8], &[u8]) {
    let before = (offset.next_multiple_of(BLOCK as u64) - offset) as usize;
    match bytes.split_at_checked(before) {
        Some((before, rest))
            if rest.len() >= MIN_ZERO_COPY_BYTES && rest.as_ptr().addr().is_multiple_of(BLOCK) =>
        {
            let (blocks, after) = rest.split_at(rest.len() - rest.len() % BLOCK);
            (before, blocks, after)
        }
        Some(_) | None => (bytes, &[], &[]),
    }
}

/// Writes parts one after the other, with one round trip to the device.
fn write_all(file: &File, mut offset: u64, parts: [&[u8]; 3]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> =
        parts.into_iter().filter(|part| !part.is_empty()).map(IoSlice::new).collect();
    let mut left = &mut slices[..];
    while !left.is_empty() {
        match retry_on_intr(|| pwritev(file, left, offset))? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => {
                IoSlice::advance_slices(&mut left, written);
                offset += written as u64;
            }
        }
    }
    Ok(())
}
