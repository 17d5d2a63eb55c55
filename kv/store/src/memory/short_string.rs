//! A key and a short string in one allocation, so that finding the key also fetches the string. It
//! holds two bytes of the key's length, the deadline if there is one, the key, and the string.

use machine::defrag::{Defragment, Pass};

use crate::memory::deadline::Deadline;
use crate::memory::thin_bytes::ThinBytes;

/// Maximum size of the key and the string together, in bytes.
pub const MAX_SIZE: usize = 512;

const LENGTH_SIZE: usize = size_of::<u16>();
const DEADLINE_SIZE: usize = size_of::<u64>();
/// A flag in the key's length: a deadline follows.
const HAS_DEADLINE: u16 = 1 << 15;

#[derive(Clone, Debug)]
pub struct ShortString(ThinBytes);

impl ShortString {
    /// Returns `None` if key and string are too long.
    pub fn new(key: &[u8], string: &[u8], deadline: Option<Deadline>) -> Option<ShortString> {
        if key.len() + string.len() > MAX_SIZE {
            return None;
        }
        let length = key.len() as u16 | deadline.map_or(0, |_| HAS_DEADLINE);
        let deadline = deadline.map(|deadline| deadline.number().to_le_bytes());
        let (mut all, mut end) = ([0; LENGTH_SIZE + DEADLINE_SIZE + MAX_SIZE], 0);
        for part in [&length.to_le_bytes(), deadline.as_slice().as_flattened(), key, string] {
            all[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        Some(ShortString(ThinBytes::new(&all[..end])))
    }

    pub fn bytes(&self) -> &ThinBytes {
        &self.0
    }

    pub fn deadline(&self) -> Option<Deadline> {
        let number = self.0[LENGTH_SIZE..self.key_bounds().0].try_into().ok()?;
        Deadline::of_number(u64::from_le_bytes(number))
    }

    pub fn key(&self) -> &[u8] {
        let (begin, end) = self.key_bounds();
        &self.0[begin..end]
    }

    pub fn string(&self) -> &[u8] {
        &self.0[self.key_bounds().1..]
    }

    /// Changes the string, which keeps its length.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut [u8]) -> T) -> T {
        let (_, begin) = self.key_bounds();
        self.0.change(|bytes| change(&mut bytes[begin..]))
    }

    /// Returns the offsets at which the key begins and ends.
    fn key_bounds(&self) -> (usize, usize) {
        let length = u16::from_le_bytes([self.0[0], self.0[1]]);
        let begin =
            if length & HAS_DEADLINE == 0 { LENGTH_SIZE } else { LENGTH_SIZE + DEADLINE_SIZE };
        (begin, begin + usize::from(length & !HAS_DEADLINE))
    }
}

impl Defragment for ShortString {
    fn defragment(&mut self, pass: &mut Pass) {
        self.0.defragment(pass);
    }
}
