//! A stream in memory. Its blocks of entries and all of its groups lie in one [`SortedMap`] map, so
//! a clone, a snapshot and a digest need to know of neither. Where blocks end is replicated state.
//!
//! | key | value |
//! |---|---|
//! | 0, an id | a [block](block) of the entries from that id on |
//! | 1, a group's name | its number and its position |
//! | 2, a group's number, ... | its [consumers and pending entries](groups) |

mod block;
pub mod groups;

use std::fmt;
use std::ops::{Range, RangeInclusive};

use block::Block;
pub use block::Entry;
use machine::defrag::{Defragment, Pass};

use crate::memory::element::{Element, End};
use crate::memory::sorted_map::SortedMap;

const BLOCKS: u8 = 0;

/// The id of an entry: milliseconds in the upper half, and a sequence number in the lower.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub(crate) u128);

impl Id {
    pub(crate) const ZERO: Id = Id(0);
    pub(crate) const MAX: Id = Id(u128::MAX);

    pub(crate) fn new(millis: u64, sequence: u64) -> Id {
        Id(u128::from(millis) << 64 | u128::from(sequence))
    }

    pub(crate) fn halves(self) -> [u64; 2] {
        [(self.0 >> 64) as u64, self.0 as u64]
    }

    pub(crate) fn next(self) -> Option<Id> {
        self.0.checked_add(1).map(Id)
    }

    /// Returns all higher ids.
    pub(crate) fn after(self) -> RangeInclusive<Id> {
        self.next().map_or(Id::MAX..=Id::ZERO, |next| next..=Id::MAX)
    }

    /// Decodes the id at the end of a key.
    fn of_key(key: &[u8]) -> Id {
        Id(key.last_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes)))
    }

    fn to_key(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.0.to_be_bytes()].concat()
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [millis, sequence] = self.halves();
        write!(f, "{millis}-{sequence}")
    }
}

#[derive(Clone, Debug, Default)]
pub struct Stream {
    pub key: Box<[u8]>,
    /// Number of entries.
    pub len: u64,
    /// The highest id that was ever given out.
    pub last: Id,
    /// The highest id that `XDEL` has removed.
    pub last_deleted: Id,
    /// Number of entries that were ever added.
    pub added: u64,
    /// The number of groups and consumers ever created, from which each new one gets its number.
    pub last_assigned_number: u64,
    pub map: SortedMap,
}

/// The id and the bytes of a block that is being filled.
pub type OpenBlock = (Id, Vec<u8>);

/// Which entries a trim removes.
#[derive(Clone, Copy, Debug)]
pub enum TrimRule {
    Above(u64),
    Before(Id),
}

impl Stream {
    pub fn new(key: &[u8]) -> Stream {
        Stream { key: key.into(), ..Stream::default() }
    }

    /// The bytes that the stream takes, estimated from its content alone.
    pub fn memory(&self) -> usize {
        const FIRST_LEAF_BYTES: usize = 768;
        FIRST_LEAF_BYTES + self.key.len() + self.map.memory() + self.map.size() / 4
    }

    /// Returns the index range of all blocks, which come first in the map.
    pub fn blocks(&self) -> Range<usize> {
        0..self.map.place(&[BLOCKS + 1])
    }

    /// Returns the index range of the map keys that consist of `prefix` and an id in `ids`.
    fn places(&self, prefix: &[u8], ids: &RangeInclusive<Id>) -> Range<usize> {
        let start = self.map.place(&ids.start().to_key(prefix));
        start..self.map.place(&[&ids.end().to_key(prefix)[..], &[0]].concat()).max(start)
    }

