//! The replies to one batch while it is applied.

use bytes::Bytes;

/// Maximum capacity of the buffer that is kept between batches, in bytes.
const MAX_RETAINED_CAPACITY: usize = 1 << 20;

/// Replies of one batch, one after the other in a buffer that is reused.
#[derive(Default)]
pub struct Replies {
    /// The replies so far. The last one is still being appended to.
    pub buffer: Vec<u8>,
    ends: Vec<usize>,
    /// Size of the replies that were taken in this turn, in bytes.
    pub taken: usize,
}

impl Replies {
    /// Ends the current reply.
    pub fn end_reply(&mut self) {
        self.ends.push(self.buffer.len());
    }

    /// Drops the replies, for which nobody waits.
    pub fn clear(&mut self) {
        self.buffer.clear();
        self.buffer.shrink_to(MAX_RETAINED_CAPACITY);
        self.ends.clear();
    }

    /// Takes the replies, as slices of one allocation.
    pub fn take(&mut self) -> Vec<Bytes> {
        self.taken += self.buffer.len();
        let mut rest = if self.buffer.len() > MAX_RETAINED_CAPACITY {
            self.buffer.shrink_to_fit();
            Bytes::from(std::mem::take(&mut self.buffer))
        } else {
            Bytes::copy_from_slice(&self.buffer)
        };
        let mut start = 0;
        let split = |end: &usize| rest.split_to(end - std::mem::replace(&mut start, *end));
        let replies = self.ends.iter().map(split).collect();
        self.clear();
        replies
    }
}
