//! Computes and checks the conditions of a commit. A transaction computes them on its view, and
//! every node again when it applies the commit.

use std::hash::Hasher as _;
use std::iter::successors;

use bytes::Bytes;
use siphasher::sip128::{Hasher128 as _, SipHasher13};

use super::Objects;
use super::blocks::Blocks;
use super::object::page_of_pairs;
use super::scan::Scan;
use crate::batteries::wire::commit::{Condition, MAX_BYTES_READ, MAX_READS, Range, fingerprint};
use crate::batteries::wire::{Kind, Pair, Read};

/// The bytes that the search for one run of a [`Scan`] counts, besides those of its key.
const BYTES_PER_SEARCH: usize = 64;
/// The bytes that an entry of a range counts, besides its key and its value.
const BYTES_PER_ENTRY: usize = 4;

/// What is left of the limits on a commit's reads.
struct Budget {
    reads: usize,
    bytes: usize,
}

impl Budget {
    fn new() -> Budget {
        Budget { reads: MAX_READS, bytes: MAX_BYTES_READ }
    }

    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.bytes.checked_sub(bytes).map(|left| self.bytes = left)
    }
}

impl Objects {
    /// Returns whether all reads would still get the same replies.
    pub(super) fn conditions_hold(&self, conditions: &[Condition]) -> bool {
        let mut budget = Budget::new();
        let mut conditions = conditions.iter();
        conditions.all(|(map, read, seen)| self.fingerprint(map, read, &mut budget) == Some(*seen))
    }

    /// Returns the conditions for these reads of maps, or `None` if they exceed the limits.
    pub(crate) fn conditions(
        &self,
        reads: impl Iterator<Item = (Bytes, Read)>,
    ) -> Option<Vec<Condition>> {
        let mut budget = Budget::new();
        let condition =
            |(map, read)| self.fingerprint(&map, &read, &mut budget).map(|seen| (map, read, seen));
        reads.map(condition).collect()
    }

    fn fingerprint(&self, map: &Bytes, read: &Read, budget: &mut Budget) -> Option<(u64, u64)> {
        budget.reads = budget.reads.checked_sub(1)?;
        let Read::Range(Range { prefix, after, last }) = read else {
            let reply = self.read_object(Kind::Map, map, read.clone()).ok()?;
            return budget.spend(reply.len()).map(|()| fingerprint(&reply));
        };
        let after = after.as_deref().map(str::as_bytes);
        let scan = Scan::new(self.map(map).ok()?, prefix.as_bytes(), after);
        let start = prefix.len().max(after.map_or(0, <[u8]>::len));
        budget.spend(scan.runs().saturating_mul(BYTES_PER_SEARCH + start))?;
        let mut hasher = SipHasher13::new();
        let is_in_range = |text: &[u8]| last.as_ref().is_none_or(|last| text <= last.as_bytes());
        for (_, (key, value)) in scan.take_while(|(text, _)| is_in_range(text)) {
            budget.spend(key.len() + value.len() + BYTES_PER_ENTRY)?;
            for part in [key, value] {
                hasher.write(&(part.len() as u64).to_le_bytes());
                hasher.write(part);
            }
        }
        Some(hasher.finish128().as_u64())
    }
}

/// Returns the reads that cover a whole map, up to the empty page at its end.
pub fn all_pages(pairs: &Blocks<Pair>) -> impl Iterator<Item = Read> {
    let next = |after: &Option<Bytes>| {
        page_of_pairs(pairs, after.clone()).last().map(|(key, _)| Some(key.clone()))
    };
    successors(Some(None), next).map(Read::PairsAfter)
}
