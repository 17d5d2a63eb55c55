//! A log on a real disk. Its directory goes with it.

use std::path::Path;

use messages::{ClusterId, NodeId, Term};
use servers::storage::{DirectoryDisk, Options, Owner, Wal};
use states::{HardState, Write, WriteId};
use tempfile::TempDir;

use crate::samples;

const OWNER: Owner = Owner { cluster: ClusterId(1), node: NodeId(1) };

/// Entries of one command of 64 bytes each, one batch after the other.
pub struct Log {
    wal: Wal<DirectoryDisk>,
    next: u64,
    _directory: TempDir,
}

impl Log {
    /// An empty one, in a directory of its own within `place`.
    ///
    /// # Panics
    /// If the disk does not work; likewise below.
    pub fn create(place: &Path) -> Log {
        let directory = TempDir::new_in(place).expect("a folder");
        let mut disk = DirectoryDisk::create(directory.path()).expect("a folder to write in");
        let options = Options::default();
        Wal::create(&mut disk, OWNER, &options, 1).expect("an empty folder");
        let (wal, _) = Wal::open(disk, OWNER, &options, 2).expect("the log just made");
        Log { wal, next: 1, _directory: directory }
    }

    /// Returns a write of the next `entries` entries.
    pub fn batch(&mut self, entries: usize) -> Write {
        let hard_state = HardState { term: Term(1), ..HardState::NEW };
        let entries = samples::entries(self.next, entries);
        self.next += entries.len() as u64;
        Write { id: WriteId(self.next), hard_state, reset_log_to: None, entries }
    }

    /// Makes a batch durable.
    pub fn append(&mut self, batch: &Write) {
        self.wal.stage(batch).expect("a disk that works");
        self.wal.sync().expect("a disk that works");
    }
}
