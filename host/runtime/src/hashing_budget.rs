//! Decides whether a leader's reply may wait for a digest of the whole state. With one, followers
//! notice at once if their program changes the state in another way, although its reply is the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use servers::machine::hooks::StateDigestSteps;

/// The longest digest that a reply waits for. An unoptimized build is slower at everything else, too.
const LIMIT: Duration = Duration::from_micros(if cfg!(debug_assertions) { 2_000 } else { 100 });
/// Digests take at most one part of the time in this many.
const SHARE: u32 = 50;
/// Number of the longest digests that may follow each other after a pause.
const BURST: u32 = 20;
/// A digest of up to [`SHARE`] times the limit is tried again after this many times its duration,
/// since the state may have shrunk, or the thread may have been interrupted.
const RETRY: u32 = 2_000;
/// Size of a snapshot above which the first digest is not tried while a reply waits, in bytes.
const LARGE_SNAPSHOT: usize = 256 << 10;

/// The cost of one state machine's digests.
pub(crate) struct HashingBudget {
    /// The estimated duration of the next digest, in nanoseconds. Background threads update it too.
    cost: Arc<AtomicU64>,
    /// The time up to which the budget is spent.
    spent_until: Instant,
    last_tried: Instant,
    restored_bytes: usize,
}

impl HashingBudget {
    pub fn new() -> HashingBudget {
        let now = Instant::now();
        let cost = Arc::new(AtomicU64::new(nanoseconds(LIMIT / 8)));
        HashingBudget { cost, spent_until: now, last_tried: now, restored_bytes: 0 }
    }

    pub fn on_restored(&mut self, bytes: usize) {
        self.restored_bytes += bytes;
        if self.restored_bytes > LARGE_SNAPSHOT {
            self.cost.store(u64::MAX, Ordering::Relaxed);
        }
    }

    /// Returns whether a digest may be taken now, and if so counts it as taken.
    pub fn spend(&mut self) -> bool {
        let (now, cost) = (Instant::now(), Duration::from_nanos(self.cost.load(Ordering::Relaxed)));
        let may = match cost <= LIMIT {
            true => self.spent_until <= now + LIMIT * SHARE * BURST,
            false => cost <= LIMIT * SHARE && now >= self.last_tried + cost * RETRY,
        };
        if may {
            (self.spent_until, self.last_tried) = (self.spent_until.max(now) + cost * SHARE, now);
        }
        may
    }

    /// Records how long the digest takes.
    pub fn measure(&self, begin: impl FnOnce() -> StateDigestSteps) -> StateDigestSteps {
        let (cost, started) = (Arc::clone(&self.cost), Instant::now());
        let mut steps = begin();
        let mut took = started.elapsed();
        Box::new(std::iter::from_fn(move || {
            let started = Instant::now();
            let step = steps.next();
            took += started.elapsed();
            if step.is_none() {
                // One interruption of the thread must not make a small state count as large.
                let most =
                    cost.load(Ordering::Relaxed).max(nanoseconds(LIMIT / 8)).saturating_mul(4);
                let is_large = took > LIMIT * SHARE * BURST;
                let estimate =
                    if is_large { nanoseconds(took) } else { nanoseconds(took).min(most) };
                cost.store(estimate, Ordering::Relaxed);
            }
            step
        }))
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}
