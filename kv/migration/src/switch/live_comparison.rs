//! Compares a master and its replica while the master accepts writes: first all keys, then
//! repeatedly those that have changed meanwhile, so that few remain once the master is fenced. A
//! difference is real only if the key has not changed by the time that the replica has caught up.

use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, Instant};

use anyhow::bail;
use client::Client;
use console::progress::Progress;

use super::changed_keys::ChangedKeys;
use super::{Options, format_seconds, refuse_differences};
use crate::compare::{DatabaseScan, Difference, Key, ServerPair, describe_key};
use crate::inventory::count_keys;

/// Number of changed keys above which they are compared before the initial scan continues.
const MAX_CHANGED_KEYS: usize = 200_000;
/// A round that takes less than this is good enough to stop.
const QUICK_ROUND: Duration = Duration::from_millis(50);
/// Number of rounds without improvement after which any round that fits the pause is accepted.
const ACCEPT_AFTER_ROUNDS: u32 = 2;
/// Number of rounds without improvement after which the switch fails.
const GIVE_UP_AFTER_ROUNDS: u32 = 10;
/// Number of large keys that are compared at a time.
const LARGE_KEYS_PER_BATCH: usize = 16;
/// How long a server that was fenced by hand is watched for writes.
pub const QUIET_PERIOD: Duration = Duration::from_secs(1);

const CATCHING_UP_MESSAGE: &str = "catching up, and comparing what has changed";

/// Waits until the replica (the second client) has everything that the master (the first) has now.
pub type CatchUp = Box<dyn FnMut(&mut [&mut Client; 2]) -> anyhow::Result<()> + Send>;

/// Statistics of a comparison.
#[derive(Clone, Default)]
pub struct CompareStats {
    pub keys: u64,
    /// Number of keys that differed in the last round, but had changed meanwhile.
    pub busy: usize,
    /// Large keys of which only a part was compared since they last changed.
    pub unfinished: BTreeSet<Key>,
}

/// The state of a comparison of two servers while the master accepts writes.
pub struct LiveComparison<'a> {
    pub pair: ServerPair<'a>,
    pub catch_up: CatchUp,
    pub changes: ChangedKeys,
    pub options: Options,
    pub stats: CompareStats,
    pub progress: Progress,
}

