//! The history of latency spikes, for `LATENCY`.

use std::collections::VecDeque;

const MAX_SPIKES: usize = 160;

/// Times in milliseconds that reached `latency-monitor-threshold`.
#[derive(Default)]
pub struct LatencySpikes {
    /// Pairs of a Unix second and the highest latency in it, in milliseconds; oldest first.
    pub latest: VecDeque<(i64, i64)>,
    pub highest: i64,
}

impl LatencySpikes {
    /// Records a spike of `took` milliseconds in the second `now`.
    pub fn add(&mut self, now: i64, took: i64) {
        self.highest = self.highest.max(took);
        match self.latest.back_mut() {
            Some((second, longest)) if *second == now => *longest = took.max(*longest),
            _ => self.latest.push_back((now, took)),
        }
        if self.latest.len() > MAX_SPIKES {
            self.latest.pop_front();
        }
    }
}
