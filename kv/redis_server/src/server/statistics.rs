//! Counts what the clients of this node do. Each request passes here, so counting must not
//! allocate, hash or read a clock, except when a command or an error comes for the first time.

use std::collections::BTreeMap;

use servers::histogram::Histogram;
use states::{Micros, Time};

/// Maximum number of error codes that are told apart, since scripts can invent them.
const MAX_ERROR_CODES: usize = 128;
/// Maximum size of an error code, in bytes.
const MAX_ERROR_CODE_BYTES: usize = 32;

/// Counts since the node's start or the last `CONFIG RESETSTAT`.
#[derive(Default)]
pub struct Statistics {
    pub connections: u64,
    /// Connections without encryption, at the ports for clients and for Sentinel clients.
    pub plaintext_connections: u64,
    /// Logins with a password that is not its user's newest.
    pub older_password_logins: u64,
    /// Connections beyond `max_clients`.
    pub rejected_connections: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Batches with writes that were refused, or whose outcome is unknown.
    pub failed_proposals: u64,
    /// Batches of reads that were refused.
    pub failed_reads: u64,
    pub errors: u64,
    pub errors_by_code: BTreeMap<String, u64>,
    /// Commands, received bytes and sent bytes per second, between the last two samples.
    pub rates: [u64; 3],
    sampled: Option<(Time, [u64; 3])>,
    commands: Vec<(&'static str, CommandStats)>,
    /// Indexes into `commands`, keyed by the address and length of the name, which are faster to
    /// compare than its text.
    indexes: BTreeMap<(usize, usize), usize>,
    /// The index of the last command counted, which is often also the next one.
    last: usize,
}

/// The statistics of one command.
#[derive(Default)]
pub struct CommandStats {
    pub count: u64,
    /// Number of the requests in `count` that got an error reply.
    pub failed: u64,
    /// Number of requests that were malformed or denied. These are not included in `count`.
    pub rejected: u64,
    /// The times from arrival to reply.
    pub times: Histogram,
}

impl CommandStats {
    pub fn add(&mut self, other: &CommandStats) {
        self.count += other.count;
        self.failed += other.failed;
        self.rejected += other.rejected;
        self.times.add(&other.times);
    }
}

impl Statistics {
    /// Counts a request that got this reply after `took`. `executed` is the command that ran; after
    /// an error, `rejected` returns the one that was refused instead.
    #[inline]
    pub fn count(
        &mut self,
        executed: Option<&'static str>,
        rejected: impl FnOnce() -> Option<&'static str>,
        reply: &[u8],
        took: Micros,
    ) {
        let error = reply.strip_prefix(b"-");
        if let Some(name) = executed {
            let calls = self.calls(name);
            calls.count += 1;
            calls.failed += u64::from(error.is_some());
            calls.times.record(took);
        }
        if let Some(error) = error {
            self.count_error(error);
            if let Some(name) = rejected() {
                self.calls(name).rejected += 1;
            }
        }
    }

    fn calls(&mut self, name: &'static str) -> &mut CommandStats {
        if !self.commands.get(self.last).is_some_and(|(last, _)| std::ptr::eq(*last, name)) {
            self.last = self.index_of(name);
        }
        &mut self.commands[self.last].1
    }

    fn index_of(&mut self, name: &'static str) -> usize {
        *self.indexes.entry((name.as_ptr().addr(), name.len())).or_insert_with(|| {
            self.commands.push((name, CommandStats::default()));
            self.commands.len() - 1
        })
    }

    fn count_error(&mut self, error: &[u8]) {
        self.errors += 1;
        let word = error.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let is_letter = |byte: &u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_');
        let is_code =
            (1..=MAX_ERROR_CODE_BYTES).contains(&word.len()) && word.iter().all(is_letter);
        let code = str::from_utf8(word).ok().filter(|_| is_code).unwrap_or("ERR");
        if let Some(count) = self.errors_by_code.get_mut(code) {
            *count += 1;
        } else if self.errors_by_code.len() < MAX_ERROR_CODES {
            self.errors_by_code.insert(code.to_owned(), 1);
        }
    }

    /// Updates the rates.
    pub fn sample(&mut self, now: Time) {
        let totals = [self.total().count, self.received_bytes, self.sent_bytes];
        if let Some((then, before)) = self.sampled.replace((now, totals)) {
            let micros = (now - then).0.max(1);
            self.rates = std::array::from_fn(|at| (totals[at] - before[at]) * 1_000_000 / micros);
        }
    }

    /// Returns the commands that were used.
    pub fn commands(&self) -> BTreeMap<&'static str, CommandStats> {
        // The same name may be stored at several addresses, so merge by text.
        let mut by_name = BTreeMap::<_, CommandStats>::new();
        for (name, calls) in &self.commands {
            by_name.entry(*name).or_default().add(calls);
        }
        by_name
    }

    /// Returns the sum of all commands.
    pub fn total(&self) -> CommandStats {
        let mut total = CommandStats::default();
        self.commands.iter().for_each(|(_, calls)| total.add(calls));
        total
    }
}
