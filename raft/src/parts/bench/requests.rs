//! Encodes the requests of a load.

use benchmark::{Load, requests as full};

pub use full::Operation;

pub const MOST_KEYS: u64 = full::MOST_KEYS;

/// Generates the requests of one load. Keys are drawn uniformly, from a seed.
#[derive(Clone, Debug)]
pub struct Requests {
    pub(super) full: full::Requests,
    buffer: Vec<u8>,
}

impl Requests {
    /// Creates requests for 1 to [`MOST_KEYS`] keys, with values of `size` bytes.
    pub fn new(operation: Operation, keys: u64, size: usize, seed: u64) -> Requests {
        assert!((1..=MOST_KEYS).contains(&keys), "a number of keys that can be encoded");
        let load = Load { operation, keys, size, seed, ..Load::default() };
        Requests { full: full::Requests::new(&load), buffer: Vec::new() }
    }

    /// Returns whether each request has a number in its connection's session.
    pub fn are_numbered(&self) -> bool {
        self.full.in_sessions
    }

    /// Returns the size of a request in bytes, without the words of a session.
    pub fn length(&self) -> usize {
        self.full.length()
    }

    /// Returns `count` requests in a row, each with some key.
    pub fn slots(&self, count: usize) -> Vec<u8> {
        let mut request = Vec::new();
        self.full.clone().write(&mut request);
        request.repeat(count)
    }

    /// Writes the next request to the beginning of `slot`.
    pub fn draw(&mut self, slot: &mut [u8]) {
        self.buffer.clear();
        self.full.write(&mut self.buffer);
        slot[..self.buffer.len()].copy_from_slice(&self.buffer);
    }

    /// Does the same as [`draw`](Self::draw).
    #[deprecated(note = "call `draw`")]
    pub fn spell(&mut self, slot: &mut [u8]) {
        self.draw(slot);
    }
}

/// Returns the commands that write every key of a load once.
pub fn fill(keys: u64, size: usize) -> impl Iterator<Item = Vec<String>> {
    let value = full::value(size);
    (0..keys).map(move |number| vec!["SET".to_owned(), full::key(number), value.clone()])
}
