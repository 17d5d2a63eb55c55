//! The chunks of a backup whose keys are not in memory. Must never let a part of them pass for all.

use std::io;

use messages::SnapshotMeta;
use servers::group::snapshots::of_machine;
use servers::machine::Chunks;
use servers::storage::backup::{self, LooseFile};
use servers::storage::format::snapshot::Reader;
use store::snapshot_scan::is_of_keys;

/// The chunks of a state without keys, and then those of the keys in its file.
pub struct Copying {
    first: Box<dyn Chunks>,
    reader: Result<Reader<'static, LooseFile>, String>,
}

impl Copying {
    /// `meta` is what the file has said when it was checked.
    pub fn new(first: Box<dyn Chunks>, file: &'static LooseFile, meta: &SnapshotMeta) -> Copying {
        let reader = match backup::read(file) {
            Ok(reader) if reader.meta() != meta => Err("it has changed meanwhile".to_owned()),
            opened => opened.map_err(|error| error.to_string()),
        };
        Copying { first, reader }
    }
}

impl Chunks for Copying {
    fn next(&mut self) -> Option<Vec<u8>> {
        if let Some(chunk) = self.first.next() {
            return Some(chunk);
        }
        loop {
            match self.reader.as_mut().ok()?.next_chunk() {
                Ok(Some(chunk)) if !of_machine(&chunk).is_some_and(is_of_keys) => {}
                Ok(chunk) => return chunk,
                Err(error) => self.reader = Err(error.to_string()),
            }
        }
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.reader.as_ref().err().cloned().map(io::Error::other)
    }
}
