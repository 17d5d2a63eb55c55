//! A connection that waits for its client leaves its large buffers in a pool. So an idle one holds
//! none, and a busy one allocates none.

use std::cell::RefCell;

use super::requests::{Buffers, Pipeline};

/// Bytes of buffers that a connection keeps for itself.
const OWN: usize = 2 << 10;
/// Maximum number of connections whose buffers the pool holds.
const POOLED: usize = 64;

thread_local! {
    static POOL: RefCell<Vec<(Buffers, Vec<u8>)>> = const { RefCell::new(Vec::new()) };
}

/// A connection's use of the pool.
#[derive(Default)]
pub struct PooledBuffers {
    /// Whether the connection has left its buffers there, and should take some for its next request.
    are_in_pool: bool,
}

impl PooledBuffers {
    /// Leaves the buffers, which must be empty, in the pool if they are large.
    #[inline]
    pub fn put_back(&mut self, requests: &mut Pipeline, out: &mut Vec<u8>) {
        if requests.capacity() + out.capacity() > OWN {
            let buffers = (requests.swap_buffers(Buffers::default()), std::mem::take(out));
            POOL.with_borrow_mut(|pool| pool.extend((pool.len() < POOLED).then_some(buffers)));
            self.are_in_pool = true;
        }
    }

    /// Replaces empty buffers by large ones, if the connection has left such in the pool.
    #[inline]
    pub fn take_back(&mut self, requests: &mut Pipeline, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.are_in_pool)
            && requests.size() == 0
            && let Some((buffers, replies)) = POOL.with_borrow_mut(Vec::pop)
        {
            requests.swap_buffers(buffers);
            *out = replies;
        }
    }
}

/// Returns the unused bytes of the buffers that a connection must keep for an incomplete request.
#[inline]
pub fn retained(requests: &Pipeline, out: &Vec<u8>) -> usize {
    if !requests.is_empty() || requests.size() == 0 {
        return 0;
    }
    // Beyond that, it is room for the rest of a long value, which takes no memory yet.
    (requests.capacity() + out.capacity() - requests.size() - out.len()).min(512 << 10)
}

/// Frees the pool.
pub fn free() {
    POOL.take();
}
