//! Reads the text keys of a map in the order of their texts.
//!
//! A map is sorted by its encoded keys, which begin with their lengths. The keys of each length are
//! therefore in the right order, and a scan merges one run of keys for each length.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rmp::decode::read_str_len;
use rmp::encode::{ByteBuf, write_str_len};

use super::blocks::Blocks;
use crate::batteries::wire::{MAX_VALUE, Pair};

/// The shortest text whose encoding has a header of several bytes. Keys of other types are sorted
/// between the shorter texts and these.
const FIRST_LONG_TEXT: u32 = 32;

/// The text of a key, and the key and the value as they are stored.
type Entry<'a> = (&'a [u8], &'a Pair);

/// An iterator over the entries with text keys. Keys of other types are skipped.
pub struct Scan<'a> {
    runs: Vec<Box<dyn Iterator<Item = Entry<'a>> + 'a>>,
    /// The next entry of each run that has one, with the index of that run.
    heads: BinaryHeap<Reverse<(&'a [u8], usize, &'a Pair)>>,
}

impl<'a> Scan<'a> {
    /// Starts a scan of the keys that begin with `prefix` and come after `after`.
    pub fn new(pairs: &'a Blocks<Pair>, prefix: &'a [u8], after: Option<&'a [u8]>) -> Scan<'a> {
        let mut scan = Scan { runs: Vec::new(), heads: BinaryHeap::new() };
        let (start, mut shortest) = (after.unwrap_or_default().max(prefix), 0);
        while let Some(length) = next_length(pairs, shortest) {
            let (header, start) = (header(length), &start[..start.len().min(length as usize)]);
            let run = pairs.at_or_after(&[&header, start].concat());
            let run = run
                .map_while(move |pair| Some((pair.0.strip_prefix(&header[..])?, pair)))
                .skip_while(move |(text, _)| *text < prefix || Some(*text) <= after)
                .take_while(move |(text, _)| text.starts_with(prefix));
            scan.runs.push(Box::new(run));
            scan.advance(scan.runs.len() - 1);
            let Some(longer) = length.checked_add(1) else { break };
            shortest = longer;
        }
        scan
    }

    /// Returns the number of distinct key lengths, each of which has cost a search.
    pub fn runs(&self) -> usize {
        self.runs.len()
    }

    fn advance(&mut self, run: usize) {
        self.heads.extend(self.runs[run].next().map(|(text, pair)| Reverse((text, run, pair))));
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        let Reverse((text, run, pair)) = self.heads.pop()?;
        self.advance(run);
        Some((text, pair))
    }
}

/// Returns the length of the shortest key that has at least `shortest` bytes of text.
fn next_length(pairs: &Blocks<Pair>, shortest: u32) -> Option<u32> {
    let (key, _) = pairs.at_or_after(&header(shortest)).next()?;
    match read_str_len(&mut &key[..]) {
        Ok(length) => Some(length.max(shortest)), // a key may have a longer header than it needs
        Err(_) if shortest < FIRST_LONG_TEXT => next_length(pairs, FIRST_LONG_TEXT),
        Err(_) => None,
    }
    .filter(|length| *length as usize <= MAX_VALUE)
}

fn header(length: u32) -> Vec<u8> {
    let mut header = ByteBuf::new();
    let _ = write_str_len(&mut header, length); // writing to memory cannot fail
    header.into_vec()
}
