//! Moves all files of a node into a subdirectory of its data directory, which then counts as empty.
//! Must never remove a file: a majority can be wrong. Must never leave half a log under the old
//! identity, which would look like a short, healthy one.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::storage::files::directory;
use crate::storage::files::disk::RETAINED;
use crate::storage::files::lock::Lock;
use crate::storage::{
    DISPUTED_DATA, OpenError, WRONG_DATA, WalError, application, is_identity, is_ours,
};

/// Name of the quarantine subdirectory until all files are in it.
const IN_PROGRESS_DIRECTORY: &str = "aside-under-way";

/// Returns whether a crash has interrupted [`quarantine`].
pub fn is_half_quarantined(data: &Path) -> bool {
    data.join(IN_PROGRESS_DIRECTORY).exists()
}

/// Quarantines the files, or resumes an interrupted quarantine. Returns the subdirectory that has
/// the files.
///
/// # Errors
/// If a process has the data directory open, or the disk fails.
pub fn quarantine(data: &Path) -> Result<PathBuf, OpenError> {
    let _lock = Lock::lock_exclusive(data)?;
    quarantine_locked(data)
}

/// Like [`quarantine`], for a caller that holds the lock.
pub fn quarantine_locked(data: &Path) -> Result<PathBuf, OpenError> {
    let failed =
        |error| WalError::new(data.display().to_string(), "quarantine the files of", error);
    let under_way = data.join(IN_PROGRESS_DIRECTORY);
    directory::create_all(&under_way)?;
    copy_application(data, &under_way).map_err(failed)?;
    // Without its identity, no version of the program takes the data directory for that of a node.
    move_files(data, &under_way, is_identity).map_err(failed)?;
    move_files(data, &under_way, |name| {
        is_ours(name) || [WRONG_DATA, DISPUTED_DATA, super::outcome_file::OUTCOMES].contains(&name)
    })
    .map_err(failed)?;
    move_files(data, &under_way, |name| name.ends_with(RETAINED)).map_err(failed)?;
    let mut names = (1..u32::MAX).map(|number| data.join(format!("aside-{number}")));
    let quarantined = names.find(|name| !name.exists()).expect("fewer folders than numbers");
    fs::rename(&under_way, &quarantined).and_then(|()| directory::sync(data)).map_err(failed)?;
    Ok(quarantined)
}

/// Copies the application's marker file. Both directories must name the application, or the old
/// files would be mistaken for the key-value store's.
fn copy_application(from: &Path, to: &Path) -> io::Result<()> {
    for file in fs::read_dir(from)? {
        let name = file?.file_name();
        if application::application_from_file_name(&name.to_string_lossy()).is_some() {
            directory::private_file().create(true).open(to.join(name))?;
        }
    }
    Ok(())
}

fn move_files(from: &Path, to: &Path, is_moved: impl Fn(&str) -> bool) -> io::Result<()> {
    for file in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        if is_moved(&file.file_name().to_string_lossy()) {
            fs::rename(file.path(), to.join(file.file_name()))?;
        }
    }
    directory::sync(to).and_then(|()| directory::sync(from))
}
