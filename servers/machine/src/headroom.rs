//! How far the process may grow while a copy of the state is read. The copy keeps whatever is changed
//! meanwhile, which can be all data once more.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Returns the memory that the process has, in bytes.
pub type Gauge = fn() -> u64;

static RESIDENT: OnceLock<Gauge> = OnceLock::new();
static ALLOWED: AtomicU64 = AtomicU64::new(u64::MAX);

/// Tells how much memory the process may take now. Without that, no ceiling is ever reached.
pub fn watch(allowed: u64, resident: Gauge) {
    ALLOWED.store(allowed, Relaxed);
    RESIDENT.get_or_init(|| resident);
}

/// The memory at which a copy must end, or the state must stand still.
#[derive(Clone, Copy, Debug)]
pub struct Ceiling(u64);

impl Ceiling {
    /// Returns the ceiling for a copy that is made now.
    pub fn now() -> Ceiling {
        Ceiling(
            RESIDENT.get().map_or(u64::MAX, |resident| ceiling(ALLOWED.load(Relaxed), resident())),
        )
    }

    /// Looks at the process, which takes some microseconds.
    pub fn is_reached(self) -> bool {
        RESIDENT.get().is_some_and(|resident| resident() >= self.0)
    }
}

/// What a copy has freed stays with the process, so each may only add a part of what is left.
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
