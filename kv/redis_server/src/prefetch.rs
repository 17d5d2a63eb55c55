//! Prefetches a connection's memory into the CPU cache. Between two of its requests, other
//! connections and the kernel have evicted it, and the task would otherwise miss on one cache line
//! after another.

use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

/// Size of a CPU cache line, in bytes.
const CACHE_LINE_BYTES: usize = 64;
/// Maximum number of bytes of a buffer to prefetch. The hardware prefetcher handles the rest, since
/// buffers are read sequentially.
const MAX_BUFFER_BYTES: usize = 32 * CACHE_LINE_BYTES;
/// The L1 cache, in the numbering of the `branches` crate.
const L1_CACHE: i32 = 0;

/// Prefetches all cache lines of a value, without waiting for them.
#[inline]
pub fn value<T>(value: &T) {
    prefetch_lines(std::ptr::from_ref(value).cast(), size_of::<T>());
}

/// Prefetches the beginning of a buffer, where short requests or replies are or will be.
#[inline]
pub fn buffer<T>(buffer: &[T]) {
    prefetch_lines(
        buffer.as_ptr().cast(),
        size_of_val(buffer).clamp(CACHE_LINE_BYTES, MAX_BUFFER_BYTES),
    );
}

#[inline]
fn prefetch_lines(start: *const u8, size: usize) {
    let prefetch =
        |offset| branches::prefetch_read_data::<u8, L1_CACHE>(start.wrapping_add(offset));
    for line in 0..size.div_ceil(CACHE_LINE_BYTES) {
        prefetch(line * CACHE_LINE_BYTES);
    }
    prefetch(size.saturating_sub(1)); // the start may be within a line
}

pin_project! {
    /// A future that prefetches all of its own memory whenever it is polled.
    pub struct Prefetching<F> {
        #[pin]
        pub future: F,
    }
}

impl<F: Future> Future for Prefetching<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        value(&self.future);
        self.project().future.poll(context)
    }
}
