//! A copy-on-write sequence, stored in blocks that are shared between clones. A snapshot copies
//! only the pointers to the blocks, and a later write copies only the block that it modifies. When
//! sorted by key, the sequence serves as a map. Callers must not depend on block boundaries,
//! because those differ after a snapshot is restored.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;

/// Maximum number of items in a block.
const BLOCK: usize = 512;
/// Number of items above which freeing them would hold up the node.
const FREED_AT_ONCE: u64 = 10_000;

/// The number of a block, and an offset in it.
type Spot = (usize, usize);

#[derive(Clone, Debug)]
pub struct Blocks<T> {
    /// None of them is empty.
    blocks: VecDeque<Arc<VecDeque<T>>>,
    length: u64,
}

impl<T> Default for Blocks<T> {
    fn default() -> Self {
        Blocks { blocks: VecDeque::new(), length: 0 }
    }
}

impl<T: Clone + Send + Sync + 'static> Blocks<T> {
    pub fn len(&self) -> u64 {
        self.length
    }

    pub fn get(&self, index: u64) -> Option<&T> {
        self.spot(index).map(|(block, offset)| &self.blocks[block][offset])
    }

    pub fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        self.spot(index).map(|spot| self.at_mut(spot))
    }

    pub fn last_mut(&mut self) -> Option<&mut T> {
        self.get_mut(self.length.checked_sub(1)?)
    }

    pub fn push(&mut self, item: T) {
        self.insert_at(self.end(), item);
    }

    /// Inserts before the item at `index`, or at the end if there is none.
    pub fn insert(&mut self, index: u64, item: T) {
        self.insert_at(self.spot(index).unwrap_or(self.end()), item);
    }

    pub fn remove(&mut self, index: u64) -> Option<T> {
        self.remove_at(self.spot(index)?)
    }

    pub fn clear(&mut self) {
        let old = mem::take(self);
        if old.length > FREED_AT_ONCE {
            // If no thread can be started, the items are freed here.
            drop(std::thread::Builder::new().spawn(move || drop(old)));
        }
    }

    pub fn starting_at(&self, index: u64) -> impl Iterator<Item = &T> {
        self.onward(self.spot(index).unwrap_or(self.end()))
    }

    /// Returns the items as they are now, whatever changes later.
    pub fn frozen(&self) -> impl Iterator<Item = T> + use<T> {
        self.blocks.clone().into_iter().flat_map(Arc::unwrap_or_clone)
    }

    fn spot(&self, index: u64) -> Option<Spot> {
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

    fn end(&self) -> Spot {
        self.blocks.back().map_or((0, 0), |last| (self.blocks.len() - 1, last.len()))
    }

    fn onward(&self, (block, offset): Spot) -> impl Iterator<Item = &T> {
        self.blocks.range(block..).flat_map(|block| block.iter()).skip(offset)
    }

    fn at_mut(&mut self, (block, offset): Spot) -> &mut T {
        &mut Arc::make_mut(&mut self.blocks[block])[offset]
    }

    fn insert_at(&mut self, (number, offset): Spot, item: T) {
        if self.blocks.is_empty() {
            self.blocks.push_back(Arc::default());
        }
        let block = Arc::make_mut(&mut self.blocks[number]);
        block.insert(offset, item);
        self.length += 1;
        if block.len() == BLOCK {
            let upper = block.split_off(BLOCK / 2);
            block.shrink_to_fit();
            self.blocks.insert(number + 1, Arc::new(upper));
        }
    }

    fn remove_at(&mut self, (number, offset): Spot) -> Option<T> {
        let item = Arc::make_mut(&mut self.blocks[number]).remove(offset)?;
        self.length -= 1;
        if self.blocks[number].is_empty() {
            self.blocks.remove(number);
        } else {
            self.join_if_small(number);
            self.join_if_small(number.saturating_sub(1));
        }
        Some(item)
    }

    /// Joins a block and the next one, so that few items never take many blocks.
    fn join_if_small(&mut self, number: usize) {
        if let Some(next) = self.blocks.get(number + 1)
            && self.blocks[number].len() + next.len() <= BLOCK / 2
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

    /// Sets or removes the value of a key, and returns the one before.
    pub fn put(&mut self, key: Bytes, value: Option<V>) -> Option<V> {
        match (self.find(&key), value) {
            (Ok(spot), Some(value)) => Some(mem::replace(&mut self.at_mut(spot).1, value)),
            (Ok(spot), None) => self.remove_at(spot).map(|(_, old)| old),
            (Err(spot), Some(value)) => {
                self.insert_at(spot, (key, value));
                None
            }
            (Err(_), None) => None,
        }
    }

    pub fn after(&self, key: Option<Bytes>) -> impl Iterator<Item = &(Bytes, V)> {
        self.onward(match key.map(|key| self.find(&key)) {
            Some(Ok((block, offset))) => (block, offset + 1),
            Some(Err(spot)) => spot,
            None => (0, 0),
        })
    }

    /// Returns where a key is, or else where it belongs.
    fn find(&self, key: &Bytes) -> Result<Spot, Spot> {
        let number = self.blocks.partition_point(|block| block[0].0 <= *key).saturating_sub(1);
        let block = self.blocks.get(number).ok_or((0, 0))?;
        let found = block.binary_search_by(|(other, _)| other.cmp(key));
        found.map(|offset| (number, offset)).map_err(|offset| (number, offset))
    }
}
