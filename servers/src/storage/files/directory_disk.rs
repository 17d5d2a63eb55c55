//! [`Disk`] with real files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use rustix::buffer::spare_capacity;
use rustix::fs::statvfs;
use rustix::io::pread;

use crate::os::threads::Interrupt;
use crate::storage::files::direct_io::Output;
use crate::storage::files::disk::{
    Disk, InitialContent, Inodes, UNFINISHED, Volume, is_bad_sector, is_no_space,
};
use crate::storage::files::lock::Lock;
use crate::storage::files::preallocation::{self, FAST_CHUNK, Freeing, Preparation};
use crate::storage::files::{directory, in_place, machine};
use crate::storage::{OpenError, WalError, retention};

/// Space that is left to others on a file system that is nearly full, in bytes.
const MIN_FREE_BYTES: u64 = 64 << 10;
/// Maximum number of files that are kept open. The log writes to one, and to two while it begins a
/// segment.
const MAX_OPEN_FILES: usize = 4;

/// Real files in a directory that stays locked while this exists.
#[derive(Debug)]
pub struct DirectoryDisk {
    directory: PathBuf,
    handles: Vec<(String, Output)>,
    preparation: Option<Preparation>,
    /// Shared by all handles to the directory.
    freeing: Arc<Freeing>,
    /// Holds the lock. The system releases it when the process ends, however that happens.
    _lock: Option<Arc<Lock>>,
    /// The lock of this handle, or of the one that it was made from.
    shared_lock: Weak<Lock>,
    /// Reason why the directory could not be locked, if it should be locked.
    unlockable: Option<io::Error>,
    /// See [`Disk::interrupt`].
    pub(crate) interrupt: Interrupt,
}

impl DirectoryDisk {
    /// Creates the directory and its parents if they are missing, and opens it.
    pub fn create(directory: &Path) -> Result<DirectoryDisk, OpenError> {
        directory::create_all(directory)?;
        DirectoryDisk::open(directory)
    }

    /// Opens and locks an existing directory.
    pub fn open(directory: &Path) -> Result<DirectoryDisk, OpenError> {
        if !directory.is_dir() {
            return Err(OpenError::Empty { file: directory.display().to_string() });
        }
        let lock = Lock::lock_exclusive(directory)?;
        directory::restrict_permissions(directory);
        let disk = DirectoryDisk::unlocked(directory, Arc::default(), Some(lock));
        let failed =
            |doing| move |error| WalError::new(directory.display().to_string(), doing, error);
        disk.remove_unfinished().map_err(failed("remove unfinished files in"))?;
        in_place::renew(directory, UNFINISHED).map_err(failed("sync"))?;
        Ok(disk)
    }

    /// Opens a directory for reading; nothing in it is changed. Fails if a process has it open, as
    /// far as that can be told: see [`DirectoryDisk::why_unlockable`].
    pub fn open_read_only(directory: &Path) -> Result<DirectoryDisk, OpenError> {
        if !directory.is_dir() {
            return Err(OpenError::Empty { file: directory.display().to_string() });
        }
        let (lock, unlockable) = Lock::lock_shared(directory)?;
        let mut disk = DirectoryDisk::unlocked(directory, Arc::default(), Some(lock));
        disk.unlockable = unlockable;
        Ok(disk)
    }

    /// Returns a handle for reading a directory that this process has open.
    pub fn of_running_node(directory: &Path) -> DirectoryDisk {
        DirectoryDisk::unlocked(directory, Arc::default(), None)
    }

    /// Returns the reason why it is unknown whether another process has the directory open. What is
    /// read may then be incomplete.
    pub fn why_unlockable(&self) -> Option<&io::Error> {
        self.unlockable.as_ref()
    }

    fn unlocked(directory: &Path, freeing: Arc<Freeing>, lock: Option<Lock>) -> DirectoryDisk {
        let (directory, lock) = (directory.to_owned(), lock.map(Arc::new));
        DirectoryDisk {
            directory,
            handles: Vec::new(),
            preparation: None,
            freeing,
            shared_lock: lock.as_ref().map_or_else(Weak::new, Arc::downgrade),
            _lock: lock,
            unlockable: None,
            interrupt: Interrupt::default(),
        }
    }

    /// Fails if another process may have taken the directory over.
    fn verify_lock(&self) -> io::Result<()> {
        self.shared_lock.upgrade().map_or(Ok(()), |lock| lock.verify())
    }

    fn remove_unfinished(&self) -> io::Result<()> {
        for name in self.list()? {
            if name.ends_with(UNFINISHED) {
                fs::remove_file(self.directory.join(name))?;
            }
        }
        Ok(())
    }

