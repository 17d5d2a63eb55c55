//! Cleans up after a `raft init` that was interrupted, by a kill or a loss of power. `raft init`
//! first writes a note of what it is about to create, and removes that note last. The cleanup must
//! not remove anything that a node has used.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use servers::storage::{self, DirectoryDisk, Superblock};

use super::cannot_create;

/// File name of the note. It has a line for each file or directory, all of them next to the note.
const NOTE: &str = "raft-init.unfinished";

/// Locks the directory, since two calls at the same time would take each other's work for
/// unfinished. The lock is released when the file is dropped or the process ends.
pub fn lock(directory: &Path) -> Result<Option<File>, Failure> {
    match File::open(directory).map(|file| (file.try_lock(), file)) {
        Ok((Ok(()), file)) => Ok(Some(file)),
        Ok((Err(TryLockError::WouldBlock), _)) => {
            let directory = directory.display();
            let text = format!(
                "another raft init is running in {directory}, or a node is using that directory"
            );
            Err(Failure::new(exit::CANNOT_CREATE, text))
        }
        // Some network file systems cannot lock directories.
        Ok((Err(TryLockError::Error(_)), _)) | Err(_) => Ok(None),
    }
}

/// Writes a note of what is about to be created. Returns its path, to be removed when all is there.
pub fn note(
    directory: &Path,
    paths: &[&Path],
    made: &mut Vec<PathBuf>,
) -> Result<PathBuf, Failure> {
    let note = directory.join(NOTE);
    let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
    let text: String = names.map(|name| format!("{name}\n")).collect();
    let written =
        OpenOptions::new().write(true).create_new(true).open(&note).and_then(|mut file| {
            made.push(note.clone());
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            storage::sync_directory(directory)
        });
    written.map_err(|error| cannot_create(&note, &error))?;
    Ok(note)
}

/// Removes what an interrupted `raft init` has created in this directory, if there was one.
pub fn clear(directory: &Path) -> Result<(), Failure> {
    let note = directory.join(NOTE);
    let names = match fs::read_to_string(&note) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(cannot_create(&note, &error)),
    };
    let names = names.lines().filter(|name| Path::new(name).file_name() == Some(name.as_ref()));
    let paths: Vec<PathBuf> = names.map(|name| directory.join(name)).collect();
    // If a node was started, `raft init` was interrupted at the very end, and nothing is
    // unfinished.
    if !paths.iter().any(|path| was_started(path)) {
        for path in &paths {
            let removed =
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            match removed {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(cannot_remove(path, &error));
                }
                _ => {}
            }
        }
    }
    fs::remove_file(&note).map_err(|error| cannot_remove(&note, &error))
}

/// Returns whether a node has ever run with this data directory, or is running now.
fn was_started(path: &Path) -> bool {
    if !path.is_dir() {
        return false;
    }
    match DirectoryDisk::open_read_only(path) {
        Ok(disk) => Superblock::read(&disk).is_ok_and(|superblock| superblock.incarnation.0 > 0),
        Err(_) => true, // a process has it open
    }
}

fn cannot_remove(path: &Path, error: &io::Error) -> Failure {
    let path = path.display();
    let text = format!("{path}, left by an interrupted raft init, cannot be removed: {error}");
    Failure::new(exit::CANNOT_CREATE, text)
}
