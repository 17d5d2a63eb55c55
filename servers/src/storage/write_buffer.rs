//! Batches that wait in memory for one write. They have the same offset within a page of memory as
//! within a page of their file, so that the device can read them without a copy. This is only an
//! optimization: nothing must depend on it, as a buffer moves when it grows.

/// Size of a page of memory and of a file, in bytes.
pub const PAGE: u64 = 4096;

/// A buffer of bytes to append to a file.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    buffer: Vec<u8>,
    /// Number of unused bytes at the beginning of the buffer.
    gap: usize,
}

impl WriteBuffer {
    /// Returns a buffer to append to. What is appended belongs at `offset` of the file.
    pub fn tail(&mut self, offset: u64) -> &mut Vec<u8> {
        if self.bytes().is_empty() {
            self.gap = (offset.wrapping_sub(self.buffer.as_ptr().addr() as u64) % PAGE) as usize;
            self.buffer.resize(self.gap, 0);
        }
        &mut self.buffer
    }

    /// Returns the contents of the buffer.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[self.gap..]
    }

    /// Returns the last `length` bytes.
    pub fn last(&mut self, length: usize) -> &mut [u8] {
        let begin = self.buffer.len() - length;
        &mut self.buffer[begin..]
    }

    /// Removes the last `length` bytes, and returns them.
    pub fn take_last(&mut self, length: usize) -> Vec<u8> {
        self.buffer.split_off(self.buffer.len() - length)
    }

    /// Appends zeros up to this length.
    pub fn pad_to(&mut self, length: usize) {
        self.buffer.resize(self.gap + length, 0);
    }

    /// Removes all bytes, and keeps their memory.
    pub fn clear(&mut self) {
        self.buffer.truncate(self.gap);
    }

    /// Frees unused memory beyond this size.
    pub fn shrink_to(&mut self, size: usize) {
        self.buffer.shrink_to(size);
    }
}
