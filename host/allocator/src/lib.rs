//! The program's allocator, mimalloc 2, and when it gives free memory back to the kernel.

pub mod os;

use std::ffi::{c_int, c_long, c_void};
use std::ops::Range;

use libmimalloc_sys::{
    mi_block_visit_fun, mi_collect, mi_heap_area_t, mi_heap_get_default, mi_heap_t,
    mi_heap_visit_blocks, mi_option_set_default, mi_option_t,
};
pub use mimalloc::MiMalloc;

/// Options of `mimalloc.h` that the bindings do not name.
const PURGE_DELAY: mi_option_t = 15;
const VISIT_ABANDONED: mi_option_t = 29;

/// Milliseconds for which free memory is kept. With mimalloc's own 10, the memory of the log goes
/// back to the kernel after each snapshot, only to be zeroed and mapped again.
const KEPT_FOR: c_long = 100;

/// Keeps free memory for 100 ms, unless the variable `MIMALLOC_PURGE_DELAY` says otherwise, and lets
/// [`Heap::Abandoned`] be visited. Turns huge pages off for the whole process, unless the variable
/// `MIMALLOC_ALLOW_THP` decides that. Call it before a second thread starts.
#[expect(unsafe_code, reason = "mimalloc has no safe way to set an option")]
pub fn configure() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        os::disable_huge_pages();
    }
    // SAFETY: Each call checks the option's number and stores one integer, which mimalloc reads anew
    // at each use. It takes no lock, so no other thread may run yet.
    unsafe {
        mi_option_set_default(PURGE_DELAY, KEPT_FOR);
        mi_option_set_default(VISIT_ABANDONED, 1);
    }
}

/// Takes back what other threads have freed of this thread's heap. With `trims`, also gives the
/// heap's free memory back to the kernel now.
#[expect(unsafe_code, reason = "mimalloc has no safe way to collect")]
pub fn collect(trims: bool) {
    // SAFETY: The call has no precondition, and touches no memory that is in use.
    unsafe { mi_collect(trims) }
}

/// A part of a heap whose blocks have one size.
#[derive(Clone, Debug)]
pub struct Page {
    /// Where its blocks lie.
    pub addresses: Range<usize>,
    /// The size of a block, in bytes.
    pub block: usize,
    /// The size of the blocks that are allocated.
    pub used: usize,
    /// The size of those that take memory, allocated or not.
    pub touched: usize,
}

/// The owner of pages.
#[derive(Clone, Copy, Debug)]
pub enum Heap {
    /// This thread.
    Own,
    /// Threads that have ended.
    Abandoned,
}

/// Returns the pages of a heap.
pub fn pages(heap: Heap) -> Vec<Page> {
    let mut count = 0;
    visit_pages(heap, &mut |_| count += 1);
    let mut pages = Vec::with_capacity(count);
    visit_pages(heap, &mut |page| {
        if pages.len() < count {
            pages.push(page);
        }
    });
    pages
}

/// `visit` must neither allocate nor free, since that changes the lists of pages.
#[expect(unsafe_code, reason = "mimalloc has no safe way to visit a heap")]
fn visit_pages(heap: Heap, mut visit: &mut dyn FnMut(Page)) {
    unsafe extern "C" {
        fn mi_abandoned_visit_blocks(
            subprocess: *mut c_void,
            tag: c_int,
            visits_blocks: bool,
            visitor: mi_block_visit_fun,
            argument: *mut c_void,
        ) -> bool;
    }
    unsafe extern "C" fn on_page(
        _: *const mi_heap_t,
        area: *const mi_heap_area_t,
        _: *mut c_void,
        _: usize,
        visit: *mut c_void,
    ) -> bool {
        // SAFETY: mimalloc passes a valid area, and the pointer that it was given below.
        let (area, visit) = unsafe { (*area, &mut *visit.cast::<&mut dyn FnMut(Page)>()) };
        let (start, block) = (area.blocks.addr(), area.full_block_size);
        // `used` counts blocks (`_mi_heap_area_init` in mimalloc's `heap.c`).
        visit(Page {
            addresses: start..start + area.reserved,
            block,
            used: area.used * block,
            touched: area.committed,
        });
        true
    }
    let (main, any_tag, visit) = (std::ptr::null_mut(), -1, (&raw mut visit).cast());
    // SAFETY: No other thread uses these pages' lists: mimalloc claims each abandoned segment for the
    // visit. `visit` outlives the call, and leaves the heap alone.
    unsafe {
        match heap {
            Heap::Own => mi_heap_visit_blocks(mi_heap_get_default(), false, Some(on_page), visit),
            Heap::Abandoned => {
                mi_abandoned_visit_blocks(main, any_tag, false, Some(on_page), visit)
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::process::Command;

    use super::*;

    /// mimalloc reads the variable before `main`, so the test starts itself with it. Only the
    /// option with the right number has that value then.
    #[test]
    #[expect(unsafe_code, reason = "mimalloc has no safe way to read an option")]
    fn free_memory_is_kept_for_100_ms_unless_the_variable_says_otherwise() {
        const VARIABLE: &str = "MIMALLOC_PURGE_DELAY";
        configure();
        // SAFETY: The call only reads an integer, and no other test sets it.
        let delay = unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) };
        if let Ok(given) = env::var(VARIABLE) {
            return assert_eq!(delay.to_string(), given);
        }
        assert_eq!(delay, 100);
        let again = Command::new(env::current_exe().unwrap()).env(VARIABLE, "7").output().unwrap();
        assert!(again.status.success(), "{again:?}");
    }
}
