//! Writes Redis's listpacks, which `DUMP` uses for the blocks of streams. A listpack consists of
//! its size, its entry count, the entries, and the byte `0xff`.

use crate::protocol::reply;

/// Returns the length of the trailer that follows an entry of `size` bytes. The trailer repeats the
/// size, for reading backwards.
pub fn trailer_size(size: usize) -> usize {
    [0, 128, 16_383, 2_097_151, 268_435_455].into_iter().filter(|step| size >= *step).count()
}

/// A listpack that is being written.
pub struct Listpack {
    bytes: Vec<u8>,
    len: usize,
}

impl Listpack {
    pub fn new() -> Listpack {
        Listpack { bytes: vec![0; 6], len: 0 }
    }

    pub fn number(&mut self, number: i64) {
        match u8::try_from(number) {
            Ok(small @ ..0x80) => self.push(&[small], &[]),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    pub fn word(&mut self, word: &[u8]) {
        match (reply::parse_decimal(word), word.len()) {
            (Some(number), _) => self.number(number),
            (None, length @ ..64) => self.push(&[0x80 | length as u8], word),
            (None, length @ ..4096) => self.push(&(0xe000 | length as u16).to_be_bytes(), word),
            (None, length) => {
                self.push(&[&[0xf0][..], &(length as u32).to_le_bytes()].concat(), word)
            }
        }
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        let size = head.len() + body.len();
        let last = trailer_size(size) - 1;
        let seven =
            |at: usize| (size >> (7 * (last - at))) as u8 & 0x7f | if at > 0 { 0x80 } else { 0 };
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        (0..last + 1).for_each(|at| self.bytes.push(seven(at)));
        self.len += 1;
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(0xff);
        let (size, len) = (self.bytes.len() as u32, u16::try_from(self.len).unwrap_or(u16::MAX));
        self.bytes[..4].copy_from_slice(&size.to_le_bytes());
        self.bytes[4..6].copy_from_slice(&len.to_le_bytes());
        self.bytes
    }
}
