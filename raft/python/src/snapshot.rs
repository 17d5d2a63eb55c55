//! The chunks of a snapshot. The last byte of each says what it contains.

use std::io;
use std::sync::Arc;

use pyo3::Python;
use raft::{Chunks, Level};

use crate::values;

pub const OBJECTS: u8 = b'o';
/// From level 14 on, the tag of the chunk that lists the attributes created by the writer's
/// `__init__`.
pub const DECLARATION: u8 = b'd';
/// From level 14 on, the tag of the chunk with the last correction of the [clock](crate::clock).
pub const CLOCK: u8 = b'c';
pub const PART_OF_STATE: u8 = b'+';
pub const END_OF_STATE: u8 = b'.';

const CHUNK_SIZE: usize = 64 << 10;

/// A snapshot that is being written, while the node goes on applying commands.
pub struct Snapshot {
    pub level: Level,
    pub objects: Box<dyn Chunks>,
    /// The chunks between the objects and the state, with their tags.
    pub small_chunks: Vec<Vec<u8>>,
    pub state: Result<Arc<Vec<u8>>, String>,
    /// Number of bytes of the state written so far. `None` until the state has been verified.
    pub written: Option<usize>,
}

impl Snapshot {
    /// Checks that all nodes can read the state back, since it will replace the log.
    fn verify(&self, state: &[u8]) -> Result<(), String> {
        let marks_defaults = self.level >= Level::FOURTEENTH;
        Python::attach(|py| {
            values::verify_state(py, state, marks_defaults).map_err(|it| it.to_string())
        })
    }
}

impl Chunks for Snapshot {
    fn next(&mut self) -> Option<Vec<u8>> {
        if self.written.is_none() {
            self.state = self.state.clone().and_then(|state| self.verify(&state).map(|()| state));
        }
        let written = self.written.get_or_insert(0);
        let rest = Some(&self.state.as_ref().ok()?[*written..]).filter(|rest| !rest.is_empty())?;
        if let Some(mut chunk) = self.objects.next() {
            chunk.push(OBJECTS);
            return Some(chunk);
        }
        if let Some(chunk) = self.small_chunks.pop() {
            return Some(chunk);
        }
        let part = &rest[..rest.len().min(CHUNK_SIZE)];
        *written += part.len();
        Some(
            [part, &[if part.len() == rest.len() { END_OF_STATE } else { PART_OF_STATE }]].concat(),
        )
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.state.as_ref().err().map(|why| io::Error::other(why.clone()))
    }
}