impl LiveComparison<'_> {
    /// Compares everything that is known to need it, including large keys in full.
    pub fn prepare(&mut self) -> anyhow::Result<()> {
        self.progress.begin(CATCHING_UP_MESSAGE);
        let compared = self.compare_changed_keys().and_then(|()| {
            self.progress
                .begin(&format!("comparing {} large keys again", self.stats.unfinished.len()));
            self.finish_large(None)?;
            self.progress.begin(CATCHING_UP_MESSAGE);
            self.compare_changed_keys()
        });
        // Clear the progress line, since a prompt or an error comes next.
        self.progress = Progress::default();
        compared.and_then(|()| self.compare_functions())
    }

    /// Compares the keys that have changed, but only the first chunk of large keys.
    pub fn compare_changed_keys(&mut self) -> anyhow::Result<()> {
        self.run_rounds_until_short(Self::scan_and_round)
    }

    /// Compares the remaining keys, once the master is fenced. Large keys are compared only up to
    /// the time `until`.
    pub fn finish(&mut self, until: Instant) -> anyhow::Result<()> {
        self.sync()?;
        self.changes.written = None;
        let fenced = Instant::now();
        // Keys still expire behind the fence, so repeat while some have changed during the round.
        while {
            self.scan_and_round()?;
            self.finish_large(Some(until))?;
            self.stats.busy > 0 && self.changes.written.is_none()
        } {}
        self.compare_functions()?;
        if self.options.fence_by_hand {
            std::thread::sleep(QUIET_PERIOD.saturating_sub(fenced.elapsed()));
        }
        self.sync()?;
        match &self.changes.written {
            Some(key) => {
                bail!(
                    "{} still accepts writes, for example to {}",
                    self.pair.clients[0].address(),
                    describe_key(key)
                )
            }
            None => Ok(()),
        }
    }

    /// Waits for the replica to catch up, and then reads the change feed.
    fn sync(&mut self) -> anyhow::Result<()> {
        (self.catch_up)(&mut self.pair.clients)?;
        self.changes.read()
    }

    fn compare_functions(&mut self) -> anyhow::Result<()> {
        if self.pair.compare_functions()?.is_empty() {
            return Ok(());
        }
        self.sync()?;
        refuse_differences(self.pair.compare_functions()?)
    }

    /// Compares the databases that need it as a whole, and then the keys that have changed or differed.
    /// Returns the number of keys.
    fn scan_and_round(&mut self) -> anyhow::Result<usize> {
        self.changes.read()?;
        let (databases, mut count) = (mem::take(&mut self.changes.databases), 0);
        if databases.is_empty() {
            return self.round();
        }
        (self.catch_up)(&mut self.pair.clients)?;
        let total = count_keys(self.pair.clients[0])?;
        for mut walk in databases.into_iter().map(DatabaseScan::new) {
            while let Some(mut keys) = walk.next_keys(&mut self.pair)? {
                keys.retain(|(_, name)| self.options.includes_key(name));
                count += keys.len();
                let found = self.pair.compare_keys(keys, None, || self.changes.read_if_due())?;
                self.changes.keys.extend(found.differences.into_iter().filter_map(|it| it.key));
                self.changes.read_if_due()?;
                if self.changes.keys.len() > MAX_CHANGED_KEYS {
                    self.run_rounds_until_short(Self::round)?;
                }
                self.progress.show(|| format!("compared {count} of about {total} keys"));
            }
        }
        self.stats.keys = self.stats.keys.max(count as u64);
        Ok(count + self.round()?)
    }

    /// Runs rounds until one is short enough that the next would fit into the pause of writes.
    fn run_rounds_until_short(
        &mut self,
        round: fn(&mut Self) -> anyhow::Result<usize>,
    ) -> anyhow::Result<()> {
        let (mut best, mut rounds_without_gain) = (Duration::MAX, 0);
        loop {
            let start = Instant::now();
            let count = round(self)?;
            let took = start.elapsed();
            self.progress.show(|| CATCHING_UP_MESSAGE.to_owned());
            (best, rounds_without_gain) =
                if took < best / 10 * 9 { (took, 0) } else { (best, rounds_without_gain + 1) };
            let fits = took < self.options.pause / 3 || self.options.compare;
            if fits && (took < QUICK_ROUND || rounds_without_gain >= ACCEPT_AFTER_ROUNDS) {
                return Ok(());
            }
            if rounds_without_gain >= GIVE_UP_AFTER_ROUNDS
                || rounds_without_gain > ACCEPT_AFTER_ROUNDS && took > self.options.pause * 2
            {
                bail!(
                    "keys change too fast for a pause of {}: it takes {} to catch up and to \
                     compare the {count} that change in that time. Choose a quieter time, or a \
                     longer --pause",
                    format_seconds(self.options.pause),
                    format_seconds(took),
                );
            }
        }
    }

    /// Compares the keys that have changed. Returns their number.
    fn round(&mut self) -> anyhow::Result<usize> {
        self.changes.read()?;
        let mut keys = Vec::from_iter(mem::take(&mut self.changes.keys));
        keys.retain(|(_, name)| self.options.includes_key(name));
        (self.catch_up)(&mut self.pair.clients)?;
        let count = keys.len();
        self.stats.busy = 0;
        self.compare(keys, Some(Instant::now())).map(|()| count)
    }

    fn finish_large(&mut self, until: Option<Instant>) -> anyhow::Result<()> {
        let large = Vec::from_iter(self.stats.unfinished.iter().cloned());
        for keys in large.chunks(LARGE_KEYS_PER_BATCH) {
            if until.is_some_and(|until| Instant::now() >= until) {
                break;
            }
            self.compare(keys.to_vec(), until)?;
        }
        Ok(())
    }

    /// Fails if a key really differs.
    fn compare(&mut self, keys: Vec<Key>, until: Option<Instant>) -> anyhow::Result<()> {
        for key in &keys {
            self.stats.unfinished.remove(key);
        }
        let found = self.pair.compare_keys(keys, until, || self.changes.read_if_due())?;
        self.stats.unfinished.extend(found.unfinished);
        // Read the suspects again, since the feed does not report a key that expired between two
        // requests.
        let suspects = self.retain_unchanged(found.differences)?;
        let suspects = Vec::from_iter(suspects.into_iter().filter_map(|it| it.key));
        let found = self.pair.compare_keys(suspects, None, || self.changes.read_if_due())?;
        let real = self.retain_unchanged(found.differences)?;
        if !real.is_empty() {
            self.progress = Progress::default();
        }
        refuse_differences(real)
    }

    /// Returns the differences whose keys have not changed.
    fn retain_unchanged(&mut self, mut all: Vec<Difference>) -> anyhow::Result<Vec<Difference>> {
        if !all.is_empty() {
            self.sync()?;
        }
        let before = all.len();
        all.retain(|it| !it.key.as_ref().is_some_and(|key| self.changes.affects(key)));
        self.stats.busy += before - all.len();
        Ok(all)
    }
}
