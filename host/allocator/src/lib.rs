//! The program's allocator, mimalloc 2, and when it gives free memory back to the kernel.

use std::ffi::c_long;

use libmimalloc_sys::{mi_collect, mi_option_set_default, mi_option_t};
pub use mimalloc::MiMalloc;

/// `mi_option_purge_delay` of `mimalloc.h`, which the bindings do not name.
const PURGE_DELAY: mi_option_t = 15;

/// Milliseconds for which free memory is kept. With mimalloc's own 10, the memory of the log goes
/// back to the kernel after each snapshot, only to be zeroed and mapped again.
const KEPT_FOR: c_long = 100;

/// Keeps free memory for 100 ms, unless the variable `MIMALLOC_PURGE_DELAY` says otherwise. Call it
/// before a second thread starts.
#[expect(unsafe_code, reason = "mimalloc has no safe way to set an option")]
pub fn delay_purging() {
    // SAFETY: The call checks the option's number and stores one integer, which mimalloc reads anew
    // whenever it plans a purge. It takes no lock, so no other thread may run yet.
    unsafe { mi_option_set_default(PURGE_DELAY, KEPT_FOR) }
}

/// Takes back what other threads have freed of this thread's heap. With `trims`, also gives the
/// heap's free memory back to the kernel now.
#[expect(unsafe_code, reason = "mimalloc has no safe way to collect")]
pub fn collect(trims: bool) {
    // SAFETY: The call has no precondition, and touches no memory that is in use.
    unsafe { mi_collect(trims) }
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
        delay_purging();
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