    fn blocks_at(&self, places: Range<usize>) -> impl DoubleEndedIterator<Item = Block<'_>> {
        self.map
            .elements(places)
            .map(|Element { member, value }| Block::new(Id::of_key(member), value))
    }

    /// Iterates over the blocks that may hold these ids.
    fn blocks_of(
        &self,
        ids: &RangeInclusive<Id>,
    ) -> impl DoubleEndedIterator<Item = Block<'_>> + use<'_> {
        let places = self.places(&[BLOCKS], ids);
        self.blocks_at(places.start.saturating_sub(1)..places.end)
    }

    /// Returns the block that may hold an id.
    fn block_of(&self, id: Id) -> Option<Block<'_>> {
        let end = self.map.place(&[&[BLOCKS][..], &id.0.to_be_bytes(), &[0]].concat());
        self.blocks_at(end.checked_sub(1)?..end).next()
    }

    /// Iterates over the entries of each block.
    pub fn entries_by_block(&self) -> impl Iterator<Item = Vec<Entry<'_>>> {
        self.blocks_at(self.blocks()).map(|block| block.entries().collect())
    }

    pub fn entries(
        &self,
        ids: RangeInclusive<Id>,
        from: End,
    ) -> Box<dyn Iterator<Item = Entry<'_>> + '_> {
        let blocks = self.blocks_of(&ids);
        let is_wanted = move |entry: &Entry| ids.contains(&entry.id);
        match from {
            End::Front => Box::new(blocks.flat_map(Block::entries).filter(is_wanted)),
            End::Back => {
                let backwards = blocks.rev().map(|block| Vec::from_iter(block.entries()));
                Box::new(backwards.flat_map(|entries| entries.into_iter().rev()).filter(is_wanted))
            }
        }
    }

    pub fn entry(&self, id: Id) -> Option<Entry<'_>> {
        self.block_of(id)?.entries().find(|entry| entry.id >= id).filter(|entry| entry.id == id)
    }

    pub fn entry_at(&self, end: End) -> Option<Entry<'_>> {
        let mut blocks = self.blocks_at(self.blocks());
        match end {
            End::Front => blocks.find_map(|block| block.entries().next()),
            End::Back => blocks.rev().find_map(|block| block.entries().last()),
        }
    }

    /// The id of the first or the last entry, or else zero.
    pub fn id_at(&self, end: End) -> Id {
        self.entry_at(end).map_or(Id::ZERO, |entry| entry.id)
    }

    /// Appends an entry whose id is above all others. `words` are alternating fields and values.
    pub fn add<'a>(&mut self, id: Id, words: impl Iterator<Item = &'a [u8]> + Clone) {
        let last = self.blocks_at(self.blocks()).next_back();
        let longer = last.and_then(|block| Some((block.base, block.with(id, words.clone())?)));
        let (base, block) = longer.unwrap_or_else(|| (id, block::first(id, words)));
        self.map.put(&base.to_key(&[BLOCKS]), &block);
        self.count(id);
    }

    fn count(&mut self, id: Id) {
        (self.len, self.added, self.last) = (self.len + 1, self.added.saturating_add(1), id);
    }

    /// Like [`add`](Stream::add), for all entries of a new stream. The last block stays `open`,
    /// outside of the map, until it is full or [closed](Stream::close).
    pub fn add_buffered<'a>(
        &mut self,
        open: &mut Option<OpenBlock>,
        id: Id,
        words: impl Iterator<Item = &'a [u8]> + Clone,
    ) {
        if let Some((base, bytes)) = open
            && let Some(longer) = Block::new(*base, bytes).with(id, words.clone())
        {
            *bytes = longer;
        } else {
            self.close(open.replace((id, block::first(id, words))));
        }
        self.count(id);
    }

    pub fn close(&mut self, open: Option<OpenBlock>) {
        open.inspect(|(base, block)| self.map.put(&base.to_key(&[BLOCKS]), block));
    }

    /// Removes an entry, and returns whether it was there.
    pub fn delete(&mut self, id: Id) -> bool {
        let Some(block) = self.block_of(id) else { return false };
        let is_there = block.entries().any(|entry| entry.id == id);
        if is_there {
            let (base, rest) = (block.base, block.without(|entry| entry.id == id));
            self.replace(base, rest, 1);
            self.last_deleted = self.last_deleted.max(id);
        }
        is_there
    }

    fn replace(&mut self, base: Id, block: Option<Vec<u8>>, removed: u64) {
        let key = base.to_key(&[BLOCKS]);
        match block {
            Some(block) => self.map.put(&key, &block),
            None => self.map.delete(&key),
        }
        self.len = self.len.saturating_sub(removed);
    }

    /// Removes the oldest entries, and returns their number. With `whole_blocks`, it removes only
    /// complete blocks, and at most that many entries.
    pub fn trim(&mut self, excess: TrimRule, whole_blocks: Option<u64>) -> u64 {
        let (mut blocks, mut entries, mut partial) = (0, 0, None);
        for block in self.blocks_at(self.blocks()) {
            let going = match excess {
                TrimRule::Above(most) => self.len.saturating_sub(entries).saturating_sub(most),
                TrimRule::Before(id) => {
                    block.entries().take_while(|each| each.id < id).count() as u64
                }
            };
            if going < block.len() || whole_blocks.is_some_and(|most| entries + block.len() > most)
            {
                let mut left = going;
                let goes = |_: &Entry| left.checked_sub(1).map(|less| left = less).is_some();
                let is_cut = going > 0 && whole_blocks.is_none();
                partial = is_cut.then(|| (block.base, block.without(goes), going));
                break;
            }
            (blocks, entries) = (blocks + 1, entries + block.len());
        }
        self.map.remove(0..blocks);
        self.len = self.len.saturating_sub(entries);
        let Some((base, rest, going)) = partial else { return entries };
        self.replace(base, rest, going);
        entries + going
    }
}

impl Defragment for Stream {
    fn defragment(&mut self, pass: &mut Pass) {
        self.key.defragment(pass);
        self.map.defragment(pass);
    }
}
