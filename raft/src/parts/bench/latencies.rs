//! A histogram of how long requests took.

use std::time::Duration;

use hdrhistogram::Histogram;

/// Latencies, in nanoseconds.
#[derive(Clone, Debug)]
pub struct Latencies(pub(super) Histogram<u64>);

impl Latencies {
    /// Creates an empty histogram.
    pub fn new() -> Latencies {
        Latencies(benchmark::findings::Findings::default().latencies)
    }

    /// Adds a latency.
    pub fn record(&mut self, nanos: u64) {
        self.0.saturating_record(nanos);
    }

    /// Returns the number of latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the latency that this share of all, 0 to 1, did not exceed.
    pub fn quantile(&self, share: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(share))
    }

    /// Returns the longest latency.
    pub fn max(&self) -> Duration {
        Duration::from_nanos(self.0.max())
    }
}

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies::new()
    }
}
