//! The lock of a data directory. Must never let two processes write to one directory, even if
//! somebody deletes the lock file.
//!
//! A process locks both the directory itself, which cannot be deleted without its data, and a file
//! in it. Only the file excludes versions up to 0.4.0, and other hosts on a network file system.
//! If the file is deleted, such a process creates a new one, and the first process then
//! [stops writing](Lock::verify). In the opposite case, a process that finds no lock file looks for
//! one that still has the deleted file open.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::os;
use crate::storage::files::directory::{cannot_create, private_file};
use crate::storage::{OpenError, superblock};

/// Name of the file whose lock says that a process has the directory open.
pub const LOCK: &str = "lock";

/// The lock of a directory, until it is dropped.
#[derive(Debug)]
pub(in crate::storage) struct Lock {
    /// Path of the lock file.
    path: PathBuf,
    /// `None` if a reader has found no lock file.
    file: Option<Held>,
    /// `None` if the file system cannot lock directories.
    _directory: Option<Held>,
}

/// A locked file or directory.
#[derive(Debug)]
struct Held(File);

impl Drop for Held {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock until its exec (flock(2)).
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

impl Lock {
    /// Locks a directory for the only process that may write to it.
    pub fn lock_exclusive(directory: &Path) -> Result<Lock, OpenError> {
        let kind = FlockOperation::NonBlockingLockExclusive;
        // The directory comes first, so that a refused process does not create a new lock file.
        let mut lock = Lock::of_directory(directory, kind)?;
        let file = private_file().create(true).truncate(false).open(&lock.path);
        let file = file.map_err(|error| cannot_create(&lock.path, error))?;
        let held = lock_file(directory, file, kind)?.map_err(|error| {
            let why = format!("it cannot be locked: {error}");
            cannot_create(&lock.path, io::Error::new(error.kind(), why))
        })?;
        lock.file = Some(held);
        Ok(lock)
    }

    /// Keeps other processes from writing to a directory, without changing it. Also returns the
    /// reason, if any, why it is unknown whether another process has the directory open.
    pub fn lock_shared(directory: &Path) -> Result<(Lock, Option<io::Error>), OpenError> {
        // A shared lock: on NFS an exclusive one requires write access (flock(2)).
        let kind = FlockOperation::NonBlockingLockShared;
        let lock = Lock::of_directory(directory, kind)?;
        let held = match File::open(&lock.path) {
            Ok(file) => lock_file(directory, file, kind)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((lock, None)),
            Err(error) => Err(error),
        };
        Ok(match held {
            Ok(held) => (Lock { file: Some(held), ..lock }, None),
            Err(error) => (lock, Some(error)),
        })
    }

    /// Locks the directory itself, if the file system can.
    fn of_directory(directory: &Path, kind: FlockOperation) -> Result<Lock, OpenError> {
        let held = match File::open(directory).map(|file| (flock(&file, kind), file)) {
            Ok((Ok(()), file)) => Some(Held(file)),
            Ok((Err(Errno::WOULDBLOCK), _)) => return Err(in_use(directory)),
            Ok((Err(_), _)) | Err(_) => None,
        };
        let path = directory.join(LOCK);
        if !path.exists()
            && directory.join(superblock::FILE).exists()
            && directory.canonicalize().is_ok_and(|it| os::is_open_though_deleted(&it.join(LOCK)))
        {
            return Err(in_use(directory));
        }
        Ok(Lock { path, file: None, _directory: held })
    }

    /// Fails if another file has taken the place of the locked one, as also happens when the whole
    /// directory is replaced. Another process may then have written, even if it has ended since.
    pub fn verify(&self) -> io::Result<()> {
        let (Some(Held(file)), Ok(present)) = (&self.file, fs::metadata(&self.path)) else {
            return Ok(());
        };
        let is_same = |own: Metadata| (own.dev(), own.ino()) == (present.dev(), present.ino());
        if file.metadata().is_ok_and(is_same) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} was replaced, so another process may be using this directory",
            self.path.display()
        )))
    }
}

/// Locks the lock file. The inner error means that the file system does not support locks.
fn lock_file(
    directory: &Path,
    file: File,
    kind: FlockOperation,
) -> Result<io::Result<Held>, OpenError> {
    match flock(&file, kind) {
        // POSIX allows both errors for a lock that another process holds.
        Err(Errno::WOULDBLOCK | Errno::ACCESS) => Err(in_use(directory)),
        locked => Ok(locked.map(|()| Held(file)).map_err(io::Error::from)),
    }
}

fn in_use(directory: &Path) -> OpenError {
    OpenError::Locked { folder: directory.display().to_string() }
}
