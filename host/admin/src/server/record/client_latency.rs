//! How long this node's clients have waited, since somebody last asked.

use serde::{Deserialize, Serialize};
use states::Micros;

/// Number of buckets for each doubling of the time.
const FINE: u32 = 4;
/// Enough for four minutes.
const BUCKETS: usize = 27 * FINE as usize;
/// The time that each further request of a pipeline may add before it counts for [`Felt::tail`].
const PER_REQUEST: u64 = 50;

#[derive(Debug)]
struct Buckets([u32; BUCKETS]);

impl Default for Buckets {
    fn default() -> Buckets {
        Buckets([0; BUCKETS])
    }
}

impl Buckets {
    #[inline]
    fn add(&mut self, time: u64, more: u32) {
        let time = time.max(FINE.into());
        let shift = time.ilog2() - FINE.ilog2();
        let bucket = (shift * FINE) as usize + (time >> shift) as usize - FINE as usize;
        let count = &mut self.0[bucket.min(BUCKETS - 1)];
        *count = count.saturating_add(more);
    }

    fn counts(&self) -> Vec<(u64, u64)> {
        let bound = |bucket: u32| u64::from(FINE + bucket % FINE + 1) << (bucket / FINE);
        (0..).map(bound).zip(self.0.map(u64::from)).filter(|(_, count)| *count > 0).collect()
    }
}

/// Counts requests by their times.
#[derive(Debug, Default)]
pub struct ClientLatency {
    requests: Buckets,
    /// The batches without and with writes.
    batches: [Buckets; 2],
    failed: u64,
    longest: Micros,
}

impl ClientLatency {
    /// Counts the requests of a batch.
    #[inline]
    pub fn note(&mut self, requests: usize, writes: bool, took: Micros, is_done: bool) {
        let allowed = PER_REQUEST * requests.saturating_sub(1) as u64;
        self.requests.add(took.0, requests as u32);
        self.batches[usize::from(writes)].add(took.0.saturating_sub(allowed), 1);
        self.failed += if is_done { 0 } else { requests as u64 };
        self.longest = self.longest.max(took);
    }

    /// Returns the number of requests.
    pub(crate) fn requests(&self) -> u64 {
        self.requests.0.iter().copied().map(u64::from).sum()
    }

    pub(super) fn over(&self, Micros(span): Micros) -> Felt {
        let Micros(longest) = self.longest;
        let tails = self.batches.iter().filter_map(|it| percentile(&it.counts(), 99));
        let tail = tails.max().map(|tail| tail.min(longest));
        Felt { span, counts: self.requests.counts(), failed: self.failed, longest, tail }
    }
}

/// The latency in one frame of the record. Times are in microseconds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Felt {
    /// The time since the frame before.
    pub span: u64,
    /// Bounds, each with the number of requests between it and the bound before.
    pub counts: Vec<(u64, u64)>,
    /// Number of requests that were refused, or whose outcome is unknown.
    pub failed: u64,
    /// The longest time.
    pub longest: u64,
    /// The p99 of reads or of writes, whichever is higher. A pipeline counts once, so that neither it
    /// nor a mass of reads hides those who wait.
    pub tail: Option<u64>,
}

/// Returns the bound below which this percentage of ordered [counts](Felt::counts) lies.
pub fn percentile(counts: &[(u64, u64)], percent: u64) -> Option<u64> {
    let mut left = (counts.iter().map(|(_, count)| count).sum::<u64>() * percent).div_ceil(100);
    counts.iter().find_map(|&(bound, count)| {
        left = left.saturating_sub(count);
        (left == 0).then_some(bound)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_at_most_a_quarter_below_its_bound() {
        for took in [4, 5, 7, 8, 999, 1_024, 6_000, 350_000, 30_000_000] {
            let mut client_latency = ClientLatency::default();
            client_latency.note(16, false, Micros(took), true);
            let [(bound, 16)] = client_latency.requests.counts()[..] else { panic!("{took}") };
            assert!(took < bound && bound <= took + took / 4, "{took} below {bound}");
        }
    }

    #[test]
    fn the_tail_allows_for_a_pipeline_and_shows_a_rare_slow_write() {
        let mut client_latency = ClientLatency::default();
        (0..1_000).for_each(|_| client_latency.note(1_000, false, Micros(60_000), true));
        assert_eq!(client_latency.over(Micros(0)).tail, Some(10_240));
        client_latency.note(1, true, Micros(90_000), true);
        assert_eq!(client_latency.over(Micros(0)).tail, Some(90_000));
    }
}
