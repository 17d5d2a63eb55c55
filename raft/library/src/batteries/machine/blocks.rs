//! A copy-on-write sequence, stored in blocks that are shared between clones. A snapshot copies
//! only the pointers to the blocks, and a later write copies only the block that it modifies. When
//! sorted by key, the sequence serves as a map. Callers must not depend on block boundaries,
//! because those differ after a snapshot is restored.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

/// Maximum number of items in a block.
const MAX_BLOCK_ITEMS: usize = 512;
/// Maximum number of items to free on the calling thread. Freeing more would stall the node.
const MAX_ITEMS_FREED_INLINE: u64 = 10_000;

/// The index of a block, and an offset within that block.
type Position = (usize, usize);

#[derive(Clone, Debug)]
pub struct Blocks<T> {
    /// Invariant: no block is empty.
    blocks: VecDeque<Arc<VecDeque<T>>>,
    length: u64,
}

impl<T> Default for Blocks<T> {
    fn default() -> Self {
        Blocks::new()
    }
}

impl<T> Blocks<T> {
    pub const fn new() -> Self {
        Blocks { blocks: VecDeque::new(), length: 0 }
    }
}

impl<T: Clone + Send + Sync + 'static> Blocks<T> {
    pub fn len(&self) -> u64 {
        self.length
    }

    pub fn get(&self, index: u64) -> Option<&T> {
        self.position(index).map(|(block, offset)| &self.blocks[block][offset])
    }

    pub fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        self.position(index).map(|position| self.at_mut(position))
    }

    pub fn last_mut(&mut self) -> Option<&mut T> {
        self.get_mut(self.length.checked_sub(1)?)
    }

    pub fn push(&mut self, item: T) {
        self.insert_at(self.end(), item);
    }

    /// Inserts before the item at `index`, or at the end if there is none.
    pub fn insert(&mut self, index: u64, item: T) {
        self.insert_at(self.position(index).unwrap_or(self.end()), item);
    }

    pub fn remove(&mut self, index: u64) -> Option<T> {
        self.remove_at(self.position(index)?)
    }

    pub fn clear(&mut self) {
        let old = mem::take(self);
        if old.length > MAX_ITEMS_FREED_INLINE {
            // If no thread can be started, the items are freed here.
            drop(std::thread::Builder::new().spawn(move || drop(old)));
        }
    }

    pub fn starting_at(&self, index: u64) -> impl Iterator<Item = &T> {
        self.iter_from(self.position(index).unwrap_or(self.end()))
    }

    /// Returns an iterator over a point-in-time copy of the items, which later changes do not
    /// affect.
    pub fn iter_snapshot(&self) -> impl Iterator<Item = T> + use<T> {
        self.blocks.clone().into_iter().flat_map(Arc::unwrap_or_clone)
    }

    fn position(&self, index: u64) -> Option<Position> {
        let behind = usize::try_from(self.length.checked_sub(index)?.checked_sub(1)?).ok()?;
        let (last, length) = self.end();
        if behind < length {
            return Some((last, length - 1 - behind));
        }
        let mut offset = usize::try_from(index).ok()?;
        for (number, block) in self.blocks.iter().enumerate() {
            if offset < block.len() {
                return Some((number, offset));
            }
            offset -= block.len();
        }
        None
    }

    fn end(&self) -> Position {
        self.blocks.back().map_or((0, 0), |last| (self.blocks.len() - 1, last.len()))
    }

    fn iter_from(&self, (block, offset): Position) -> impl Iterator<Item = &T> + use<'_, T> {
        self.blocks.range(block..).flat_map(|block| block.iter()).skip(offset)
    }

    fn at_mut(&mut self, (block, offset): Position) -> &mut T {
        &mut Arc::make_mut(&mut self.blocks[block])[offset]
    }

    fn insert_at(&mut self, (number, offset): Position, item: T) {
        if self.blocks.is_empty() {
            self.blocks.push_back(Arc::default());
        }
        let block = Arc::make_mut(&mut self.blocks[number]);
        block.insert(offset, item);
        self.length += 1;
        if block.len() == MAX_BLOCK_ITEMS {
            let upper = block.split_off(MAX_BLOCK_ITEMS / 2);
            block.shrink_to_fit();
            self.blocks.insert(number + 1, Arc::new(upper));
        }
    }

    fn remove_at(&mut self, (number, offset): Position) -> Option<T> {
        let item = Arc::make_mut(&mut self.blocks[number]).remove(offset)?;
        self.length -= 1;
        if self.blocks[number].is_empty() {
            self.blocks.remove(number);
        } else {
            self.merge_if_small(number);
            self.merge_if_small(number.saturating_sub(1));
        }
        Some(item)
    }

    /// Merges a block with the next one if both are small, so that few items never occupy many
    /// blocks.
    fn merge_if_small(&mut self, number: usize) {
        if let Some(next) = self.blocks.get(number + 1)
            && self.blocks[number].len() + next.len() <= MAX_BLOCK_ITEMS / 2
            && let Some(next) = self.blocks.remove(number + 1)
        {
            Arc::make_mut(&mut self.blocks[number]).extend(Arc::unwrap_or_clone(next));
        }
    }
}

impl<V: Clone + Send + Sync + 'static> Blocks<(Bytes, V)> {
    pub fn value(&self, key: &Bytes) -> Option<&V> {
        self.find(key).ok().map(|(block, offset)| &self.blocks[block][offset].1)
    }

    /// Sets or removes the value of a key, and returns the previous value.
    pub fn put(&mut self, key: Bytes, value: Option<V>) -> Option<V> {
        match (self.find(&key), value) {
            (Ok(position), Some(value)) => Some(mem::replace(&mut self.at_mut(position).1, value)),
            (Ok(position), None) => self.remove_at(position).map(|(_, old)| old),
            (Err(position), Some(value)) => {
                self.insert_at(position, (key, value));
                None
            }
            (Err(_), None) => None,
        }
    }

    pub fn after(&self, key: Option<Bytes>) -> impl Iterator<Item = &(Bytes, V)> {
        self.iter_from(match key.map(|key| self.find(&key)) {
            Some(Ok((block, offset))) => (block, offset + 1),
            Some(Err(position)) => position,
            None => (0, 0),
        })
    }

    pub fn at_or_after<'a>(
        &'a self,
        key: &[u8],
    ) -> impl Iterator<Item = &'a (Bytes, V)> + use<'a, V> {
        let (Ok(position) | Err(position)) = self.find(key);
        self.iter_from(position)
    }

    /// Returns `Ok` with the position of a key, or `Err` with the position at which to insert it.
    fn find(&self, key: &[u8]) -> Result<Position, Position> {
        let number = self.blocks.partition_point(|block| block[0].0[..] <= *key).saturating_sub(1);
        let block = self.blocks.get(number).ok_or((0, 0))?;
        let found = block.binary_search_by(|(other, _)| other[..].cmp(key));
        found.map(|offset| (number, offset)).map_err(|offset| (number, offset))
    }
}
