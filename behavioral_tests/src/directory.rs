//! The data directory of a tool's cluster. A temporary one is never created on a file system in
//! memory: nodes that are killed must find their data as a real disk and its page cache keep it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::statfs;
use tempfile::TempDir;

/// Root directory of the workspace.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Types that `statfs` reports for file systems in memory: tmpfs and ramfs.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// The data directory of a cluster.
#[derive(Debug)]
pub enum DataDirectory {
    /// A directory that the user has named. It is never removed.
    Given(PathBuf),
    /// A temporary directory. It is removed when dropped, unless [`DataDirectory::keep`] is called.
    Temporary(TempDir),
}

impl DataDirectory {
    /// Creates a temporary directory on a real disk. Its name begins with `prefix`.
    ///
    /// # Errors
    /// If there is no disk to write to.
    pub fn temporary(prefix: &str) -> Result<DataDirectory> {
        let places = [std::env::temp_dir(), "/var/tmp".into(), Path::new(ROOT).join("target")];
        let on_disk = |place: &&PathBuf| {
            statfs(place.as_path()).is_ok_and(|found| !IN_MEMORY.contains(&(found.f_type as u64)))
        };
        let place = places.iter().find(on_disk);
        let place = place.context("no folder on a disk; name one: --data DIR")?;
        let directory = tempfile::Builder::new().prefix(prefix).tempdir_in(place);
        Ok(DataDirectory::Temporary(directory.with_context(|| format!("in {}", place.display()))?))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        match self {
            DataDirectory::Given(path) => path,
            DataDirectory::Temporary(directory) => directory.path(),
        }
    }

    /// Keeps a temporary directory, so that people can look into it.
    pub fn keep(self) {
        if let DataDirectory::Temporary(directory) = self {
            let _ = directory.keep();
        }
    }
}
