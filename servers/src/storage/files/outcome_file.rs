//! Writes the file with the outcomes of an application's entries.
//!
//! This is the only file that the node's own thread writes. It goes to the page cache without a sync,
//! and must be there before the replies leave, or a killed process would forget them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::directory::private_file;
use super::disk::UNFINISHED;
use crate::os::log::warn;

/// The name of the file.
pub const OUTCOMES: &str = "outcomes";

/// A change of the file, which the driver makes before it sends the replies of the same turn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileUpdate {
    /// The bytes replace the whole file. Otherwise they are appended.
    pub replaces: bool,
    /// Whole frames.
    pub bytes: Vec<u8>,
}

/// The file of one running node.
#[derive(Debug)]
pub struct OutcomeFile {
    path: PathBuf,
    /// `None` before the first update, which replaces the file, and after an error.
    file: Option<File>,
}

impl OutcomeFile {
    /// Prepares to write the file in this data directory.
    pub fn new(directory: &Path) -> OutcomeFile {
        OutcomeFile { path: directory.join(OUTCOMES), file: None }
    }

    /// Changes the file. An error only makes the node rely on its peers' records after a crash.
    pub fn update(&mut self, FileUpdate { replaces, bytes }: &FileUpdate) {
        let written = match &mut self.file {
            _ if *replaces => self.replace(bytes),
            Some(file) => file.write_all(bytes),
            None => return,
        };
        if let Err(error) = written {
            self.file = None;
            warn!("cannot write {} until the next snapshot: {error}", self.path.display());
        }
    }

    fn replace(&mut self, bytes: &[u8]) -> io::Result<()> {
        let unfinished = self.path.with_file_name(format!("{OUTCOMES}{UNFINISHED}"));
        let mut file = private_file().create(true).truncate(true).open(&unfinished)?;
        file.write_all(bytes)?;
        fs::rename(&unfinished, &self.path)?;
        self.file = Some(file);
        Ok(())
    }
}
