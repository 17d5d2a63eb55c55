//! The data directory itself: creating it, and making its file names durable.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;

use crate::storage::files::disk::is_refusal;
use crate::storage::{OpenError, is_ours, retention};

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

/// Removes other users' access to data files that an earlier version, or a copy, has left
/// accessible. Not every file system can do that, and a node runs there all the same.
pub(in crate::storage) fn restrict_permissions(directory: &Path) {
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
pub fn create_all(directory: &Path) -> Result<(), OpenError> {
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

pub(super) fn cannot_create(path: &Path, error: io::Error) -> OpenError {
    OpenError::CannotCreate { file: path.display().to_string(), error: Arc::new(error) }
}
