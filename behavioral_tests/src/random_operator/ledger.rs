//! The application appends numbers to one list, and each reply gives the number's position. That lets
//! every node, backup and archive be compared exactly.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::{Result, ensure};

/// What the list is known to hold.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The number at each position. It is `None` if the reply to that write was lost.
    numbers: Vec<Option<u64>>,
    /// The numbers that were sent without being acknowledged, and may appear once.
    uncertain: BTreeSet<u64>,
}

/// The data that a backup, a takeover or a recovery must yield.
#[derive(Clone, Debug)]
pub struct Contents {
    pub ledger: Ledger,
    /// The permitted lengths of the list.
    pub lengths: RangeInclusive<usize>,
}

impl Ledger {
    /// Returns the ledger of a cluster that has this list.
    pub fn of(list: &[u64]) -> Ledger {
        Ledger { numbers: list.iter().copied().map(Some).collect(), uncertain: BTreeSet::new() }
    }

    /// Returns the length of the list after the last acknowledged write.
    pub fn acknowledged(&self) -> usize {
        self.numbers.len()
    }

    /// Records a write that is about to be sent.
    pub fn send(&mut self, number: u64) {
        self.uncertain.insert(number);
    }

    /// Records the reply to a write, which is the new length of the list.
    pub fn acknowledge(&mut self, number: u64, length: usize) -> Result<()> {
        let before = self.numbers.len();
        ensure!(
            length > before,
            "acknowledged writes are lost, or two clusters serve\n\
             the list had {before} elements, and has {length} after one more write"
        );
        self.uncertain.remove(&number);
        self.numbers.resize(length - 1, None);
        self.numbers.push(Some(number));
        Ok(())
    }

    /// Returns contents that have at least this many elements.
    pub fn at_least(self, length: usize) -> Contents {
        Contents { ledger: self, lengths: length..=usize::MAX }
    }
}

impl Contents {
    /// Checks a list that a node has returned.
    pub fn check(&self, list: &[u64]) -> Result<()> {
        let (length, least, most) = (list.len(), self.lengths.start(), self.lengths.end());
        ensure!(length >= *least, "acknowledged writes are lost\n{length} are left of {least}");
        ensure!(length <= *most, "the data has later writes\n{length} instead of at most {most}");
        let mut uncertain = self.ledger.uncertain.clone();
        for (position, number) in list.iter().enumerate() {
            let known = self.ledger.numbers.get(position).copied().flatten();
            ensure!(
                known.map_or_else(|| uncertain.remove(number), |known| known == *number),
                "the data differs from the acknowledged writes\n\
                 position {position} has {number}, and the acknowledged write there is {known:?}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replies to 2 and 4 were lost.
    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        (1..=4).for_each(|number| ledger.send(number));
        ledger.acknowledge(1, 1).unwrap();
        ledger.acknowledge(3, 3).unwrap();
        ledger
    }

    #[test]
    fn a_list_must_have_each_acknowledged_write_in_its_place_and_no_write_twice() {
        let contents = ledger().at_least(3);
        for right in [&[1, 2, 3][..], &[1, 2, 3, 4], &[1, 4, 3, 2]] {
            contents.check(right).unwrap();
        }
        for wrong in [&[1, 2][..], &[1, 3, 2], &[1, 2, 3, 2], &[1, 1, 3], &[1, 2, 3, 5]] {
            assert!(contents.check(wrong).is_err(), "{wrong:?}");
        }
        assert!(Contents { lengths: 1..=2, ..contents }.check(&[1, 2, 3]).is_err());
    }

    #[test]
    fn a_position_is_acknowledged_only_once() {
        assert!(ledger().acknowledge(4, 3).is_err());
    }
}
