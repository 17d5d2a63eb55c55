//! The feed of changes, from level 10 on: the last events of all keys, each with a number. It is
//! replicated state, so that a cursor holds at every node and after a restart. Where its blocks end
//! is replicated, too, since it forgets a block at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::memory::hasher::{fold, hash};
use crate::memory::sorted_map::{numbers, of_numbers};
use crate::memory::stream::Id;
use crate::protocol::arguments::{self, put_number, take_argument};

/// Marks a chunk of a snapshot with one block.
pub const MARK: &[u8] = b"changes";

/// Size from which on a block is full, in bytes, unless the feed is small.
const BLOCK: usize = 16 << 10;

/// Added to the database of a change that concerns all its keys.
const WHOLE: u8 = 0x80;

/// One event in the feed.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub revision: u64,
    pub database: u8,
    pub event: &'a [u8],
    /// `None` for all keys of the database.
    pub key: Option<&'a [u8]>,
}

impl<'a> Change<'a> {
    fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.revision.to_le_bytes());
        out.push(self.database | if self.key.is_some() { 0 } else { WHOLE });
        for text in [self.event, self.key.unwrap_or_default()] {
            put_number(out, text.len());
            out.extend_from_slice(text);
        }
    }

    fn take(bytes: &mut &'a [u8]) -> Option<Change<'a>> {
        let (&[ref revision @ .., database], mut rest) = bytes.split_first_chunk::<9>()?;
        let (event, key) = (take_argument(&mut rest)?, take_argument(&mut rest)?);
        *bytes = rest;
        Some(Change {
            revision: u64::from_le_bytes(*revision),
            database: database & !WHOLE,
            event,
            key: (database & WHOLE == 0).then_some(key),
        })
    }
}

/// Changes in a row.
#[derive(Clone, Debug)]
pub struct Block {
    /// The number of the first one.
    first: u64,
    bytes: Vec<u8>,
}

impl Block {
    fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || Change::take(&mut rest))
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    pub fn digest(&self) -> u64 {
        hash(self.first, &self.bytes)
    }

    pub fn chunk(&self) -> Vec<u8> {
        arguments::encode([MARK, &of_numbers(&[self.first]), &self.bytes])
    }
}

/// A cursor is an [`Id`] of two numbers: the feed's lineage, and the next change to read.
#[derive(Debug, Default)]
pub struct Feed {
    /// The size that somebody has set, in bytes; 0 while the feed is off.
    pub most: u64,
    /// Rises whenever changes may have gone unrecorded, so that older cursors are refused.
    pub lineage: u64,
    /// The number of the next change.
    pub next: u64,
    blocks: VecDeque<Arc<Block>>,
    /// Their size, in bytes.
    size: usize,
    /// The changes of the present request, which may be taken back.
    pending: Vec<u8>,
    /// Whether those are more than the feed can hold.
    is_overrun: bool,
}

impl Feed {
    #[inline]
    pub fn is_on(&self) -> bool {
        self.most > 0
    }

    /// The bytes that count towards the memory limit.
    #[inline]
    pub fn memory(&self) -> usize {
        self.size
    }

    /// Forgets all changes and all cursors. `now` is the time of day in milliseconds, so that the
    /// cursors of different clusters differ.
    pub fn restart(&mut self, now: u64) {
        let lineage = now.max(self.lineage.saturating_add(1));
        *self = Feed { most: self.most, lineage, ..Feed::default() };
    }

    /// Adds a change of the present request. `room` is the size that the feed may have.
    pub fn note(&mut self, change: Change, room: usize) {
        self.is_overrun |= self.pending.len() > room;
        if !self.is_overrun {
            change.encode(&mut self.pending);
        }
    }

    /// Drops the changes of the present request.
    pub fn clear_pending(&mut self) {
        self.is_overrun = false;
        self.pending.clear();
        self.pending.shrink_to(BLOCK);
    }

    /// Keeps the changes of the present request, and forgets old ones until the rest fit into
    /// `room` bytes. Returns whether there were any.
    pub fn settle(&mut self, room: usize) -> bool {
        let (before, full) = (self.next, BLOCK.min(room / 8));
        let mut rest = &self.pending[..];
        while let (all, Some(_)) = (rest, Change::take(&mut rest)) {
            let change = &all[..all.len() - rest.len()];
            match self.blocks.back_mut().filter(|last| last.size() + change.len() <= full) {
                Some(last) => Arc::make_mut(last).bytes.extend_from_slice(change),
                None => {
                    let mut bytes = Vec::with_capacity(full.max(change.len()));
                    bytes.extend_from_slice(change);
                    self.blocks.push_back(Arc::new(Block { first: self.next, bytes }));
                }
            }
            (self.next, self.size) = (self.next + 1, self.size + change.len());
        }
        // The number of a change that nobody can read, so that every cursor is too old.
        self.next += u64::from(self.is_overrun);
        while (self.size > room || self.is_overrun)
            && let Some(oldest) = self.blocks.pop_front()
        {
            self.size -= oldest.size();
        }
        self.clear_pending();
        self.next > before
    }

    /// The cursor before the oldest change that is kept.
    pub fn oldest(&self) -> Id {
        Id::new(self.lineage, self.blocks.front().map_or(self.next, |block| block.first))
    }

    /// The cursor after the newest change.
    pub fn newest(&self) -> Id {
        Id::new(self.lineage, self.next)
    }

    /// Iterates over the changes from a cursor on that lies between those two, each with the cursor
    /// after it.
    pub fn after(&self, cursor: Id) -> impl Iterator<Item = (Id, Change<'_>)> {
        let [lineage, from] = cursor.halves();
        let passed = self.blocks.partition_point(|block| block.first <= from).saturating_sub(1);
        let all = self.blocks.range(passed..).flat_map(|block| block.changes().zip(block.first..));
        all.skip_while(move |(_, number)| *number < from)
            .map(move |(change, number)| (Id::new(lineage, number + 1), change))
    }

    /// Returns the blocks as they are now.
    pub fn freeze(&self) -> impl Iterator<Item = Arc<Block>> + Send + use<> {
        self.blocks.clone().into_iter()
    }

    /// Returns a digest of all but the blocks' content; 0 if the feed was never on.
    pub fn outline(&self) -> u64 {
        let numbers = [self.most, self.next, self.size as u64];
        if self.lineage == 0 { 0 } else { numbers.into_iter().fold(self.lineage, fold) }
    }

    /// Restores a block; `None` if it is invalid, or not the next one.
    pub fn read(&mut self, first: &[u8], bytes: &[u8]) -> Option<()> {
        let ([first], mut rest, mut count) = (numbers(first), bytes, 0);
        while !rest.is_empty() {
            Change::take(&mut rest)?;
            count += 1;
        }
        let end = |block: &Arc<Block>| block.first + block.changes().count() as u64;
        let follows = self.blocks.back().is_none_or(|last| end(last) == first);
        (follows && first.checked_add(count)? <= self.next).then(|| {
            self.size += bytes.len();
            self.blocks.push_back(Arc::new(Block { first, bytes: bytes.into() }));
        })
    }
}
