//! Finds a directory for the logs of measured servers. It must never be in memory, where a sync
//! costs nothing: the figures would be worthless.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use console::exit::{self, Failure};
use rustix::fs::statfs;

/// Directory for temporary files that survive a restart of the machine, and are therefore on a
/// disk.
const LASTING: &str = "/var/tmp";

const TMPFS: u32 = 0x0102_1994;
const RAMFS: u32 = 0x8584_58f6;

/// Names of file systems by their magic numbers in Linux.
const KNOWN: [(u32, &str); 10] = [
    (TMPFS, "tmpfs"),
    (RAMFS, "ramfs"),
    (0xef53, "ext4"),
    (0x5846_5342, "xfs"),
    (0x9123_683e, "btrfs"),
    (0xf2f5_2010, "f2fs"),
    (0x2fc1_2fc1, "zfs"),
    (0x794c_7630, "overlay"),
    (0x6969, "nfs"),
    (0x0102_1997, "9p"),
];

/// A directory on a real disk, in which servers get temporary directories. If it was created for
/// this, it is removed on drop.
#[derive(Debug)]
pub struct BenchDirectory {
    /// Its path.
    pub directory: PathBuf,
    /// The program that the nodes run, unless that is the current one.
    pub(crate) program: Option<PathBuf>,
    file_system: String,
    made: bool,
}

impl BenchDirectory {
    /// Returns the requested directory, or else the system's directory for temporary files, or
    /// `LASTING` if that is in memory.
    pub fn new(asked: Option<&Path>) -> Result<BenchDirectory, Failure> {
        if let Some(directory) = asked {
            return BenchDirectory::at(directory);
        }
        let temporary = std::env::temp_dir();
        match BenchDirectory::at(&temporary) {
            Err(failure) if failure.code() == exit::USAGE => {
                BenchDirectory::at(Path::new(LASTING)).map_err(|_| failure)
            }
            place => place,
        }
    }

    /// Lets the nodes that are started here run another program than the current one.
    pub fn for_program(mut self, program: PathBuf) -> BenchDirectory {
        self.program = Some(program);
        self
    }

    /// Returns the program `raft`.
    pub fn program(&self) -> anyhow::Result<PathBuf> {
        let current = || std::env::current_exe().context("cannot find the running program");
        self.program.clone().map_or_else(current, Ok)
    }

    fn at(directory: &Path) -> Result<BenchDirectory, Failure> {
        let shown = directory.display();
        // A directory that does not exist yet will be on the file system of its parent.
        let existing = directory.ancestors().find(|ancestor| ancestor.exists());
        let existing =
            existing.filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let found = statfs(existing).map_err(|error| {
            Failure::new(exit::CANNOT_CREATE, format!("--data {shown}: {error}"))
        })?;
        let number = found.f_type as u32;
        let file_system = name(number);
        if [TMPFS, RAMFS].contains(&number) {
            let text = format!(
                "--data: {shown} is on {file_system}, in memory, where a sync costs nothing; \
                 choose a directory on a real disk"
            );
            return Err(Failure::new(exit::USAGE, text));
        }
        let made = !directory.exists();
        fs::create_dir_all(directory).map_err(|error| {
            Failure::new(exit::CANNOT_CREATE, format!("cannot create --data {shown}: {error}"))
        })?;
        Ok(BenchDirectory { directory: directory.to_owned(), program: None, file_system, made })
    }
}

impl fmt::Display for BenchDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.file_system, self.directory.display())
    }
}

impl Drop for BenchDirectory {
    fn drop(&mut self) {
        if self.made {
            // This fails if the directory contains other files by now, which must stay.
            let _ = fs::remove_dir(&self.directory);
        }
    }
}

fn name(number: u32) -> String {
    let known = KNOWN.iter().find(|(known, _)| *known == number);
    known.map_or_else(|| format!("file system {number:#x}"), |(_, name)| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/shm")]
    fn a_directory_in_memory_is_refused_even_before_it_is_made() {
        let failure =
            BenchDirectory::at(Path::new("/dev/shm/is not there/at all")).expect_err("in memory");
        assert_eq!(failure.code(), exit::USAGE);
        assert!(!Path::new("/dev/shm/is not there").exists());
    }

    #[test]
    fn a_directory_is_removed_only_if_it_was_made_for_the_measurement() {
        let outer = tempfile::tempdir_in(LASTING).expect("a folder");
        let directory = outer.path().join("made");
        let place = BenchDirectory::at(&directory).expect("on a disk");
        assert!(directory.is_dir());
        drop(place);
        assert!(!directory.exists());
        drop(BenchDirectory::at(outer.path()).expect("on a disk"));
        assert!(outer.path().exists(), "it was there before");
    }
}
