//! A master's stream between its arrival and its commitment. It waits on disk, since a master drops
//! a replica that reads slowly. The files have no names, so nobody else can open them, and they go
//! with the process, however that ends.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use console::exit::{self, Failure};

/// Maximum number of bytes that are taken out at once, and that an empty spool keeps on disk.
const PIECE: u64 = 1 << 20;

/// The directory for the files.
#[derive(Clone)]
pub struct SpoolDirectory {
    path: PathBuf,
    /// Maximum size of a spool, in bytes.
    limit: u64,
}

/// The stream behind one full copy or one stored position. One thread adds, and another takes.
pub struct Spool {
    /// The stream is that of a server older than Redis 7.
    pub is_before_7: AtomicBool,
    directory: SpoolDirectory,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    file: File,
    /// The bytes that have not been taken. The file is a ring, which wraps at the directory's
    /// limit.
    start: u64,
    end: u64,
    reach: Reach,
    is_closed: bool,
}

/// How far the stream has come.
#[derive(Clone)]
pub struct Reach {
    /// The master's newest id, which also stands for all of the stream before it was drawn.
    pub id: String,
    pub received: u64,
    /// `None` while the full copy is not committed.
    pub committed: Option<u64>,
}

impl SpoolDirectory {
    /// Fails if no file can be created there.
    pub fn new(path: &Path, limit: u64) -> Result<SpoolDirectory, Failure> {
        let directory = SpoolDirectory { path: path.to_owned(), limit: limit.max(PIECE) };
        directory.file().map(|_| directory)
    }

    pub fn file(&self) -> Result<File, Failure> {
        tempfile::tempfile_in(&self.path).map_err(|error| self.failure(exit::CANNOT_CREATE, &error))
    }

    /// Returns the failure for an error of one of its files.
    pub fn broken(&self, error: &io::Error) -> Failure {
        self.failure(exit::STORAGE, error)
    }

    fn failure(&self, code: u8, error: &io::Error) -> Failure {
        let (directory, why) = (self.path.display(), io::Error::from(error.kind()));
        let advice =
            "use --spool to specify a directory with enough space for the old server's data";
        Failure::new(
            code,
            format!("cannot buffer the replication stream in {directory}: {why}; {advice}"),
        )
    }
}

impl Spool {
    pub fn new(directory: &SpoolDirectory, reach: Reach) -> Result<Spool, Failure> {
        let state = State { file: directory.file()?, start: 0, end: 0, reach, is_closed: false };
        Ok(Spool {
            is_before_7: AtomicBool::new(false),
            directory: directory.clone(),
            state: Mutex::new(state),
            changed: Condvar::new(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }

    pub fn reach(&self) -> Reach {
        self.state().reach.clone()
    }

    pub fn rename(&self, id: String) {
        self.state().reach.id = id;
    }

    pub fn commit(&self, offset: u64) {
        self.state().reach.committed = Some(offset);
    }

    pub fn is_full(&self) -> bool {
        self.state().len() == self.directory.limit
    }

    /// Waits while the spool is full.
    pub fn add(&self, mut bytes: &[u8]) -> Result<(), Failure> {
        let limit = self.directory.limit;
        while !bytes.is_empty() {
            let waited = self.changed.wait_while(self.state(), |state| state.len() == limit);
            let mut state = waited.expect("a panic ends the process");
            let at = state.end % limit;
            let length = (limit - at.max(state.len())).min(bytes.len() as u64);
            let (part, rest) = bytes.split_at(length as usize);
            state.file.write_all_at(part, at).map_err(|error| self.directory.broken(&error))?;
            state.end += length;
            state.reach.received += length;
            bytes = rest;
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Says that nothing more will be added.
    pub fn close(&self) {
        self.state().is_closed = true;
        self.changed.notify_one();
    }

    /// Waits until there may be news, for at most `timeout`. Returns false if all has been taken,
    /// and nothing will follow.
    pub fn wait(&self, timeout: Duration) -> bool {
        let state = self.state();
        let is_empty = state.start == state.end;
        if is_empty && !state.is_closed {
            drop(self.changed.wait_timeout(state, timeout));
            return true;
        }
        !is_empty
    }

    /// Replaces `bytes` by the next piece, which may be empty. Returns whether that is all for now.
    pub fn take(&self, bytes: &mut Vec<u8>) -> Result<bool, Failure> {
        let taken = self.state().take(bytes, self.directory.limit);
        self.changed.notify_one();
        taken.map_err(|error| self.directory.broken(&error))
    }
}

impl State {
    fn len(&self) -> u64 {
        self.end - self.start
    }

    fn take(&mut self, bytes: &mut Vec<u8>, limit: u64) -> io::Result<bool> {
        let at = self.start % limit;
        bytes.resize(self.len().min(PIECE).min(limit - at) as usize, 0);
        self.file.read_exact_at(bytes, at)?;
        self.start += bytes.len() as u64;
        if self.start == self.end {
            if self.end > PIECE {
                self.file.set_len(0)?;
            }
            (self.start, self.end) = (0, 0);
        }
        Ok(self.end == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_out_in_order_within_the_limit_and_leave_the_disk() {
        let directory = tempfile::tempdir().expect("a folder");
        let reach = Reach { id: "a".into(), received: 7, committed: None };
        let limit = 2 * PIECE + 3;
        let spool =
            Spool::new(&SpoolDirectory::new(directory.path(), limit).expect("usable"), reach)
                .expect("made");
        let sent = Vec::from_iter((0..7 * PIECE).map(|number| (number % 251) as u8));
        let (mut taken, mut piece, mut largest) = (Vec::<u8>::new(), Vec::new(), 0);
        std::thread::scope(|scope| {
            let adder = scope.spawn(|| spool.add(&sent).map(|()| spool.close()));
            while spool.wait(Duration::ZERO) {
                if spool.is_full() || adder.is_finished() {
                    largest = spool.state().file.metadata().expect("open").len().max(largest);
                    spool.take(&mut piece).expect("read");
                    taken.extend(&piece);
                }
            }
        });
        assert_eq!(largest, limit);
        assert!(taken == sent);
        assert_eq!(spool.reach().received, 7 + sent.len() as u64);
        assert_eq!(spool.state().file.metadata().expect("open").len(), 0);
        assert_eq!(directory.path().read_dir().expect("a folder").count(), 0);
    }
}
