//! Huge pages on Linux; memory and processor time, for systems without `/proc`.

use std::ptr::null_mut;

/// Keeps Linux from backing this process's memory with transparent huge pages. mimalloc's feature
/// `no_thp` only does not ask for them, and a host may be set to use them always.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "libc has no safe form of the call"))]
pub(crate) fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    // SAFETY: This option takes only numbers. A kernel that refuses it changes nothing.
    unsafe {
        libc::prctl(libc::PR_SET_THP_DISABLE, 1_u64, 0_u64, 0_u64, 0_u64);
    }
}

/// Returns the machine's RAM in bytes.
#[expect(unsafe_code, reason = "neither std nor rustix tells this on macOS")]
pub fn physical_memory() -> Option<u64> {
    // SAFETY: The call takes any number, and no pointer.
    let value = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    Some(value(libc::_SC_PHYS_PAGES)? * value(libc::_SC_PAGESIZE)?)
}

/// Returns the resident memory of this process in bytes: now, and at its highest. mimalloc has the
/// first from the kernel on macOS, but only estimates it on Linux.
pub fn memory() -> (u64, u64) {
    let [_, _, resident, peak] = process_info();
    (resident as u64, peak as u64)
}

/// Returns the processor time of this process in seconds: in the program, and in the kernel.
pub fn processor_time() -> (f64, f64) {
    let [user, system, _, _] = process_info();
    (user as f64 / 1e3, system as f64 / 1e3)
}

#[expect(unsafe_code, reason = "mimalloc has no safe way to ask")]
fn process_info() -> [usize; 4] {
    let (mut info, no) = ([0; 4], null_mut());
    let [user, system, resident, peak] = &mut info;
    // SAFETY: The call writes one integer through each pointer that is not null.
    unsafe { libmimalloc_sys::mi_process_info(no, user, system, resident, peak, no, no, no) };
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touched_memory_counts_in_bytes() {
        let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
        let (resident, peak) = memory();
        let plausible = touched.len() as u64..physical_memory().unwrap();
        assert!(resident > 0 && plausible.contains(&peak), "{resident} {peak} {plausible:?}");
    }
}
