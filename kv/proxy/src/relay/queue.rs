//! A queue of bytes whose memory follows its content.

use std::ops::Deref;

#[derive(Default)]
pub struct Queue {
    bytes: Vec<u8>,
    start: usize,
}

impl Queue {
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Removes bytes from the front.
    pub fn consume(&mut self, count: usize) {
        self.start += count;
        self.release_unused();
    }

    /// Removes bytes from the back.
    pub fn retract(&mut self, count: usize) {
        self.bytes.truncate(self.bytes.len() - count);
        self.release_unused();
    }

    /// Returns the size of the allocation, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Copies the rest once most of the allocation is unused. So an idle connection holds no memory.
    fn release_unused(&mut self) {
        if self.len() < self.bytes.capacity() / 4 || self.is_empty() {
            *self = Queue { bytes: self.to_vec(), start: 0 };
        }
    }
}

impl Deref for Queue {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}
