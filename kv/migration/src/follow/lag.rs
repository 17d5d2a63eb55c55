//! How far our cluster is behind the master, in bytes and in time, and when it will have caught up.
//! It reads no clock.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use console::units::rounded_size;

/// A smaller lag counts as none.
const LEVEL: Duration = Duration::from_secs(1);
/// The time over which rates are taken.
const WINDOW: Duration = Duration::from_secs(5);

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
    /// Notes the master's offset, the committed one, and the number of writes so far.
    pub fn note(&mut self, at: Instant, sent: u64, committed: Option<u64>, writes: u64) {
        // The steps grow with the lag, so that an outage of days takes little memory.
        let step = self.waiting.front().map_or(Duration::ZERO, |(since, _)| (at - *since) / 1000);
        if self.waiting.back().is_none_or(|(noted, last)| *last < sent && at - *noted >= step) {
            self.waiting.push_back((at, sent));
        }
        let Some(committed) = committed else { return };
        self.waiting.drain(..self.waiting.partition_point(|(_, offset)| *offset <= committed));
        self.recent.retain(|sample| at - sample.at <= WINDOW);
        self.recent.push_back(Sample { at, sent, committed, writes });
    }

    /// Returns the lag in words, and whether it counts as none.
    pub fn text(&self) -> Option<(String, bool)> {
        let (first, last) = (self.recent.front()?, self.recent.back()?);
        let (spent, gap) = (last.at - first.at, |it: &Sample| it.sent.saturating_sub(it.committed));
        let rate = (last.writes - first.writes) as f64 / spent.max(LEVEL).as_secs_f64();
        let lag = self.waiting.front().map_or(Duration::ZERO, |(since, _)| last.at - *since);
        // What was sent before the first look may be of any age.
        let is_known = spent >= LEVEL || gap(last) == 0 || last.committed >= first.sent;
        if lag < LEVEL {
            return is_known.then(|| (format!("caught up; {rate:.0} writes per second"), true));
        }
        let outlook = match gap(first).saturating_sub(gap(last)) {
            _ if spent < LEVEL => "catching up".to_owned(),
            _ if first.committed == last.committed => {
                "the cluster is not accepting data".to_owned()
            }
            0 => format!("not catching up; {rate:.0} writes per second"),
            gained => {
                let left = span(spent.mul_f64(gap(last) as f64 / gained as f64));
                format!("about {left} left; {rate:.0} writes per second")
            }
        };
        Some((format!("{} and {} behind, {outlook}", span(lag), rounded_size(gap(last))), false))
    }
}

/// Returns a duration for people, rounded.
pub fn span(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{} s", seconds.max(1)),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the text after one look each second, at these offsets: sent and committed.
    fn after(looks: &[(u64, Option<u64>)]) -> Option<String> {
        let (mut lag, start) = (Lag::default(), Instant::now());
        for (second, (sent, committed)) in (0..).zip(looks) {
            let writes = committed.unwrap_or(0) / 10;
            lag.note(start + Duration::from_secs(second), *sent, *committed, writes);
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
        for (looks, text) in cases {
            assert_eq!(after(looks).as_deref(), text);
        }
    }
}
