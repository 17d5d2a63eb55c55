//! Which batches have taken effect, by where they come from. A leader that is replaced may have
//! appended a batch that the next leader gets as well; then the log has it twice, and only the
//! first copy counts. Replicated state, as the sessions are. Must never forget the newest
//! incarnation of a node: a late copy of an earlier incarnation would take effect.
//!
//! In a chunk of a snapshot: 3, then for each node, in the order of their ids, its id, its
//! incarnation, its floor, the number of words that follow, and the words. Their bits, the lowest
//! first, stand for the numbers from the greatest multiple of 64 on that is not above the floor.

use std::collections::{BTreeMap, VecDeque};

use messages::{BatchOrigin, Boot, NodeId};

use super::chunks::take_u64;
use crate::machine::Unreadable;

pub(super) const KIND: u8 = 3;

/// Maximum number of batches between the oldest that waits and a new one. A number further on comes
/// from no correct node.
const SPAN: u64 = 1 << 24;

const WORD: u64 = 64;

/// The newest incarnation of each node that has written something.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedBatches(pub BTreeMap<NodeId, Start>);

/// What is known of one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    incarnation: Boot,
    floor: u64,
    /// Whether each number from `floor` rounded down to a word has taken effect.
    pub seen: VecDeque<u64>,
}

impl Start {
    fn new(incarnation: Boot) -> Start {
        Start { incarnation, floor: 0, seen: VecDeque::new() }
    }

    fn raise(&mut self, floor: u64) {
        if floor > self.floor {
            let gone = floor / WORD - self.floor / WORD;
            self.seen.drain(..self.seen.len().min(usize::try_from(gone).unwrap_or(usize::MAX)));
            self.floor = floor;
        }
    }

    /// Notes a number. Returns whether it is new.
    fn note(&mut self, number: u64) -> bool {
        if number < self.floor || number - self.floor >= SPAN {
            return false;
        }
        let place = (number / WORD - self.floor / WORD) as usize;
        if place >= self.seen.len() {
            self.seen.resize(place + 1, 0);
        }
        let bit = 1 << (number % WORD);
        let is_new = self.seen[place] & bit == 0;
        self.seen[place] |= bit;
        is_new
    }
}

impl AppliedBatches {
    /// Returns whether no node's batches are recorded.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a batch takes effect, and remembers that it did.
    pub fn admit(&mut self, origin: &BatchOrigin) -> bool {
        let start = self.0.entry(origin.node).or_insert_with(|| Start::new(origin.incarnation));
        if origin.incarnation < start.incarnation {
            return false;
        }
        if origin.incarnation > start.incarnation {
            *start = Start::new(origin.incarnation);
        }
        start.raise(origin.lowest_pending_batch);
        start.note(origin.batch_number)
    }

    /// Returns the newest incarnation of `node` that is recorded.
    pub fn newest_incarnation(&self, node: NodeId) -> Option<Boot> {
        self.0.get(&node).map(|start| start.incarnation)
    }

    /// Appends the table to a chunk.
    pub fn write(&self, chunk: &mut Vec<u8>) {
        for (node, start) in &self.0 {
            let words = [node.0, start.incarnation.0, start.floor, start.seen.len() as u64];
            for word in words.iter().chain(&start.seen) {
                chunk.extend_from_slice(&word.to_le_bytes());
            }
        }
    }

    /// Reads what [`write`](AppliedBatches::write) has written.
    pub fn read(mut rest: &[u8]) -> Result<AppliedBatches, Unreadable> {
        let mut origins = AppliedBatches::default();
        while !rest.is_empty() {
            let [node, incarnation, floor, count] = [(); 4].map(|()| take_u64(&mut rest));
            let (node, floor, count) = (NodeId(node?), floor?, count?);
            if count > rest.len() as u64
                || origins.0.last_key_value().is_some_and(|(last, _)| *last >= node)
            {
                return Err(super::chunks::UNREADABLE);
            }
            let seen = (0..count).map(|_| take_u64(&mut rest)).collect::<Result<_, _>>()?;
            origins.0.insert(node, Start { incarnation: Boot(incarnation?), floor, seen });
        }
        Ok(origins)
    }
}
