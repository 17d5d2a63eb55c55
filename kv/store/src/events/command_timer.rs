//! Detects slow commands. Reading the clock for every command would slow `SET` down, so quick
//! commands share one reading until their metered work adds up to a threshold.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use crate::events::counts::Count;
use crate::memory::hasher::hash;
use crate::protocol::arguments::Arguments;
use crate::protocol::reply;

/// The number of metered steps after which the clock is read, about 0.1 ms at most.
const STEPS_PER_CLOCK_READ: usize = 4096;
/// Maximum number of reports that wait to be taken.
const MAX_REPORTS: usize = 1024;
/// Maximum number of words in a report, and of bytes in a word.
const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;

/// The request that is reported for a slow transaction in which no single command was slow.
pub const EXEC: &[u8] = b"\x01\x04EXEC";

/// The report of a slow command.
#[derive(Debug)]
pub struct SlowCommand {
    /// Its name.
    pub name: &'static str,
    /// The shortened request, encoded as a RESP array.
    pub words: Vec<u8>,
    /// See [`fingerprint`].
    pub fingerprint: u64,
    /// Its duration, in microseconds.
    pub took: u64,
    /// The metered work in steps, or 0 if it is unknown.
    pub steps: usize,
    /// When it ended.
    pub ended: Instant,
}

impl SlowCommand {
    /// Describes a command that has just ended. Words after the first `shown` are redacted.
    pub fn new(name: &'static str, request: Arguments, shown: usize, took: u64) -> SlowCommand {
        let (count, fingerprint, mut words) = (request.len(), fingerprint(&request), Vec::new());
        let out = &mut words;
        reply::array(out, count.min(MAX_WORDS));
        for (number, word) in request.take(MAX_WORDS).enumerate() {
            if number + 1 == MAX_WORDS && count > MAX_WORDS {
                reply::bulk(out, format!("... ({} more arguments)", count - number).as_bytes());
            } else if number >= shown {
                reply::bulk(out, b"(redacted)");
            } else if word.len() > MAX_WORD_BYTES {
                let rest = format!("... ({} more bytes)", word.len() - MAX_WORD_BYTES);
                reply::bulk(out, &[&word[..MAX_WORD_BYTES], rest.as_bytes()].concat());
            } else {
                reply::bulk(out, word);
            }
        }
        SlowCommand { name, words, fingerprint, took, steps: 0, ended: Instant::now() }
    }
}

/// Returns a hash of the first and last bytes of a request. A connection uses it to recognize the
/// reports of its own requests.
pub fn fingerprint(request: &Arguments) -> u64 {
    let bytes = request.bytes();
    let part = bytes.len().min(MAX_WORD_BYTES);
    hash(hash(bytes.len() as u64, &bytes[..part]), &bytes[bytes.len() - part..])
}

/// Measures the duration of commands, in microseconds. It reads no clock until a threshold is set.
#[derive(Debug, Default)]
pub struct CommandTimer {
    epoch: OnceLock<Instant>,
    threshold: Count,
    /// When the current measurement began. `steps` is the work done since then.
    started_at: Count,
    steps: Count,
    /// When the last reported command ended.
    last_reported_at: Count,
    reports: Mutex<VecDeque<SlowCommand>>,
}

impl CommandTimer {
    /// Sets the duration from which a command is reported as slow.
    pub fn set_threshold(&self, threshold: u64) {
        self.epoch.get_or_init(Instant::now);
        self.threshold.set(threshold);
    }

    /// Takes the reports, oldest first.
    pub fn take(&self) -> VecDeque<SlowCommand> {
        std::mem::take(&mut self.reports())
    }

    fn reports(&self) -> MutexGuard<'_, VecDeque<SlowCommand>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a new measurement, and returns the current time.
    pub(crate) fn restart(&self) -> Option<u64> {
        self.steps.set(0);
        self.started_at.set(self.epoch.get()?.elapsed().as_micros() as u64);
        Some(self.started_at.get())
    }

    /// Adds the work of a finished command. Returns its duration if it must be reported as slow.
    #[inline]
    pub(crate) fn after_command(&self, is_quick: bool, steps: usize) -> Option<u64> {
        if !is_quick || steps >= STEPS_PER_CLOCK_READ {
            return self.slow_duration_since(self.started_at.get());
        }
        self.steps.add(steps);
        if self.steps.get() >= STEPS_PER_CLOCK_READ as u64 {
            self.restart();
        }
        None
    }

    /// Reports a slow transaction, unless one of its commands was reported.
    pub(crate) fn after_transaction(&self, started_at: Option<u64>, steps: usize) {
        let unreported = started_at.filter(|started_at| self.last_reported_at.get() <= *started_at);
        if let Some(took) = unreported.and_then(|started_at| self.slow_duration_since(started_at)) {
            self.report(SlowCommand {
                steps,
                ..SlowCommand::new("exec", Arguments::decode_unchecked(EXEC), 1, took)
            });
        }
    }

    fn slow_duration_since(&self, started_at: u64) -> Option<u64> {
        self.restart()?.checked_sub(started_at).filter(|took| *took >= self.threshold.get())
    }

    pub(crate) fn report(&self, timed: SlowCommand) {
        self.last_reported_at.set(self.started_at.get());
        let mut reports = self.reports();
        if reports.len() == MAX_REPORTS {
            reports.pop_front();
        }
        reports.push_back(timed);
    }
}
