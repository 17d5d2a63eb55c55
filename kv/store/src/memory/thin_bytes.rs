//! Shared bytes behind one word. Their length lies with them, not beside the pointer, so that every
//! key takes less room in the table.

use std::ops::Deref;

use machine::defrag::{Defragment, Pass};
use triomphe::{Arc, ThinArc};

/// Size of a line of the processor's caches, in bytes.
pub const LINE: usize = 64;

/// Bytes that clones share.
#[derive(Clone, Debug)]
pub struct Thin(ThinArc<(), u8>);

impl Thin {
    pub fn new(bytes: &[u8]) -> Thin {
        Thin(ThinArc::from_header_and_slice((), bytes))
    }

    /// Asks for the first bytes without waiting for them, or for their length.
    #[inline]
    pub fn prefetch(&self) {
        for offset in [0, LINE, 2 * LINE - 1] {
            branches::prefetch_read_data::<_, 0>(self.0.heap_ptr().wrapping_byte_add(offset));
        }
    }

    pub fn is_shared(&self) -> bool {
        ThinArc::strong_count(&self.0) > 1
    }

    /// Changes the bytes, and copies them before if they are shared.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut [u8]) -> T) -> T {
        if self.is_shared() {
            *self = Thin::new(self);
        }
        self.0.with_arc_mut(|own| change(Arc::get_mut(own).expect("not shared").slice_mut()))
    }
}

impl Deref for Thin {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0.slice
    }
}

impl Defragment for Thin {
    fn defragment(&mut self, pass: &mut Pass) {
        if !self.is_shared() {
            pass.relocate(self, |old| Thin::new(old));
        }
    }
}
