//! Streams the chunks of a backup whose keys are not in memory, by copying them from its file. Must
//! never let a partial copy pass for a complete one.

use std::io;

use messages::SnapshotMeta;
use servers::group::snapshots::of_machine;
use servers::machine::Chunks;
use servers::storage::backup::{self, StandaloneFile};
use servers::storage::format::snapshot::Reader;
use store::snapshot_scan::is_key_chunk;

/// The chunks of a state without keys, and then those of the keys in its file.
pub struct ChunkCopy {
    first: Box<dyn Chunks>,
    reader: Result<Reader<'static, StandaloneFile>, String>,
}

impl ChunkCopy {
    /// Opens `file` for copying. `meta` is its metadata at the time when it was verified.
    pub fn new(
        first: Box<dyn Chunks>,
        file: &'static StandaloneFile,
        meta: &SnapshotMeta,
    ) -> ChunkCopy {
        let reader = match backup::read(file) {
            Ok(reader) if reader.meta() != meta => Err("it has changed meanwhile".to_owned()),
            opened => opened.map_err(|error| error.to_string()),
        };
        ChunkCopy { first, reader }
    }
}

impl Chunks for ChunkCopy {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(chunk) = self.first.next() {
            return Some(chunk);
        }
        loop {
            match self.reader.as_mut().ok()?.next_chunk() {
                Ok(Some(chunk)) if !of_machine(&chunk).is_some_and(is_key_chunk) => {}
                Ok(chunk) => return chunk,
                Err(error) => self.reader = Err(error.to_string()),
            }
        }
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.reader.as_ref().err().cloned().map(io::Error::other)
    }
}
