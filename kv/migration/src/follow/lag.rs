//! Computes how far the cluster is behind the master, in bytes and in time, and when it will have
//! caught up. Reads no clock.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use console::units::rounded_size;

/// A lag below this counts as caught up.
const CAUGHT_UP_LAG: Duration = Duration::from_secs(1);
/// The time window over which rates are computed.
const RATE_WINDOW: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Lag {
    /// When the master was first seen at each offset that is not committed.
    waiting: VecDeque<(Instant, u64)>,
    recent: VecDeque<Sample>,
}

struct Sample {
    at: Instant,
    sent: u64,
    committed: u64,
    writes: u64,
}

impl Lag {
    /// Records a sample: the master's offset, the committed offset, and the number of writes so
    /// far.
    pub fn record(&mut self, at: Instant, sent: u64, committed: Option<u64>, writes: u64) {
        // The spacing of the samples grows with the lag, so that an outage of days takes little
        // memory.
        let step = self.waiting.front().map_or(Duration::ZERO, |(since, _)| (at - *since) / 1000);
        if self.waiting.back().is_none_or(|(noted, last)| *last < sent && at - *noted >= step) {
            self.waiting.push_back((at, sent));
        }
        let Some(committed) = committed else { return };
        self.waiting.drain(..self.waiting.partition_point(|(_, offset)| *offset <= committed));
        self.recent.retain(|sample| at - sample.at <= RATE_WINDOW);
        self.recent.push_back(Sample { at, sent, committed, writes });
    }

    /// Returns a description of the lag, and whether the cluster has caught up.
    pub fn text(&self) -> Option<(String, bool)> {
        let (first, last) = (self.recent.front()?, self.recent.back()?);
        let (spent, gap) = (last.at - first.at, |it: &Sample| it.sent.saturating_sub(it.committed));
        let rate = (last.writes - first.writes) as f64 / spent.max(CAUGHT_UP_LAG).as_secs_f64();
        let lag = self.waiting.front().map_or(Duration::ZERO, |(since, _)| last.at - *since);
        // Data that was sent before the first sample may be of any age.
        let is_known = spent >= CAUGHT_UP_LAG || gap(last) == 0 || last.committed >= first.sent;
        if lag < CAUGHT_UP_LAG {
            return is_known.then(|| (format!("caught up; {rate:.0} writes per second"), true));
        }
        let outlook = match gap(first).saturating_sub(gap(last)) {
            _ if spent < CAUGHT_UP_LAG => "catching up".to_owned(),
            _ if first.committed == last.committed => {
                "the cluster is not accepting data".to_owned()
            }
            0 => format!("not catching up; {rate:.0} writes per second"),
            gained => {
                let left = format_duration(spent.mul_f64(gap(last) as f64 / gained as f64));
                format!("about {left} left; {rate:.0} writes per second")
            }
        };
        Some((
            format!("{} and {} behind, {outlook}", format_duration(lag), rounded_size(gap(last))),
            false,
        ))
    }
}

/// Formats a duration, rounded to seconds, minutes or hours.
pub fn format_duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{} s", seconds.max(1)),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the text after one sample per second, with these offsets: sent and committed.
    fn after(samples: &[(u64, Option<u64>)]) -> Option<String> {
        let (mut lag, start) = (Lag::default(), Instant::now());
        for (second, (sent, committed)) in (0..).zip(samples) {
            let writes = committed.unwrap_or(0) / 10;
            lag.record(start + Duration::from_secs(second), *sent, *committed, writes);
        }
        lag.text().map(|(text, _)| text)
    }

    #[test]
    fn the_lag_is_the_age_of_the_oldest_byte_that_waits() {
        let cases: [(&[_], _); 6] = [
            (&[(100, Some(90)), (200, Some(190))], Some("caught up; 10 writes per second")),
            (&[(900, Some(0))], None),
            (
                &[(100, None), (200, None), (300, Some(0))],
                Some("2 s and 300 B behind, catching up"),
            ),
            (
                &[(500, None), (600, Some(0)), (700, Some(300))],
                Some("2 s and 400 B behind, about 2 s left; 30 writes per second"),
            ),
            (
                &[(100, Some(0)), (200, Some(50)), (300, Some(100))],
                Some("1 s and 200 B behind, not catching up; 5 writes per second"),
            ),
            (
                &[(100, Some(0)), (100, Some(0))],
                Some("1 s and 100 B behind, the cluster is not accepting data"),
            ),
        ];
        for (samples, text) in cases {
            assert_eq!(after(samples).as_deref(), text);
        }
    }
}
