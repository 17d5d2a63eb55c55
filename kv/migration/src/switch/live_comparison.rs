//! Compares a master and its replica while the master takes writes: first all keys, then again and
//! again those that have changed meanwhile, so that few are left behind the fence. A difference is
//! real only if the key has not changed by the time that the replica has caught up.

use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, Instant};

use anyhow::bail;
use client::Client;
use console::progress::Progress;

use super::changed_keys::Changes;
use super::{Options, refuse_differences, seconds};
use crate::compare::{Difference, Key, Pair, Walk, named};
use crate::inventory::count_keys;

/// Number of changed keys at which they go before those that were never compared.
const MOST_CHANGED: usize = 200_000;
/// A round that is as quick as this needs no other after it.
const QUICK: Duration = Duration::from_millis(50);
/// Number of rounds without gain after which a passable one will do, and after which none is hoped for.
const PASSABLE_AFTER: u32 = 2;
const HOPELESS_AFTER: u32 = 10;
/// Number of large keys that are begun at a time.
const LARGE_KEYS: usize = 16;
/// Time for which a server that was fenced by hand is watched for writes.
pub const QUIET: Duration = Duration::from_secs(1);

const CHANGED: &str = "catching up, and comparing what has changed";

/// Waits until the replica, the second, has all that the master has now.
pub type CatchUp = Box<dyn FnMut(&mut [&mut Client; 2]) -> anyhow::Result<()> + Send>;

/// What was compared.
#[derive(Clone, Default)]
pub struct Tally {
    pub keys: u64,
    /// The keys that differed in the last round, but had changed meanwhile.
    pub busy: usize,
    /// Large keys of which only a part was compared since they last changed.
    pub unfinished: BTreeSet<Key>,
}

pub struct Tracker<'a> {
    pub pair: Pair<'a>,
    pub catch_up: CatchUp,
    pub changes: Changes,
    pub options: Options,
    pub tally: Tally,
    pub progress: Progress,
}

impl Tracker<'_> {
    /// Compares all that is known to need it, large keys to their ends.
    pub fn prepare(&mut self) -> anyhow::Result<()> {
        self.progress.begin(CHANGED);
        let compared = self.keep_up().and_then(|()| {
            self.progress
                .begin(&format!("comparing {} large keys again", self.tally.unfinished.len()));
            self.finish_large(None)?;
            self.progress.begin(CHANGED);
            self.keep_up()
        });
        // A question or an error comes next.
        self.progress = Progress::default();
        compared.and_then(|()| self.functions())
    }

    /// Compares what has changed, but of large keys only the first part.
    pub fn keep_up(&mut self) -> anyhow::Result<()> {
        self.settle(Self::scan_and_round)
    }

    /// Compares the rest, once the master is fenced. Large keys get the time `until` then.
    pub fn finish(&mut self, until: Instant) -> anyhow::Result<()> {
        self.sync()?;
        self.changes.written = None;
        let fenced = Instant::now();
        // Keys still expire, so some may be busy.
        while {
            self.scan_and_round()?;
            self.finish_large(Some(until))?;
            self.tally.busy > 0 && self.changes.written.is_none()
        } {}
        self.functions()?;
        if self.options.fence_by_hand {
            std::thread::sleep(QUIET.saturating_sub(fenced.elapsed()));
        }
        self.sync()?;
        match &self.changes.written {
            Some(key) => {
                bail!(
                    "{} still accepts writes, for example to {}",
                    self.pair.clients[0].address(),
                    named(key)
                )
            }
            None => Ok(()),
        }
    }

    fn sync(&mut self) -> anyhow::Result<()> {
        (self.catch_up)(&mut self.pair.clients)?;
        self.changes.read()
    }

    fn functions(&mut self) -> anyhow::Result<()> {
        if self.pair.functions()?.is_empty() {
            return Ok(());
        }
        self.sync()?;
        refuse_differences(self.pair.functions()?)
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
        for mut walk in databases.into_iter().map(Walk::new) {
            while let Some(mut keys) = walk.more(&mut self.pair)? {
                keys.retain(|(_, name)| self.options.wants(name));
                count += keys.len();
                let found = self.pair.keys(keys, None, || self.changes.read_if_due())?;
                self.changes.keys.extend(found.differences.into_iter().filter_map(|it| it.key));
                self.changes.read_if_due()?;
                if self.changes.keys.len() > MOST_CHANGED {
                    self.settle(Self::round)?;
                }
                self.progress.show(|| format!("compared {count} of about {total} keys"));
            }
        }
        self.tally.keys = self.tally.keys.max(count as u64);
        Ok(count + self.round()?)
    }

    /// Makes rounds until one is so short that the next would fit behind the fence.
    fn settle(&mut self, round: fn(&mut Self) -> anyhow::Result<usize>) -> anyhow::Result<()> {
        let (mut best, mut in_vain) = (Duration::MAX, 0);
        loop {
            let start = Instant::now();
            let count = round(self)?;
            let took = start.elapsed();
            self.progress.show(|| CHANGED.to_owned());
            (best, in_vain) = if took < best / 10 * 9 { (took, 0) } else { (best, in_vain + 1) };
            let fits = took < self.options.pause / 3 || self.options.compare;
            if fits && (took < QUICK || in_vain >= PASSABLE_AFTER) {
                return Ok(());
            }
            if in_vain >= HOPELESS_AFTER
                || in_vain > PASSABLE_AFTER && took > self.options.pause * 2
            {
                bail!(
                    "keys change too fast for a pause of {}: it takes {} to catch up and to \
                     compare the {count} that change in that time. Choose a quieter time, or a \
                     longer --pause",
                    seconds(self.options.pause),
                    seconds(took),
                );
            }
        }
    }

    /// Compares the keys that have changed. Returns their number.
    fn round(&mut self) -> anyhow::Result<usize> {
        self.changes.read()?;
        let mut keys = Vec::from_iter(mem::take(&mut self.changes.keys));
        keys.retain(|(_, name)| self.options.wants(name));
        (self.catch_up)(&mut self.pair.clients)?;
        let count = keys.len();
        self.tally.busy = 0;
        self.compare(keys, Some(Instant::now())).map(|()| count)
    }

    fn finish_large(&mut self, until: Option<Instant>) -> anyhow::Result<()> {
        let large = Vec::from_iter(self.tally.unfinished.iter().cloned());
        for keys in large.chunks(LARGE_KEYS) {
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
            self.tally.unfinished.remove(key);
        }
        let found = self.pair.keys(keys, until, || self.changes.read_if_due())?;
        self.tally.unfinished.extend(found.unfinished);
        // No change tells of a key that has expired between two requests, so they are read again.
        let suspects = self.unexplained(found.differences)?;
        let suspects = Vec::from_iter(suspects.into_iter().filter_map(|it| it.key));
        let found = self.pair.keys(suspects, None, || self.changes.read_if_due())?;
        let real = self.unexplained(found.differences)?;
        if !real.is_empty() {
            self.progress = Progress::default();
        }
        refuse_differences(real)
    }

    /// Returns the differences whose keys have not changed.
    fn unexplained(&mut self, mut all: Vec<Difference>) -> anyhow::Result<Vec<Difference>> {
        if !all.is_empty() {
            self.sync()?;
        }
        let before = all.len();
        all.retain(|it| !it.key.as_ref().is_some_and(|key| self.changes.concern(key)));
        self.tally.busy += before - all.len();
        Ok(all)
    }
}