    /// Returns the file, opened for writing. The file used last is at the end of the list.
    fn handle(&mut self, name: &str) -> io::Result<&mut Output> {
        match self.handles.iter().position(|(open, _)| open == name) {
            Some(place) => {
                let last = self.handles.len() - 1;
                self.handles.swap(place, last);
            }
            None => {
                let file = Output::open(&self.directory.join(name))?;
                if self.handles.len() == MAX_OPEN_FILES {
                    self.handles.remove(0);
                }
                self.handles.push((name.to_owned(), file));
            }
        }
        let last = self.handles.len() - 1;
        Ok(&mut self.handles[last].1)
    }

    fn forget_handle(&mut self, name: &str) {
        self.handles.retain(|(open, _)| open != name);
    }

    /// Waits until the next file is filled. Returns whether it exists.
    fn take_prepared(&mut self, length: u64) -> bool {
        let fits = |preparation: &mut Preparation| preparation.length == length;
        let Some(mut preparation) = self.preparation.take_if(fits) else { return false };
        let is_there = preparation.finish().is_ok();
        if !is_there {
            self.remove_unused(&prepared_name(length));
        }
        is_there
    }

    fn is_free(&self, length: u64) -> bool {
        statvfs(&self.directory).map_or(true, |system| {
            system.f_bavail.saturating_mul(system.f_frsize) >= length.saturating_add(MIN_FREE_BYTES)
        })
    }

    /// Frees some space if `error` says that the disk is full; a quota gives no earlier warning.
    /// Returns whether there was any space to free.
    fn reclaim_if_full(&self, error: &io::Error) -> bool {
        is_no_space(error) && self.reclaim()
    }

    /// Frees the spare and obsolete files, or else one retained file, oldest segment first.
    fn reclaim(&self) -> bool {
        self.freeing.release_spares()
            || self.freeing.finish()
            || self.freeing.remove_first(|| {
                let mut names = self.list().unwrap_or_default();
                names.retain(|name| retention::is_history(name));
                names.sort_unstable();
                names.iter().map(|name| self.directory.join(name)).collect()
            })
    }

    /// Retries an operation that fails for lack of space, as long as some can be freed.
    fn retry_while_reclaiming(
        &mut self,
        act: impl Fn(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            match act(self) {
                Err(error) if self.reclaim_if_full(&error) => {}
                Err(error) if is_no_space(&error) => return act(self), // others may have freed some
                done => return done,
            }
        }
    }

    /// Removes a file that could not be filled, since others need its space.
    fn remove_unused(&self, name: &str) {
        drop(fs::remove_file(self.directory.join(name))); // otherwise the next start removes it
    }
}

