//! Cleans up after a `raft init` that was interrupted, by a kill or a loss of power. `raft init`
//! first writes a note of what it is about to create, and removes that note last. The cleanup must
//! not remove anything that a node has used.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use console::exit::{self, Failure};
use servers::storage::{self, FolderDisk, Superblock};

use super::cannot_create;

/// File name of the note. It has a line for each file or folder, all of them next to the note.
const NOTE: &str = "raft-init.unfinished";

/// Locks the folder, since two calls at the same time would take each other's work for unfinished.
/// The lock is released when the file is dropped or the process ends.
pub fn lock(folder: &Path) -> Result<Option<File>, Failure> {
    match File::open(folder).map(|file| (file.try_lock(), file)) {
        Ok((Ok(()), file)) => Ok(Some(file)),
        Ok((Err(TryLockError::WouldBlock), _)) => {
            let folder = folder.display();
            let text = format!("another raft init is running in {folder}; wait until it ends");
            Err(Failure::new(exit::CANNOT_CREATE, text))
        }
        // Some network file systems cannot lock folders.
        Ok((Err(TryLockError::Error(_)), _)) | Err(_) => Ok(None),
    }
}

/// Writes a note of what is about to be created. Returns its path, to be removed when all is there.
pub fn note(folder: &Path, paths: &[&Path], made: &mut Vec<PathBuf>) -> Result<PathBuf, Failure> {
    let note = folder.join(NOTE);
    let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
    let text: String = names.map(|name| format!("{name}\n")).collect();
    let written =
        OpenOptions::new().write(true).create_new(true).open(&note).and_then(|mut file| {
            made.push(note.clone());
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            storage::sync_folder(folder)
        });
    written.map_err(|error| cannot_create(&note, &error))?;
    Ok(note)
}

/// Removes what an interrupted `raft init` has created in this folder, if there was one.
pub fn clear(folder: &Path) -> Result<(), Failure> {
    let note = folder.join(NOTE);
    let names = match fs::read_to_string(&note) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(cannot_create(&note, &error)),
    };
    let names = names.lines().filter(|name| Path::new(name).file_name() == Some(name.as_ref()));
    let paths: Vec<PathBuf> = names.map(|name| folder.join(name)).collect();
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

/// Returns whether a node has ever run with this data folder, or is running now.
fn was_started(path: &Path) -> bool {
    if !path.is_dir() {
        return false;
    }
    match FolderDisk::open_read_only(path) {
        Ok(disk) => Superblock::read(&disk).is_ok_and(|superblock| superblock.boot.0 > 0),
        Err(_) => true, // a process has it open
    }
}

fn cannot_remove(path: &Path, error: &io::Error) -> Failure {
    let path = path.display();
    let text = format!("{path}, left by an interrupted raft init, cannot be removed: {error}");
    Failure::new(exit::CANNOT_CREATE, text)
}
