//! The words of a command that a script calls.

use super::budget::Budget;
use super::native::Outcome;
use super::numbers;

/// Size that few commands exceed, in bytes.
const USUAL: usize = 256;

/// A command's name and arguments, in memory that serves the next command, too.
#[derive(Debug)]
pub struct Words {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Words {
    pub(crate) fn new() -> Words {
        Words { bytes: Vec::with_capacity(USUAL), ends: Vec::new() }
    }

    /// Iterates over the words. There is at least one.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        let mut begin = 0;
        self.ends.iter().map(move |&end| &self.bytes[std::mem::replace(&mut begin, end)..end])
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// Pays for a word, and appends it.
    pub(crate) fn add(&mut self, word: &[u8], budget: &Budget) -> Outcome {
        budget.spend_bytes(word.len())?;
        self.push(word);
        Ok(())
    }

    pub(crate) fn add_number(&mut self, number: f64, budget: &Budget) -> Outcome {
        self.push(numbers::print(number, numbers::EXACT, budget)?.as_bytes());
        Ok(())
    }

    fn push(&mut self, word: &[u8]) {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
    }
}
