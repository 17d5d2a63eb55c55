//! Shared bytes behind a thin pointer. The length is stored in the allocation instead of next to
//! the pointer, so that every key takes less space in the table.

use std::ops::Deref;

use machine::defrag::{Defragment, Pass};
use triomphe::{Arc, ThinArc};

/// Size of a line of the processor's caches, in bytes.
pub const CACHE_LINE: usize = 64;

/// Bytes that clones share.
#[derive(Clone, Debug)]
pub struct ThinBytes(ThinArc<(), u8>);

impl ThinBytes {
    pub fn new(bytes: &[u8]) -> ThinBytes {
        ThinBytes(ThinArc::from_header_and_slice((), bytes))
    }

    /// Prefetches the first cache lines, without reading the length first.
    #[inline]
    pub fn prefetch(&self) {
        for offset in [0, CACHE_LINE, 2 * CACHE_LINE - 1] {
            branches::prefetch_read_data::<_, 0>(self.0.heap_ptr().wrapping_byte_add(offset));
        }
    }

    pub fn is_shared(&self) -> bool {
        ThinArc::strong_count(&self.0) > 1
    }

    /// Changes the bytes, copying them first if they are shared.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut [u8]) -> T) -> T {
        if self.is_shared() {
            *self = ThinBytes::new(self);
        }
        self.0.with_arc_mut(|own| change(Arc::get_mut(own).expect("not shared").slice_mut()))
    }
}

impl Deref for ThinBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0.slice
    }
}

impl Defragment for ThinBytes {
    fn defragment(&mut self, pass: &mut Pass) {
        if !self.is_shared() {
            pass.relocate(self, |old| ThinBytes::new(old));
        }
    }
}
