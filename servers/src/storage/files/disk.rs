//! The files of one data directory, as the log needs them. `directory_disk` implements this with
//! real files, and the simulator with its own.

use std::io;
use std::path::PathBuf;

use rustix::io::Errno;

use crate::os::threads::Interrupt;

/// The initial content of a newly created file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialContent {
    /// The file is filled with zeros.
    Zeros,
    /// The file has the content of a removed one.
    Leftovers,
}

/// The file system that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The total size, in bytes.
    pub size: u64,
    /// The bytes that are free, or that the node frees when it needs them.
    pub available: u64,
    /// The inode counts, unless the file system has no such limit.
    pub inodes: Option<Inodes>,
}

/// The number of files that a file system can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inodes {
    /// The total number of inodes.
    pub total: u64,
    /// The number of free inodes.
    pub available: u64,
}

/// A flat directory of files, whose names have no slashes. Only `sync` and `sync_dir` make anything
/// durable: a crash may keep, lose or tear each sector that was written since, and may undo the
/// creations, renames and removals since the last `sync_dir`.
pub trait Disk: Send {
    /// Returns the names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Reads a whole file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads up to `length` bytes of a file from `offset` on. Returns fewer only at its end.
    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let bytes = self.read(name)?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let end = start.saturating_add(length).min(bytes.len());
        Ok(bytes[start..end].to_vec())
    }

    /// Returns the size of a file in bytes.
    fn size(&self, name: &str) -> io::Result<u64> {
        Ok(self.read(name)?.len() as u64)
    }

    /// Describes the file system, if it tells its size.
    fn volume(&self) -> Option<Volume> {
        None
    }

    /// Returns the flag that aborts a state machine's restore from this disk.
    fn interrupt(&self) -> Option<&Interrupt> {
        None
    }

    /// Returns another handle to the same directory. Two handles must not write to the same file.
    fn another(&self) -> Self
    where
        Self: Sized;

    /// Creates a file of `length` bytes. Its content is durable before it gets its name, and the
    /// name after `sync_dir`; so a file that is shorter than at its creation is damaged. Fails if
    /// the file exists. If the disk is full, nothing has changed and the call may be repeated.
    fn create(&mut self, name: &str, length: u64) -> io::Result<InitialContent>;

    /// Prepares the creation of a file of this length. Returns whether there seems to be space for
    /// it. Should be called again from time to time.
    fn prepare(&mut self, length: u64) -> bool;

    /// Returns whether the file system has this much free space, after freeing spare and retained
    /// files if necessary. Returns true if the free space is unknown, so that writing is tried.
    fn has_room(&self, _length: u64) -> bool {
        true
    }

    /// Sets how many removed segments may be kept as spare files, for `create` to reuse.
    fn limit_spares(&mut self, _count: usize) {}

    /// Frees the spare files if they take more space than is free besides `needed` bytes.
    fn yield_spares(&self, _needed: u64) {}

    /// Overwrites part of an existing file. Extends it if the range goes beyond its end.
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes the file's content durable (`fdatasync`). After an error the content is unknown, so
    /// this must never be called again for the same data.
    fn sync(&mut self, name: &str) -> io::Result<()>;

    /// Hints that a file is synced up to `end`, and will not be read soon, so it need not stay in
    /// the page cache.
    fn uncache(&mut self, _name: &str, _end: u64) {}

    /// Makes creations, renames and removals durable.
    fn sync_dir(&mut self) -> io::Result<()>;

    /// Renames a file, and replaces one that has the new name.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file, or the directory of a database.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Closes a file that this handle will not use again. Removing a file that no handle has open
    /// frees its space at once, which takes time.
    fn close(&mut self, _name: &str) {}

    /// Returns the size of the files in a database's directory in bytes, as far as it can be told.
    fn size_of_database(&self, _name: &str) -> u64 {
        0
    }

    /// Returns the path of a database's directory.
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    /// Returns the name of the file as it is shown in messages.
    fn describe(&self, name: &str) -> String {
        name.to_owned()
    }
}

/// Files that can only be read, such as a backup outside of any data directory.
pub trait FileSource {
    /// Reads up to `length` bytes of a file from `offset` on. Returns fewer only at its end.
    fn read_part(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Returns the path of the file `name` as it is shown in error messages.
    fn display_path(&self, name: &str) -> String;

    /// Returns whether the node that reads this is stopping.
    fn is_interrupted(&self) -> bool {
        false
    }
}

impl<D: Disk> FileSource for D {
    fn read_part(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.read_at(name, offset, length)
    }

    fn display_path(&self, name: &str) -> String {
        self.describe(name)
    }

    fn is_interrupted(&self) -> bool {
        self.interrupt().is_some_and(Interrupt::is_raised)
    }
}

/// Suffix of the names of files that are being filled, taken, received or removed. Such files are
/// useless after a crash.
pub(in crate::storage) const UNFINISHED: &str = ".unfinished";

/// Suffix of the names of files that only point-in-time recovery needs.
pub(in crate::storage) const RETAINED: &str = ".retained";

/// Returns whether an error says that the disk is full, or that the user's quota is used up.
pub(in crate::storage) fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Returns whether the error of a read says that the stored bytes are lost: the device cannot read
/// them, or the file system's checksum does not match.
pub(in crate::storage) fn is_bad_sector(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

/// Returns whether an error says that the file does not support the call, and not that the disk has
/// failed.
pub(in crate::storage) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}