impl Disk for DirectoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for file in fs::read_dir(&self.directory)? {
            names.extend(file?.file_name().into_string()); // this crate's names are valid text
        }
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        read_twice(|| fs::read(self.directory.join(name)))
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        read_twice(|| read_part(&File::open(self.directory.join(name))?, offset, length))
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.directory.join(name))?.len())
    }

    fn volume(&self) -> Option<Volume> {
        let worthless = self.freeing.spare_bytes() + self.freeing.queued_bytes();
        let system = statvfs(&self.directory).ok().filter(|system| system.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(system.f_frsize).min(u64::MAX / 2);
        let inodes = Inodes { total: system.f_files, available: system.f_favail };
        Some(Volume {
            size: bytes(system.f_blocks),
            available: bytes(system.f_bavail) + worthless,
            inodes: (inodes.total > 0).then_some(inodes), // btrfs reports none
        })
    }

    fn another(&self) -> DirectoryDisk {
        let mut disk = DirectoryDisk::unlocked(&self.directory, Arc::clone(&self.freeing), None);
        disk.interrupt = self.interrupt.clone();
        disk.shared_lock = Weak::clone(&self.shared_lock);
        disk
    }

    fn interrupt(&self) -> Option<&Interrupt> {
        Some(&self.interrupt)
    }

    fn create(&mut self, name: &str, length: u64) -> io::Result<InitialContent> {
        self.verify_lock()?;
        let target = self.directory.join(name);
        if target.try_exists()? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let mut blank = InitialContent::Zeros;
        let source = if let Some(spared) = self.freeing.take_spare(length) {
            blank = InitialContent::Leftovers;
            spared
        } else if self.take_prepared(length) {
            self.directory.join(prepared_name(length))
        } else if self.has_room(length) {
            let unfinished = format!("{name}{UNFINISHED}");
            let source = self.directory.join(&unfinished);
            self.retry_while_reclaiming(|disk| {
                preallocation::fill(&source, length)
                    .inspect_err(|_| disk.remove_unused(&unfinished))
            })?;
            source
        } else {
            return Err(io::ErrorKind::StorageFull.into());
        };
        self.forget_handle(name);
        fs::rename(source, target)?;
        Ok(blank)
    }

    fn prepare(&mut self, length: u64) -> bool {
        // A batch that got a segment of its own size has skipped that length.
        if let Some(mut skipped) = self.preparation.take_if(|other| other.length != length) {
            skipped.stop();
            self.remove_unused(&prepared_name(skipped.length));
        }
        if self.freeing.reserve_spare(length) {
            return true;
        }
        if let Some(preparation) = &mut self.preparation {
            if preparation.is_filling() {
                return true;
            }
            match preparation.finish() {
                Ok(()) => return true,
                Err(error) => {
                    let name = prepared_name(preparation.length);
                    self.preparation = None;
                    self.remove_unused(&name);
                    // Any other error appears again when the file is needed.
                    return !is_no_space(&error) || self.reclaim();
                }
            }
        }
        if !self.has_room(length) {
            return false;
        }
        // Without a thread the file is filled when it is needed.
        let path = self.directory.join(prepared_name(length));
        self.preparation = Preparation::begin(path, length);
        true
    }

    fn has_room(&self, length: u64) -> bool {
        self.yield_spares(length);
        while !self.is_free(length) && self.reclaim() {}
        self.is_free(length)
    }

    fn limit_spares(&mut self, count: usize) {
        self.freeing.limit_spares(count);
    }

    fn yield_spares(&self, needed: u64) {
        let spare = self.freeing.spare_bytes();
        if spare > 0 && !self.is_free(needed.saturating_add(spare)) {
            self.freeing.release_spares();
        }
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.verify_lock()?;
        self.freeing.make_room(bytes.len() as u64);
        self.retry_while_reclaiming(|disk| disk.handle(name)?.write_at(offset, bytes))
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.handle(name)?.sync().inspect_err(|error| _ = self.reclaim_if_full(error))?;
        // A process that has started meanwhile may not have read this, so it must not be
        // acknowledged.
        self.verify_lock()
    }

    fn uncache(&mut self, name: &str, end: u64) {
        if let Ok(file) = self.handle(name) {
            file.uncache(end);
        }
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        directory::sync(&self.directory)
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.verify_lock()?;
        self.forget_handle(from);
        self.forget_handle(to);
        self.retry_while_reclaiming(|disk| {
            fs::rename(disk.directory.join(from), disk.directory.join(to))
        })
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.verify_lock()?;
        self.forget_handle(name);
        let path = self.directory.join(name);
        if machine::is_directory(name) {
            return fs::remove_dir_all(path);
        }
        let length = fs::metadata(&path)?.len();
        if length <= FAST_CHUNK {
            return fs::remove_file(path);
        }
        let gone = self.directory.join(format!("gone-{name}{UNFINISHED}"));
        fs::rename(path, &gone)?;
        self.sync_dir()?; // otherwise a crash could restore the name, but not the content
        // Keeps no file if space is short, or if the file system does not overwrite the file in
        // place.
        self.yield_spares(length);
        match self.is_free(length) && in_place::copy_on_write_file_system(&gone).is_none() {
            true => self.freeing.spare_or_free(gone, length),
            false => self.freeing.free(gone, length),
        }
    }

    fn close(&mut self, name: &str) {
        self.forget_handle(name);
    }

    fn size_of_database(&self, name: &str) -> u64 {
        machine::size(&self.path(name))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn describe(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}

impl Drop for DirectoryDisk {
    fn drop(&mut self) {
        if let Some(mut preparation) = self.preparation.take() {
            preparation.stop();
            self.remove_unused(&prepared_name(preparation.length)); // useless for the next start
        }
    }
}

/// Retries a read once after a bad sector, so that a transient error quarantines no files.
fn read_twice(read: impl Fn() -> io::Result<Vec<u8>>) -> io::Result<Vec<u8>> {
    read().or_else(|error| if is_bad_sector(&error) { read() } else { Err(error) })
}

/// Reads up to `length` bytes of a file from `offset` on. Returns fewer only at its end.
pub(in crate::storage) fn read_part(
    file: &File,
    offset: u64,
    length: usize,
) -> io::Result<Vec<u8>> {
    let rest = file.metadata()?.len().saturating_sub(offset);
    let length = length.min(usize::try_from(rest).unwrap_or(usize::MAX));
    let mut bytes = Vec::with_capacity(length);
    while bytes.len() < length {
        let at = offset + bytes.len() as u64;
        if pread(file, spare_capacity(&mut bytes), at)? == 0 {
            break;
        }
    }
    bytes.truncate(length); // the capacity may be larger
    Ok(bytes)
}

fn prepared_name(length: u64) -> String {
    format!("next-{length}{UNFINISHED}")
}
