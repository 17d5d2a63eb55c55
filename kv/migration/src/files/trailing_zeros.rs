//! Hides the zeros at the end of an append-only file. A power failure leaves them where the file
//! had grown but its blocks were not written yet. No command ends with a zero.

use std::io::{self, BufRead, Read};

/// An input without its trailing zeros.
pub struct WithoutTrailingZeros<'a> {
    input: &'a mut dyn BufRead,
    /// Number of zeros that were consumed from the input, but not passed on.
    pub zeros: usize,
    /// Number of bytes in the input's buffer up to the last that is not zero.
    ready: usize,
}

impl WithoutTrailingZeros<'_> {
    pub fn new(input: &mut dyn BufRead) -> WithoutTrailingZeros<'_> {
        WithoutTrailingZeros { input, zeros: 0, ready: 0 }
    }
}

impl BufRead for WithoutTrailingZeros<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        const ZEROS: &[u8] = &[0; 4096];
        while self.ready == 0 {
            let bytes = self.input.fill_buf()?;
            match (bytes.len(), bytes.iter().rposition(|byte| *byte != 0)) {
                (0, _) => return Ok(&[]),
                (_, Some(last)) => self.ready = last + 1,
                (length, None) => {
                    self.zeros += length;
                    self.input.consume(length);
                }
            }
        }
        match self.zeros {
            0 => Ok(&self.input.fill_buf()?[..self.ready]),
            zeros => Ok(&ZEROS[..zeros.min(ZEROS.len())]),
        }
    }

    fn consume(&mut self, count: usize) {
        if self.zeros > 0 {
            self.zeros -= count;
        } else {
            self.ready -= count;
            self.input.consume(count);
        }
    }
}

impl Read for WithoutTrailingZeros<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?.read(buffer).inspect(|count| self.consume(*count))
    }
}
