//! Records which batches have taken effect, by their origin. A deposed leader may have appended a
//! batch that the next leader receives as well. The log then has it twice, and only the first copy
//! counts. This is replicated state, like the sessions. Must never forget the newest incarnation of
//! a node: a late copy from an earlier incarnation would take effect.
//!
//! A snapshot chunk holds the byte 3, and then for each node, in the order of their ids: its id,
//! its incarnation, its low-water mark (`floor`), the number of words that follow, and the words.
//! Their bits, lowest first, stand for the batch numbers starting at `floor` rounded down to a
//! multiple of 64.

use std::collections::{BTreeMap, VecDeque};

use messages::{BatchOrigin, Boot, NodeId};

use super::chunks::take_u64;
use crate::machine::Unreadable;

pub(super) const KIND: u8 = 3;

/// Maximum distance between the oldest pending batch number and a new one. No correct node sends a
/// number beyond that.
const MAX_SPAN: u64 = 1 << 24;

const WORD_BITS: u64 = 64;

/// The batches that have taken effect, for the newest incarnation of each node that has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedBatches(pub BTreeMap<NodeId, IncarnationBatches>);

/// The batches of one incarnation of a node that have taken effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncarnationBatches {
    incarnation: Boot,
    floor: u64,
    /// A bitmap of the batch numbers that have taken effect, starting at `floor` rounded down to a
    /// word.
    pub seen: VecDeque<u64>,
}

impl IncarnationBatches {
    fn new(incarnation: Boot) -> IncarnationBatches {
        IncarnationBatches { incarnation, floor: 0, seen: VecDeque::new() }
    }

    fn raise(&mut self, floor: u64) {
        if floor > self.floor {
            let gone = floor / WORD_BITS - self.floor / WORD_BITS;
            self.seen.drain(..self.seen.len().min(usize::try_from(gone).unwrap_or(usize::MAX)));
            self.floor = floor;
        }
    }

    /// Records a batch number. Returns whether it is new.
    fn note(&mut self, number: u64) -> bool {
        if number < self.floor || number - self.floor >= MAX_SPAN {
            return false;
        }
        let place = (number / WORD_BITS - self.floor / WORD_BITS) as usize;
        if place >= self.seen.len() {
            self.seen.resize(place + 1, 0);
        }
        let bit = 1 << (number % WORD_BITS);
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
        let start = self
            .0
            .entry(origin.node)
            .or_insert_with(|| IncarnationBatches::new(origin.incarnation));
        if origin.incarnation < start.incarnation {
            return false;
        }
        if origin.incarnation > start.incarnation {
            *start = IncarnationBatches::new(origin.incarnation);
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
            origins
                .0
                .insert(node, IncarnationBatches { incarnation: Boot(incarnation?), floor, seen });
        }
        Ok(origins)
    }
}
