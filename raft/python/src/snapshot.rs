//! The chunks of a snapshot. The last byte of each says what it contains.

use std::io;

use bytes::Bytes;
use raft::Chunks;

pub const OBJECTS: u8 = b'o';
/// From level 14 on, the attributes that the writer's `__init__` has made.
pub const DECLARATION: u8 = b'd';
pub const PART_OF_STATE: u8 = b'+';
pub const END_OF_STATE: u8 = b'.';

const CHUNK_SIZE: usize = 64 << 10;

pub struct Snapshot {
    pub objects: Box<dyn Chunks>,
    pub declaration: Option<Vec<u8>>,
    /// The part of the encoded state that is not written yet.
    pub state: Result<Bytes, String>,
}

impl Chunks for Snapshot {
    fn next(&mut self) -> Option<Vec<u8>> {
        let state = self.state.as_mut().ok().filter(|state| !state.is_empty())?;
        if let Some(mut chunk) = self.objects.next() {
            chunk.push(OBJECTS);
            return Some(chunk);
        }
        if let Some(mut chunk) = self.declaration.take() {
            chunk.push(DECLARATION);
            return Some(chunk);
        }
        let part = state.split_to(state.len().min(CHUNK_SIZE));
        let tag = if state.is_empty() { END_OF_STATE } else { PART_OF_STATE };
        Some([&part[..], &[tag]].concat())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.state.as_ref().err().map(|why| io::Error::other(why.clone()))
    }
}
