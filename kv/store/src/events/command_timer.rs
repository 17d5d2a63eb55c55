//! Finds the commands that take long to execute. Reading the clock for each would slow `SET` down,
//! so quick commands share a reading until the meter says that they have done some work.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use crate::events::counts::Count;
use crate::memory::hasher::hash;
use crate::protocol::arguments::Arguments;
use crate::protocol::reply;

/// The work after which the clock is read, in steps of the meter: about 0.1 ms at most.
const LAP: usize = 4096;
/// Maximum number of reports that wait to be taken.
const MAX_REPORTS: usize = 1024;
/// Maximum number of words in a report, and of bytes in a word.
const MAX_WORDS: usize = 32;
const MAX_WORD: usize = 128;

/// The request that stands for a slow transaction without a slow command.
pub const EXEC: &[u8] = b"\x01\x04EXEC";

/// A command that has been executed.
#[derive(Debug)]
pub struct Timed {
    /// Its name.
    pub name: &'static str,
    /// Its request, shortened, as a reply.
    pub words: Vec<u8>,
    /// See [`fingerprint`].
    pub fingerprint: u64,
    /// Its duration, in microseconds.
    pub took: u64,
    /// Its work by the meter, or 0.
    pub steps: usize,
    /// When it ended.
    pub ended: Instant,
}

impl Timed {
    /// Describes a command that has just ended. Words after the first `shown` are redacted.
    pub fn new(name: &'static str, request: Arguments, shown: usize, took: u64) -> Timed {
        let (count, fingerprint, mut words) = (request.len(), fingerprint(&request), Vec::new());
        let out = &mut words;
        reply::array(out, count.min(MAX_WORDS));
        for (number, word) in request.take(MAX_WORDS).enumerate() {
            if number + 1 == MAX_WORDS && count > MAX_WORDS {
                reply::bulk(out, format!("... ({} more arguments)", count - number).as_bytes());
            } else if number >= shown {
                reply::bulk(out, b"(redacted)");
            } else if word.len() > MAX_WORD {
                let rest = format!("... ({} more bytes)", word.len() - MAX_WORD);
                reply::bulk(out, &[&word[..MAX_WORD], rest.as_bytes()].concat());
            } else {
                reply::bulk(out, word);
            }
        }
        Timed { name, words, fingerprint, took, steps: 0, ended: Instant::now() }
    }
}

/// Returns a hash of a request's ends, by which a connection recognizes its own.
pub fn fingerprint(request: &Arguments) -> u64 {
    let bytes = request.bytes();
    let part = bytes.len().min(MAX_WORD);
    hash(hash(bytes.len() as u64, &bytes[..part]), &bytes[bytes.len() - part..])
}

/// Reads no clock until it has a threshold. Times are in microseconds.
#[derive(Debug, Default)]
pub struct Stopwatch {
    epoch: OnceLock<Instant>,
    threshold: Count,
    /// When the present lap began, and its work so far.
    begun: Count,
    steps: Count,
    /// When the last reported command ended.
    reported: Count,
    reports: Mutex<VecDeque<Timed>>,
}

impl Stopwatch {
    /// Has the commands reported that take at least this long.
    pub fn set_threshold(&self, threshold: u64) {
        self.epoch.get_or_init(Instant::now);
        self.threshold.set(threshold);
    }

    /// Takes the reports, oldest first.
    pub fn take(&self) -> VecDeque<Timed> {
        std::mem::take(&mut self.reports())
    }

    fn reports(&self) -> MutexGuard<'_, VecDeque<Timed>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a lap, and returns the time.
    pub(crate) fn restart(&self) -> Option<u64> {
        self.steps.set(0);
        self.begun.set(self.epoch.get()?.elapsed().as_micros() as u64);
        Some(self.begun.get())
    }

    /// Notes a command's work. Returns its duration if it is to be reported.
    #[inline]
    pub(crate) fn after_command(&self, is_quick: bool, steps: usize) -> Option<u64> {
        if !is_quick || steps >= LAP {
            return self.excess_since(self.begun.get());
        }
        self.steps.add(steps);
        if self.steps.get() >= LAP as u64 {
            self.restart();
        }
        None
    }

    /// Reports a slow transaction, unless one of its commands was reported.
    pub(crate) fn after_transaction(&self, begun: Option<u64>, steps: usize) {
        let unreported = begun.filter(|begun| self.reported.get() <= *begun);
        if let Some(took) = unreported.and_then(|begun| self.excess_since(begun)) {
            self.report(Timed { steps, ..Timed::new("exec", Arguments::again(EXEC), 1, took) });
        }
    }

    fn excess_since(&self, begun: u64) -> Option<u64> {
        self.restart()?.checked_sub(begun).filter(|took| *took >= self.threshold.get())
    }

    pub(crate) fn report(&self, timed: Timed) {
        self.reported.set(self.begun.get());
        let mut reports = self.reports();
        if reports.len() == MAX_REPORTS {
            reports.pop_front();
        }
        reports.push_back(timed);
    }
}
