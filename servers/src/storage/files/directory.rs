//! The data directory itself: creating it, locking it, and making its file names durable. Must
//! never let two processes write to one directory.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::storage::files::disk::is_refusal;
use crate::storage::{OpenError, is_ours, retention};

/// Name of the file whose lock says that a process has the directory open.
pub const LOCK: &str = "lock";

/// Returns options that write, and create a file that only its owner can read.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Creates a directory that only its owner can enter.
pub fn private_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(directory)
}

/// Closes the files to other users that an earlier version, or a copy, has left open. Not every
/// file system can do that, and a node runs there all the same.
pub(in crate::storage) fn close_files(directory: &Path) {
    let files = directory.read_dir().into_iter().flatten().flatten();
    let has_data = |name: &str| is_ours(name) || retention::is_history(name);
    for file in files.filter(|file| has_data(&file.file_name().to_string_lossy())) {
        let mode = fs::metadata(file.path()).map_or(0, |found| found.permissions().mode());
        if mode & 0o077 != 0 {
            let _ = fs::set_permissions(file.path(), Permissions::from_mode(mode & 0o700));
        }
    }
}

/// Creates a directory and its missing parents, and makes their names durable.
pub fn make(directory: &Path) -> Result<(), OpenError> {
    make_durable(directory).map_err(|error| cannot_create(directory, error))
}

fn make_durable(directory: &Path) -> io::Result<()> {
    let is_named = |directory: &&Path| **directory != *"";
    let missing =
        directory.ancestors().filter(is_named).take_while(|directory| !directory.exists()).count();
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    private_directory(directory)
        .or_else(|error| if directory.is_dir() { Ok(()) } else { Err(error) })?;
    // Always syncs the directory's own name: a process that created it may have died before it did
    // so.
    for made in directory.ancestors().filter(is_named).take(missing.max(1)) {
        match made.parent().filter(is_named).map(sync) {
            // A user may create files in a directory without being allowed to read it.
            Some(Err(error)) if error.kind() != io::ErrorKind::PermissionDenied => {
                return Err(error);
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Makes the names in a directory durable. Some systems refuse to sync a directory, because the
/// file system needs no sync for that; such an answer counts as success, as in PostgreSQL
/// (`fsync_fname`).
pub fn sync(directory: &Path) -> io::Result<()> {
    let is_refused = |error: &io::Error| {
        is_refusal(error)
            || matches!(Errno::from_io_error(error), Some(Errno::BADF | Errno::NOTSUP))
    };
    match File::open(directory)?.sync_all() {
        Err(error) if is_refused(&error) => Ok(()),
        synced => synced,
    }
}

/// The lock of a directory, until it is dropped.
#[derive(Debug)]
pub(in crate::storage) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock until its exec (flock(2)).
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Locks a directory for the only process that may write to it.
pub(in crate::storage) fn lock(directory: &Path) -> Result<Lock, OpenError> {
    let path = directory.join(LOCK);
    let file = private_file().create(true).truncate(false).open(&path);
    let file = file.map_err(|error| cannot_create(&path, error))?;
    match try_lock(directory, &file, FlockOperation::NonBlockingLockExclusive)? {
        Ok(()) => Ok(Lock(file)),
        Err(error) => {
            let why = format!("it cannot be locked: {error}");
            Err(cannot_create(&path, io::Error::new(error.kind(), why)))
        }
    }
}

/// Keeps other processes from writing to a directory. Returns no lock if
/// the directory was never opened. The inner error is the reason why it is unknown whether another
/// process has the directory open.
pub(in crate::storage) fn lock_to_read(
    directory: &Path,
) -> Result<io::Result<Option<Lock>>, OpenError> {
    let file = match File::open(directory.join(LOCK)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Ok(None)),
        Err(error) => return Ok(Err(error)),
    };
    // A shared lock: on NFS an exclusive one requires write access (flock(2)).
    let locked = try_lock(directory, &file, FlockOperation::NonBlockingLockShared)?;
    Ok(locked.map(|()| Some(Lock(file))))
}

fn try_lock(
    directory: &Path,
    file: &File,
    kind: FlockOperation,
) -> Result<io::Result<()>, OpenError> {
    match flock(file, kind) {
        // POSIX allows both errors for a lock that another process holds.
        Err(Errno::WOULDBLOCK | Errno::ACCESS) => {
            Err(OpenError::Locked { folder: directory.display().to_string() })
        }
        locked => Ok(locked.map_err(io::Error::from)),
    }
}

fn cannot_create(path: &Path, error: io::Error) -> OpenError {
    OpenError::CannotCreate { file: path.display().to_string(), error: Arc::new(error) }
}
