//! A pool of large connection buffers. A connection returns its buffers to the pool while it waits
//! for its client, so an idle connection holds none and a busy one allocates none.

use std::cell::RefCell;

use super::pipeline::{Pipeline, PipelineBuffers};

/// Buffer capacity that a connection keeps instead of returning it to the pool, in bytes.
const MAX_UNPOOLED_BYTES: usize = 2 << 10;
/// Maximum number of connections whose buffers the pool holds.
const POOL_CAPACITY: usize = 64;

thread_local! {
    static POOL: RefCell<Vec<(PipelineBuffers, Vec<u8>)>> = const { RefCell::new(Vec::new()) };
}

/// A connection's use of the pool.
#[derive(Default)]
pub struct PooledBuffers {
    /// Whether the connection has returned its buffers, and should take some from the pool for its
    /// next request.
    are_in_pool: bool,
}

impl PooledBuffers {
    /// Leaves the buffers, which must be empty, in the pool if they are large.
    #[inline]
    pub fn return_to_pool(&mut self, requests: &mut Pipeline, out: &mut Vec<u8>) {
        if requests.capacity() + out.capacity() > MAX_UNPOOLED_BYTES {
            let buffers = (requests.swap_buffers(PipelineBuffers::default()), std::mem::take(out));
            POOL.with_borrow_mut(|pool| {
                pool.extend((pool.len() < POOL_CAPACITY).then_some(buffers))
            });
            self.are_in_pool = true;
        }
    }

    /// Takes large buffers from the pool, if the connection has returned some earlier.
    #[inline]
    pub fn take_from_pool(&mut self, requests: &mut Pipeline, out: &mut Vec<u8>) {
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
pub fn retained_bytes(requests: &Pipeline, out: &Vec<u8>) -> usize {
    if !requests.is_empty() || requests.size() == 0 {
        return 0;
    }
    // Capacity beyond the cap is reserved for the rest of a long value, and is not resident yet.
    (requests.capacity() + out.capacity() - requests.size() - out.len()).min(512 << 10)
}

/// Frees the pool.
pub fn free() {
    POOL.take();
}
