//! Buffers a master's stream between its arrival and its commit. The buffer is on disk, since a
//! master drops a replica that reads slowly. The files are unnamed, so nobody else can open them,
//! and they disappear however the process ends.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use console::exit::{self, Failure};

/// Maximum number of bytes that are taken out at once, and that an empty spool keeps on disk.
const CHUNK_BYTES: u64 = 1 << 20;

/// The directory for the spool's temporary files.
#[derive(Clone)]
pub struct SpoolDirectory {
    path: PathBuf,
    /// Maximum size of a spool, in bytes.
    limit: u64,
}

/// The buffered stream that follows one full copy or one stored position. One thread appends to it,
/// and another consumes it.
pub struct Spool {
    /// The stream is that of a server older than Redis 7.
    pub is_before_7: AtomicBool,
    directory: SpoolDirectory,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    file: File,
    /// With `end`, the range of bytes not yet consumed. The file is a ring buffer that wraps at the
    /// directory's limit.
    start: u64,
    end: u64,
    progress: StreamProgress,
    is_closed: bool,
}

/// How far the stream has been received and committed.
#[derive(Clone)]
pub struct StreamProgress {
    /// The master's newest replication ID, which also covers the stream from before that ID was
    /// generated.
    pub id: String,
    pub received: u64,
    /// `None` while the full copy is not committed.
    pub committed: Option<u64>,
}

impl SpoolDirectory {
    /// Fails if no file can be created there.
    pub fn new(path: &Path, limit: u64) -> Result<SpoolDirectory, Failure> {
        let directory = SpoolDirectory { path: path.to_owned(), limit: limit.max(CHUNK_BYTES) };
        directory.file().map(|_| directory)
    }

    pub fn file(&self) -> Result<File, Failure> {
        tempfile::tempfile_in(&self.path).map_err(|error| self.failure(exit::CANNOT_CREATE, &error))
    }

    /// Returns the failure for an I/O error on one of the directory's files.
    pub fn io_failure(&self, error: &io::Error) -> Failure {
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
    pub fn new(directory: &SpoolDirectory, progress: StreamProgress) -> Result<Spool, Failure> {
        let state = State { file: directory.file()?, start: 0, end: 0, progress, is_closed: false };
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

    pub fn progress(&self) -> StreamProgress {
        self.state().progress.clone()
    }

    pub fn set_replication_id(&self, id: String) {
        self.state().progress.id = id;
    }

    pub fn commit(&self, offset: u64) {
        self.state().progress.committed = Some(offset);
    }

    pub fn is_full(&self) -> bool {
        self.state().len() == self.directory.limit
    }

    /// Appends bytes, and blocks while the spool is full.
    pub fn add(&self, mut bytes: &[u8]) -> Result<(), Failure> {
        let limit = self.directory.limit;
        while !bytes.is_empty() {
            let waited = self.changed.wait_while(self.state(), |state| state.len() == limit);
            let mut state = waited.expect("a panic ends the process");
            let at = state.end % limit;
            let length = (limit - at.max(state.len())).min(bytes.len() as u64);
            let (part, rest) = bytes.split_at(length as usize);
            state.file.write_all_at(part, at).map_err(|error| self.directory.io_failure(&error))?;
            state.end += length;
            state.progress.received += length;
            bytes = rest;
            self.changed.notify_one();
        }
        Ok(())
    }

    /// Signals that nothing more will be appended.
    pub fn close(&self) {
        self.state().is_closed = true;
        self.changed.notify_one();
    }

    /// Waits at most `timeout` for new bytes. Returns false if the spool is closed and empty.
    pub fn wait(&self, timeout: Duration) -> bool {
        let state = self.state();
        let is_empty = state.start == state.end;
        if is_empty && !state.is_closed {
            drop(self.changed.wait_timeout(state, timeout));
            return true;
        }
        !is_empty
    }

    /// Replaces `bytes` with the next chunk, which may be empty. Returns whether the spool is now
    /// empty.
    pub fn take(&self, bytes: &mut Vec<u8>) -> Result<bool, Failure> {
        let taken = self.state().take(bytes, self.directory.limit);
        self.changed.notify_one();
        taken.map_err(|error| self.directory.io_failure(&error))
    }
}

impl State {
    fn len(&self) -> u64 {
        self.end - self.start
    }

    fn take(&mut self, bytes: &mut Vec<u8>, limit: u64) -> io::Result<bool> {
        let at = self.start % limit;
        bytes.resize(self.len().min(CHUNK_BYTES).min(limit - at) as usize, 0);
        self.file.read_exact_at(bytes, at)?;
        self.start += bytes.len() as u64;
        if self.start == self.end {
            if self.end > CHUNK_BYTES {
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
        let progress = StreamProgress { id: "a".into(), received: 7, committed: None };
        let limit = 2 * CHUNK_BYTES + 3;
        let spool =
            Spool::new(&SpoolDirectory::new(directory.path(), limit).expect("usable"), progress)
                .expect("made");
        let sent = Vec::from_iter((0..7 * CHUNK_BYTES).map(|number| (number % 251) as u8));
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
        assert_eq!(spool.progress().received, 7 + sent.len() as u64);
        assert_eq!(spool.state().file.metadata().expect("open").len(), 0);
        assert_eq!(directory.path().read_dir().expect("a folder").count(), 0);
    }
}
