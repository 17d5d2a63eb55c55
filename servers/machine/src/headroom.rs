//! Limits how far the process's memory may grow while a copy of the state is read. The copy retains
//! the old version of whatever is changed meanwhile, which can double the data in memory.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A function that returns the resident memory of the process, in bytes.
pub type Gauge = fn() -> u64;

static RESIDENT: OnceLock<Gauge> = OnceLock::new();
static ALLOWED: AtomicU64 = AtomicU64::new(u64::MAX);

/// Sets how much memory the process may use, and how to measure it. Unless this is called, no
/// ceiling is ever reached.
pub fn watch(allowed: u64, resident: Gauge) {
    ALLOWED.store(allowed, Relaxed);
    RESIDENT.get_or_init(|| resident);
}

/// The memory use at which a copy must be dropped, or changes to the state must pause.
#[derive(Clone, Copy, Debug)]
pub struct Ceiling(u64);

impl Ceiling {
    /// Returns the ceiling for a copy that is made now.
    pub fn now() -> Ceiling {
        Ceiling(
            RESIDENT.get().map_or(u64::MAX, |resident| ceiling(ALLOWED.load(Relaxed), resident())),
        )
    }

    /// Returns whether the process has reached the ceiling. Measuring that takes some microseconds.
    pub fn is_reached(self) -> bool {
        RESIDENT.get().is_some_and(|resident| resident() >= self.0)
    }
}

/// Returns the ceiling for a copy that is made when the process uses `before` bytes. Memory that a
/// copy has freed stays with the process, so each copy may add only a part of what is left.
fn ceiling(allowed: u64, before: u64) -> u64 {
    if before > allowed {
        return u64::MAX; // nothing enforces that limit
    }
    (allowed / 4 * 3).max(before + (allowed / 8 * 7).saturating_sub(before) / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_copy_after_the_other_leaves_an_eighth() {
        assert_eq!(ceiling(1600, 800), 1200);
        assert_eq!(ceiling(1600, 1200), 1250);
        assert!((0..1000).fold(800, |before, _| ceiling(1600, before)) <= 1400);
    }
}
