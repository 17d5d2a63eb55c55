//! A key and a short string in one allocation, so that finding the key also fetches the string. It
//! holds two bytes of the key's length, the deadline if there is one, the key, and the string.

use machine::defrag::{Defragment, Pass};

use crate::memory::deadline::Deadline;
use crate::memory::thin_bytes::Thin;

/// Maximum size of the key and the string together, in bytes.
pub const MOST: usize = 512;

const LENGTH: usize = size_of::<u16>();
const DEADLINE: usize = size_of::<u64>();
/// Bit of the key's length: a deadline follows.
const EXPIRES: u16 = 1 << 15;

#[derive(Clone, Debug)]
pub struct Short(Thin);

impl Short {
    /// Returns `None` if key and string are too long.
    pub fn new(key: &[u8], string: &[u8], deadline: Option<Deadline>) -> Option<Short> {
        if key.len() + string.len() > MOST {
            return None;
        }
        let length = key.len() as u16 | deadline.map_or(0, |_| EXPIRES);
        let deadline = deadline.map(|deadline| deadline.number().to_le_bytes());
        let (mut all, mut end) = ([0; LENGTH + DEADLINE + MOST], 0);
        for part in [&length.to_le_bytes(), deadline.as_slice().as_flattened(), key, string] {
            all[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        Some(Short(Thin::new(&all[..end])))
    }

    pub fn bytes(&self) -> &Thin {
        &self.0
    }

    pub fn deadline(&self) -> Option<Deadline> {
        let number = self.0[LENGTH..self.key_place().0].try_into().ok()?;
        Deadline::of_number(u64::from_le_bytes(number))
    }

    pub fn key(&self) -> &[u8] {
        let (begin, end) = self.key_place();
        &self.0[begin..end]
    }

    pub fn string(&self) -> &[u8] {
        &self.0[self.key_place().1..]
    }

    /// Changes the string, which keeps its length.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut [u8]) -> T) -> T {
        let (_, begin) = self.key_place();
        self.0.change(|bytes| change(&mut bytes[begin..]))
    }

    /// Returns the offsets at which the key begins and ends.
    fn key_place(&self) -> (usize, usize) {
        let length = u16::from_le_bytes([self.0[0], self.0[1]]);
        let begin = if length & EXPIRES == 0 { LENGTH } else { LENGTH + DEADLINE };
        (begin, begin + usize::from(length & !EXPIRES))
    }
}

impl Defragment for Short {
    fn defragment(&mut self, pass: &mut Pass) {
        self.0.defragment(pass);
    }
}
