//! Moves quarantined files back into their data directory. Must never remove a node's file, nor
//! leave half a log under an identity.

use std::path::Path;
use std::{fs, io};

use crate::storage::files::directory;
use crate::storage::files::lock::Lock;
use crate::storage::{OpenError, WalError, is_identity, is_ours, quarantine_locked};

/// Name of the quarantine subdirectory while its files move out of it.
const IN_PROGRESS_DIRECTORY: &str = "aside-returning";

/// Quarantines the present files, and puts those of an earlier quarantine in their place. After a
/// crash, [`finish_unquarantine`] must be called first.
///
/// # Errors
/// If a process has the data directory open, or the disk fails.
pub fn unquarantine(data: &Path, quarantined: &Path) -> Result<(), OpenError> {
    let _lock = Lock::lock_exclusive(data)?;
    let mut files = data.read_dir().map_err(|error| failed(data, error))?.flatten();
    if files.any(|file| is_ours(&file.file_name().to_string_lossy())) {
        quarantine_locked(data)?;
    }
    let renamed = fs::rename(quarantined, data.join(IN_PROGRESS_DIRECTORY));
    let moved = renamed.and_then(|()| directory::sync(data)).and_then(|()| move_back(data));
    moved.map_err(|error| failed(data, error))
}

/// Completes an interrupted [`unquarantine`], and returns whether there was one.
///
/// # Errors
/// If a process has the data directory open, or the disk fails.
pub fn finish_unquarantine(data: &Path) -> Result<bool, OpenError> {
    let _lock = Lock::lock_exclusive(data)?;
    let is_under_way = data.join(IN_PROGRESS_DIRECTORY).exists();
    if is_under_way {
        move_back(data).map_err(|error| failed(data, error))?;
    }
    Ok(is_under_way)
}

fn move_back(data: &Path) -> io::Result<()> {
    let from = data.join(IN_PROGRESS_DIRECTORY);
    let names =
        from.read_dir()?.map(|file| Ok(file?.file_name())).collect::<io::Result<Vec<_>>>()?;
    let (identity, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| is_identity(&name.to_string_lossy()));
    for names in [others, identity] {
        names.iter().try_for_each(|name| fs::rename(from.join(name), data.join(name)))?;
        directory::sync(data)?;
        directory::sync(&from)?;
    }
    fs::remove_dir(&from).and_then(|()| directory::sync(data))
}

fn failed(data: &Path, error: io::Error) -> OpenError {
    WalError::new(data.display().to_string(), "restore the quarantined files of", error).into()
}
