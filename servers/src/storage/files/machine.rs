//! The directories in which a state machine on disk keeps its databases.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rand::Rng;

use crate::storage::files::directory;

/// Name of the empty file which says that the node has had a database.
pub(crate) const MARKER: &str = "on-disk";
/// Name of the first database's directory.
pub(crate) const FIRST_DIRECTORY: &str = "machine-0";

pub(crate) fn name(number: u64) -> String {
    format!("machine-{number}")
}

pub(crate) fn number(directory: &str) -> Option<u64> {
    directory.rsplit('-').next()?.parse().ok().filter(|number| name(*number) == directory)
}

pub(crate) fn is_directory(name: &str) -> bool {
    number(name).is_some()
}

pub(crate) fn is_ours(name: &str) -> bool {
    name == MARKER || is_directory(name)
}

/// Returns whether a directory is missing or empty.
pub(crate) fn is_empty(directory: &Path) -> io::Result<bool> {
    Ok(!directory.try_exists()? || fs::read_dir(directory)?.next().is_none())
}

/// Returns the size of a directory's files, without those that are removed meanwhile.
pub(crate) fn size(directory: &Path) -> u64 {
    let of_entry = |entry: fs::DirEntry| {
        entry.metadata().map_or(0, |it| if it.is_dir() { size(&entry.path()) } else { it.len() })
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(of_entry).sum()
}

/// Makes everything in a directory durable.
pub(crate) fn sync_tree(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        match entry?.path() {
            path if path.is_dir() => sync_tree(&path)?,
            path => File::open(path)?.sync_all()?,
        }
    }
    directory::sync(directory)
}

/// Copies a directory, if it exists. The copies can be written even if the originals cannot.
pub(crate) fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !from.try_exists()? {
        return Ok(());
    }
    directory::private_directory(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy_tree(&from, &to)?;
        } else {
            io::copy(&mut File::open(from)?, &mut File::create(to)?)?;
        }
    }
    Ok(())
}

/// A private directory that is removed when this is dropped.
#[derive(Debug)]
pub struct ScratchDirectory(PathBuf);

impl ScratchDirectory {
    /// Creates a scratch directory in `parent`.
    pub fn new(parent: &Path) -> io::Result<ScratchDirectory> {
        let path = parent.join(format!("raft-{:016x}", rand::rng().next_u64()));
        directory::private_directory(&path).map(|()| ScratchDirectory(path))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0)); // the system clears its temporary files, too
    }
}
