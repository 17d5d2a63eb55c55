//! One run of a transaction: the view that it reads, what it has read there, and what it will write.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeToInclusive;

use bytes::Bytes;

use crate::Level;
use crate::batteries::Error;
use crate::batteries::machine::{Blocks, Contents, Scan, View, all_pages};
use crate::batteries::wire::commit::{Commit, MAX_BYTES_READ, MAX_READS, MAX_WRITES, Range, Step};
use crate::batteries::wire::{Pair, Read};

#[derive(Debug, Default)]
pub struct Attempt {
    view: View,
    maps: BTreeMap<Bytes, MapAccess>,
    pub steps: Vec<Step>,
}

/// The prefix of a [`Range`], and the key after which it starts.
type RangeStart = (String, Option<String>);

/// What an attempt has done with one map.
#[derive(Debug, Default)]
struct MapAccess {
    read_keys: BTreeSet<Bytes>,
    has_read_all: bool,
    /// The last key of each range that was read. Ranges that touch are merged.
    ranges: BTreeMap<RangeStart, Option<String>>,
    /// `None` removes a key.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The key of each write, in their order.
    history: Vec<Bytes>,
    /// The number of writes that the view's draft of this map has.
    drafted: usize,
    /// The number of writes before the length was last read. The length depends on whether their
    /// keys were present.
    counted: Option<usize>,
}

impl Attempt {
    pub fn new(view: View) -> Attempt {
        Attempt { view, ..Attempt::default() }
    }

    pub fn get(&mut self, map: &Bytes, key: Bytes) -> Result<Option<Bytes>, Error> {
        let access = self.maps.entry(map.clone()).or_default();
        if let Some(written) = access.writes.get(&key) {
            return Ok(written.clone());
        }
        access.read_keys.insert(key.clone());
        self.view.read(|contents| Ok(contents.objects.map(map)?.value(&key).cloned()))
    }

    pub fn len(&mut self, map: &Bytes) -> Result<u64, Error> {
        self.read_with_own_writes(map, |pairs, access| {
            access.counted = Some(access.history.len());
            pairs.len()
        })
    }

    pub fn entries(&mut self, map: &Bytes) -> Result<Vec<Pair>, Error> {
        self.read_with_own_writes(map, |pairs, access| {
            access.has_read_all = true;
            pairs.after(None).cloned().collect()
        })
    }

    pub fn scan(
        &mut self,
        map: &Bytes,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Pair>, Error> {
        self.read_with_own_writes(map, |pairs, access| {
            let scan = Scan::new(pairs, prefix.as_bytes(), after.map(str::as_bytes));
            let found = Vec::from_iter(scan.take(limit));
            if limit > 0 {
                let last = found.get(limit - 1).map(|(text, _)| String::from_utf8_lossy(text));
                access.add_range((prefix.into(), after.map(Into::into)), last.map(Into::into));
            }
            found.into_iter().map(|(_, pair)| pair.clone()).collect()
        })
    }

    pub fn write(&mut self, map: &Bytes, key: Bytes, value: Option<Bytes>) {
        let access = self.maps.entry(map.clone()).or_default();
        access.history.push(key.clone());
        access.writes.insert(key, value);
    }

    pub fn has_writes(&self) -> bool {
        !self.steps.is_empty() || self.maps.values().any(|access| !access.writes.is_empty())
    }

    /// Returns the commit, which has no priority yet.
    pub fn into_commit(self) -> Result<Commit, Error> {
        let writes = self.maps.iter().flat_map(|(map, access)| {
            access.writes.iter().map(|(key, value)| (map.clone(), key.clone(), value.clone()))
        });
        let writes = Vec::from_iter(writes);
        if writes.len() + self.steps.len() > MAX_WRITES {
            let why = format!("it writes over {MAX_WRITES} keys and items");
            return Err(Error::TransactionTooLarge(why));
        }
        let conditions = self.view.read(|Contents { objects, .. }| {
            let maps = self.maps.iter().map(|(map, access)| Ok((map, access, objects.map(map)?)));
            let maps = maps.collect::<Result<Vec<_>, Error>>()?;
            let reads = maps.into_iter().flat_map(|(map, access, pairs)| {
                access.reads(pairs, objects.level()).map(|read| (map.clone(), read))
            });
            objects.conditions(reads).ok_or_else(|| {
                let size = MAX_BYTES_READ >> 20;
                let why = format!("it writes, and reads over {MAX_READS} keys or {size} MiB");
                Error::TransactionTooLarge(why)
            })
        })?;
        Ok(Commit { conditions, writes, priority: None, steps: self.steps })
    }

    fn read_with_own_writes<T>(
        &mut self,
        map: &Bytes,
        read: impl FnOnce(&Blocks<Pair>, &mut MapAccess) -> T,
    ) -> Result<T, Error> {
        let access = self.maps.entry(map.clone()).or_default();
        self.view.read(|Contents { objects, drafts }| {
            let stored = objects.map(map)?;
            if access.history.is_empty() {
                return Ok(read(stored, access));
            }
            let draft = drafts.entry(map.clone()).or_insert_with(|| stored.clone());
            for key in &access.history[access.drafted..] {
                draft.put(key.clone(), access.writes[key].clone());
            }
            access.drafted = access.history.len();
            Ok(read(draft, access))
        })
    }
}

impl MapAccess {
    fn add_range(&mut self, start: RangeStart, last: Option<String>) {
        let before = self.ranges.range_mut(RangeToInclusive { end: &start }).next_back();
        match before.filter(|((prefix, _), _)| *prefix == start.0) {
            Some((_, None)) => {}
            Some((_, end)) if *end >= start.1 => {
                *end = last.and_then(|last| end.take().max(Some(last)));
            }
            _ => drop(self.ranges.insert(start, last)),
        }
    }

    /// Returns the reads of the stored map on which the attempt's results depend.
    fn reads(&self, stored: &Blocks<Pair>, level: Level) -> impl Iterator<Item = Read> {
        // Below level 15 there are no ranges, so a scan depends on the whole map.
        let needs_all = self.has_read_all || (level < Level::FIFTEENTH && !self.ranges.is_empty());
        let counted = BTreeSet::from_iter(&self.history[..self.counted.unwrap_or(0)]);
        let counted = counted.into_iter().filter(|key| !self.read_keys.contains(*key));
        let ranges = self.ranges.clone().into_iter();
        let parts = (self.read_keys.iter().cloned().map(Read::Get))
            .chain(self.counted.map(|_| Read::Length))
            .chain(counted.cloned().map(Read::Contains))
            .chain(
                ranges.map(|((prefix, after), last)| Read::Range(Range { prefix, after, last })),
            );
        let (all, parts) = (needs_all.then(|| all_pages(stored)), (!needs_all).then_some(parts));
        all.into_iter().flatten().chain(parts.into_iter().flatten())
    }
}
