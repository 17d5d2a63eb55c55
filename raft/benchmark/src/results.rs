//! Results of a load. Errors, unanswered requests and lost connections are counted from the first
//! request on, even before the measured time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use console::text;
use hdrhistogram::Histogram;

use crate::machine::Usage;
use crate::replies::ReplyOutcome;

/// Maximum number of different words that are counted separately. The rest count as [`OTHER`].
const MOST_WORDS: usize = 50;
const OTHER: &str = "others";

/// Results of a load.
#[derive(Clone, Debug)]
pub struct LoadResults {
    /// Start and end of the measured time, in nanoseconds since the load began. Both are `u64::MAX`
    /// until the measured time begins.
    pub window: Range<u64>,
    /// Number of requests that were answered within the measured time, without those answered by an
    /// error.
    pub operations: u64,
    /// Number of these operations that found nothing: `GET` of a key that does not exist.
    pub nothing: u64,
    /// Length of the measured time. Shorter than requested if the load was stopped or lost all
    /// connections.
    pub time: Duration,
    /// Latencies of the requests that were due within the measured time, in nanoseconds. An
    /// unanswered request counts with its age when it was given up.
    pub latencies: Histogram<u64>,
    /// Longest time from when a request was due until it was answered, even by an error, or given
    /// up, in nanoseconds.
    pub longest_wait: u64,
    /// Number of error replies, by first word.
    pub errors: BTreeMap<String, u64>,
    /// Text of the first error reply, with control characters escaped.
    pub first_error: Option<String>,
    /// Number of requests that had no answer when the load ended or their connection was lost.
    pub unanswered: u64,
    /// Number of lost connections, by reason.
    pub lost: BTreeMap<String, u64>,
    /// Use of the machine during the measured time. `None` until the load has ended.
    pub usage: Option<Usage>,
}

impl Default for LoadResults {
    fn default() -> LoadResults {
        let hour = 3_600_000_000_000;
        LoadResults {
            window: u64::MAX..u64::MAX,
            operations: 0,
            nothing: 0,
            time: Duration::ZERO,
            latencies: Histogram::new_with_max(hour, 3).expect("bounds that are in order"),
            longest_wait: 0,
            errors: BTreeMap::new(),
            first_error: None,
            unanswered: 0,
            lost: BTreeMap::new(),
            usage: None,
        }
    }
}

impl LoadResults {
    /// Returns the operations per second.
    pub fn rate(&self) -> f64 {
        let seconds = self.time.as_secs_f64();
        if seconds > 0.0 { self.operations as f64 / seconds } else { 0.0 }
    }

    /// Returns the latency that this share of the requests did not exceed, in microseconds.
    pub fn latency_quantile(&self, share: f64) -> f64 {
        self.latencies.value_at_quantile(share) as f64 / 1e3
    }

    /// Returns the user and system time of the servers per operation, if it is known.
    pub fn cpu_per_operation(&self) -> Option<Duration> {
        let servers = self.usage?.servers?;
        (self.operations > 0).then(|| servers.cpu.div_f64(self.operations as f64))
    }

    /// Returns what went wrong, if it makes these results unrepresentative of the servers.
    pub fn problem(&self) -> Option<String> {
        if let Some((reason, _)) = self.lost.iter().max_by_key(|(_, count)| **count) {
            let all: u64 = self.lost.values().sum();
            let plural = if all == 1 { "connection was" } else { "connections were" };
            return Some(format!("{all} {plural} lost: {reason}"));
        }
        if self.unanswered > 0 {
            let plural = if self.unanswered == 1 { "request" } else { "requests" };
            return Some(format!("{} {plural} had no answer in time", self.unanswered));
        }
        let error = self.first_error.as_ref().filter(|_| self.operations == 0)?;
        Some(format!("every reply was an error: {error}"))
    }

    /// Records a reply at `now` to a request that was due at `due`.
    pub fn record_reply(&mut self, due: u64, now: u64, outcome: ReplyOutcome<'_>) {
        self.longest_wait = self.longest_wait.max(now - due);
        if let ReplyOutcome::Refused(text) = outcome {
            let text = text::plain(&String::from_utf8_lossy(text));
            count(&mut self.errors, text.split_whitespace().next().unwrap_or_default());
            self.first_error.get_or_insert(text);
            return;
        }
        if self.window.contains(&now) {
            self.operations += 1;
            self.nothing += u64::from(outcome == ReplyOutcome::Nothing);
        }
        if due >= self.window.start {
            self.latencies.saturating_record(now - due);
        }
    }

    /// Records that a request that was due at `due` will never be answered.
    pub fn record_unanswered(&mut self, due: u64, now: u64) {
        self.unanswered += 1;
        self.longest_wait = self.longest_wait.max(now.saturating_sub(due));
        if due >= self.window.start {
            self.latencies.saturating_record(now.saturating_sub(due));
        }
    }

    /// Records the loss of a connection.
    pub fn record_lost_connection(&mut self, reason: &str) {
        count(&mut self.lost, reason);
    }
}

fn count(counts: &mut BTreeMap<String, u64>, word: &str) {
    let is_known = counts.contains_key(word) || counts.len() < MOST_WORDS;
    *counts.entry(if is_known { word } else { OTHER }.to_owned()).or_default() += 1;
}
