//! Finds out whether this node's disk is slow, whatever the other disks do.

use states::{Micros, Time};

use super::checks::{SHORT_DELAY, View};
use super::log_suppression::Finding;
use crate::histogram::Histogram;

/// Syncs count as slow if their mean time between two polls is at least this.
const SLOW_THRESHOLD: Micros = Micros(100_000);
/// Syncs must be slow for this long, and be this many.
const MIN_DURATION: Micros = Micros(5_000_000);
const MIN_SYNCS: u64 = 3;
/// Time without a sync after which nothing is known of the disk.
const IDLE: Micros = Micros(30_000_000);

/// The syncs since the last fast ones.
#[derive(Debug, Default)]
pub(super) struct SlowSyncs {
    first: Time,
    last: Time,
    times: Histogram,
}

impl SlowSyncs {
    /// Records the durations of the disk syncs since the previous sample. A slow mean starts or
    /// extends the current period of slow syncs. A fast mean, or no sync for `IDLE`, resets it.
    pub fn record_sample(&mut self, now: Time, new: &Histogram) {
        match new.mean() {
            Some(mean) if mean >= SLOW_THRESHOLD.0 => {
                if self.times.count() == 0 {
                    self.first = now;
                }
                self.last = now;
                self.times.add(new);
            }
            None if now - self.last < IDLE => {}
            _ => *self = SlowSyncs::default(),
        }
    }
}

pub(super) fn check_slow_syncs(view: &View<'_>) -> Vec<Finding> {
    let SlowSyncs { first, last, times } = view.slow_syncs;
    let lasts = *last - *first >= MIN_DURATION && times.count() >= MIN_SYNCS;
    let Some(mean) = times.mean().filter(|_| lasts) else { return Vec::new() };
    vec![Finding {
        since: Some(*first),
        what: "this node's disk has been slow".to_owned(),
        why: format!(
            "a sync takes {} ms on average. Check what else uses the disk, or use a faster one",
            mean / 1_000
        ),
        over: "this node no longer measures slow disk syncs".to_owned(),
        ..Finding::new("slow-disk", None, SHORT_DELAY)
    }]
}
