//! How long this node's clients have waited, since somebody last asked.

use states::Micros;

/// Number of buckets for each doubling of the time.
const FINE: u32 = 4;
/// Enough for four minutes.
const BUCKETS: usize = 27 * FINE as usize;

/// Counts of requests by their times.
#[derive(Debug)]
pub struct ClientLatency {
    buckets: [u32; BUCKETS],
    /// Number of requests that were refused, or whose outcome is unknown.
    pub failed: u64,
    /// The longest time.
    pub longest: Micros,
}

impl Default for ClientLatency {
    fn default() -> ClientLatency {
        ClientLatency { buckets: [0; BUCKETS], failed: 0, longest: Micros(0) }
    }
}

impl ClientLatency {
    /// Counts the requests of a batch.
    #[inline]
    pub fn note(&mut self, requests: usize, took: Micros, is_done: bool) {
        let time = took.0.max(FINE.into());
        let shift = time.ilog2() - FINE.ilog2();
        let bucket = (shift * FINE) as usize + (time >> shift) as usize - FINE as usize;
        let count = &mut self.buckets[bucket.min(BUCKETS - 1)];
        *count = count.saturating_add(requests as u32);
        self.failed += if is_done { 0 } else { requests as u64 };
        self.longest = self.longest.max(took);
    }

    /// Returns bounds in microseconds, each with the number of requests between it and the bound
    /// before, unless there were none.
    pub fn histogram(&self) -> impl Iterator<Item = (u64, u32)> {
        let bound = |bucket: u32| u64::from(FINE + bucket % FINE + 1) << (bucket / FINE);
        (0..).map(bound).zip(self.buckets).filter(|(_, count)| *count > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_at_most_a_quarter_below_its_bound() {
        for took in [4, 5, 7, 8, 999, 1_024, 6_000, 350_000, 30_000_000] {
            let mut client_latency = ClientLatency::default();
            client_latency.note(16, Micros(took), true);
            let [(bound, 16)] = Vec::from_iter(client_latency.histogram())[..] else {
                panic!("{took}")
            };
            assert!(took < bound && bound <= took + took / 4, "{took} below {bound}");
        }
    }
}
