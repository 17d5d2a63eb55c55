//! Sets of small numbers, cheap to copy if they contain most of the lower numbers.

/// A set of numbers. Full words at the front are only counted, and empty words at the end are left
/// out, so that equal sets have equal fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct BitSet {
    full: u32,
    words: Vec<u64>,
}

impl BitSet {
    /// Returns whether `number` is in the set.
    pub fn contains(&self, number: usize) -> bool {
        let Some(word) = (number / 64).checked_sub(self.full as usize) else { return true };
        self.words.get(word).is_some_and(|word| word >> (number % 64) & 1 == 1)
    }

    /// A copy of the set with one more number.
    pub fn with(&self, number: usize) -> BitSet {
        let mut bits = self.clone();
        bits.insert(number);
        bits
    }

    /// Adds a number. Returns whether it was not in the set before.
    pub fn insert(&mut self, number: usize) -> bool {
        if self.contains(number) {
            return false;
        }
        let word = number / 64 - self.full as usize;
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= 1 << (number % 64);
        let full = self.words.iter().take_while(|word| **word == u64::MAX).count();
        self.words.drain(..full);
        self.full += full as u32;
        true
    }

    /// The numbers of the set, rising.
    pub fn members(&self) -> impl Iterator<Item = usize> + '_ {
        (0..(self.full as usize + self.words.len()) * 64).filter(|number| self.contains(*number))
    }

    /// The numbers below `end` that are missing, rising.
    pub fn missing(&self, end: usize) -> impl Iterator<Item = usize> + '_ {
        let front = self.full as usize;
        (front..end.div_ceil(64)).flat_map(move |word| {
            let mut absent = !self.words.get(word - front).copied().unwrap_or(0);
            std::iter::from_fn(move || {
                let bit = (absent != 0).then(|| absent.trailing_zeros() as usize)?;
                absent &= absent - 1;
                Some(word * 64 + bit)
            })
            .take_while(move |number| *number < end)
        })
    }

    /// Whether all of this set's numbers are in the other.
    pub fn is_subset(&self, other: &BitSet) -> bool {
        let end = self.full as usize + self.words.len();
        (0..end).all(|word| self.word(word) & !other.word(word) == 0)
    }

    fn word(&self, word: usize) -> u64 {
        match word.checked_sub(self.full as usize) {
            None => u64::MAX,
            Some(word) => self.words.get(word).copied().unwrap_or(0),
        }
    }
}
