//! The change feed, from level 10 on: a numbered list of the most recent key events. It is
//! replicated state, so that a cursor is valid on every node and after a restart. Block boundaries
//! are replicated too, because old events are dropped a block at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::memory::hasher::{fold, hash};
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::memory::stream::Id;
use crate::protocol::arguments::{self, put_number, take_argument};

/// Marks a chunk of a snapshot with one block.
pub const MARK: &[u8] = b"changes";

/// The size of a full block, in bytes. A small feed uses smaller blocks.
const BLOCK_SIZE: usize = 16 << 10;

/// A flag in the database byte of a change that affects all keys of the database.
const WHOLE_DATABASE_FLAG: u8 = 0x80;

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
        out.push(self.database | if self.key.is_some() { 0 } else { WHOLE_DATABASE_FLAG });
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
            database: database & !WHOLE_DATABASE_FLAG,
            event,
            key: (database & WHOLE_DATABASE_FLAG == 0).then_some(key),
        })
    }
}

/// A run of consecutive changes.
#[derive(Clone, Debug)]
pub struct Block {
    /// The number of the first change.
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
        arguments::encode([MARK, &encode_numbers(&[self.first]), &self.bytes])
    }
}

/// The change feed. A cursor into it is an [`Id`] of two numbers: the feed's lineage, and the
/// number of the next change to read.
#[derive(Debug, Default)]
pub struct Feed {
    /// The configured maximum size, in bytes. It is 0 while the feed is off.
    pub max_bytes: u64,
    /// Rises whenever changes may have gone unrecorded, so that older cursors are refused.
    pub lineage: u64,
    /// The number of the next change.
    pub next: u64,
    blocks: VecDeque<Arc<Block>>,
    /// The total size of `blocks`, in bytes.
    size: usize,
    /// The changes of the current request, which may still be rolled back.
    pending: Vec<u8>,
    /// Whether the pending changes exceed what the feed can hold.
    has_overflowed: bool,
}

impl Feed {
    #[inline]
    pub fn is_on(&self) -> bool {
        self.max_bytes > 0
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
        *self = Feed { max_bytes: self.max_bytes, lineage, ..Feed::default() };
    }

    /// Adds a change of the current request. `room` is the maximum size of the feed.
    pub fn note(&mut self, change: Change, room: usize) {
        self.has_overflowed |= self.pending.len() > room;
        if !self.has_overflowed {
            change.encode(&mut self.pending);
        }
    }

    /// Drops the changes of the current request.
    pub fn clear_pending(&mut self) {
        self.has_overflowed = false;
        self.pending.clear();
        self.pending.shrink_to(BLOCK_SIZE);
    }

    /// Commits the changes of the current request, and drops old blocks until the feed fits into
    /// `room` bytes. Returns whether the request had any changes.
    pub fn commit_pending(&mut self, room: usize) -> bool {
        let (before, full) = (self.next, BLOCK_SIZE.min(room / 8));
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
        // After an overflow, skip one number, so that every existing cursor is too old.
        self.next += u64::from(self.has_overflowed);
        while (self.size > room || self.has_overflowed)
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

    /// Iterates over the changes after a cursor, each with the cursor that follows it. The cursor
    /// must lie between [`oldest`](Feed::oldest) and [`newest`](Feed::newest).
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

    /// Returns a digest of everything except the content of the blocks, or 0 if the feed was never
    /// on.
    pub fn quick_digest(&self) -> u64 {
        let numbers = [self.max_bytes, self.next, self.size as u64];
        if self.lineage == 0 { 0 } else { numbers.into_iter().fold(self.lineage, fold) }
    }

    /// Restores a block; `None` if it is invalid, or not the next one.
    pub fn read(&mut self, first: &[u8], bytes: &[u8]) -> Option<()> {
        let ([first], mut rest, mut count) = (decode_numbers(first), bytes, 0);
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
