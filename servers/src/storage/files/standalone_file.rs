//! A file outside of any data directory, to be read. Must never lock, create or change anything.

use std::fs::File;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use crate::storage::files::directory_disk::read_part;
use crate::storage::files::disk::FileSource;

/// An open file outside any data directory, and its path for messages.
#[derive(Debug)]
pub struct StandaloneFile {
    file: File,
    display_path: String,
    growth: Option<Arc<GrowingSize>>,
    /// Where offset 0 is in the file.
    start: u64,
}

/// The size of a file that another thread is still writing.
#[derive(Debug, Default)]
pub struct GrowingSize {
    size: Mutex<u64>,
    changed: Condvar,
}

impl GrowingSize {
    /// The size that signals that the writer has finished.
    pub const ENDED: u64 = u64::MAX;

    /// Publishes how many bytes have been written, unless a larger size was published before.
    pub fn publish(&self, size: u64) {
        let mut published = self.size.lock().unwrap_or_else(PoisonError::into_inner);
        *published = size.max(*published);
        self.changed.notify_all();
    }

    /// Waits until at least `wanted` bytes are written. Returns the latest published size.
    pub fn wait_for(&self, wanted: u64) -> u64 {
        let size = self.size.lock().unwrap_or_else(PoisonError::into_inner);
        let size = self.changed.wait_while(size, |size| *size < wanted);
        *size.unwrap_or_else(PoisonError::into_inner)
    }
}

impl StandaloneFile {
    /// Takes an open file.
    pub fn new(file: File, display_path: String) -> StandaloneFile {
        StandaloneFile { file, display_path, growth: None, start: 0 }
    }

    /// Takes a file that is being written. Reads wait for their bytes.
    pub fn growing(file: File, display_path: String, growth: Arc<GrowingSize>) -> StandaloneFile {
        StandaloneFile { file, display_path, growth: Some(growth), start: 0 }
    }

    pub(crate) fn skip(&mut self, bytes: u64) {
        self.start += bytes;
    }
}

impl FileSource for StandaloneFile {
    fn read_part(&self, _: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let offset = self.start + offset;
        if let Some(growth) = &self.growth {
            growth.wait_for(offset.saturating_add(length as u64));
        }
        // Drop the OS error code, so that this does not count as damage: only a node's own files
        // heal.
        read_part(&self.file, offset, length).map_err(|error| io::Error::new(error.kind(), error))
    }

    fn display_path(&self, _: &str) -> String {
        self.display_path.clone()
    }
}
