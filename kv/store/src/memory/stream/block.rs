//! Some entries of a stream as bytes. Most entries have the fields of the block's first one, so
//! their names are kept once.
//!
//! A block has a byte that counts the entries that were ever added to it, a byte that counts those
//! that are left, the names, and the entries. An entry has its milliseconds above those of the
//! block's id, its sequence number, and its words; the lowest bit of their length says whether they
//! include names.

use std::iter;

use crate::memory::stream::Id;
use crate::protocol::arguments::{put_number, take_argument};

/// A block is full at the same number of entries and bytes as in Redis, so that trimming with `~`
/// removes the same entries.
const MAX_ENTRIES: u8 = 100;
const MAX_BYTES: usize = 4096;

#[derive(Clone, Copy)]
pub struct Block<'a> {
    /// No entry has a lower id.
    pub base: Id,
    bytes: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    pub id: Id,
    /// The names of the fields, unless `words` have them.
    names: Option<&'a [u8]>,
    words: &'a [u8],
    encoded: &'a [u8],
}

fn words_of(mut encoded: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    iter::from_fn(move || take_argument(&mut encoded))
}

impl<'a> Entry<'a> {
    /// Iterates over the alternating fields and values.
    pub fn words(self) -> impl Iterator<Item = &'a [u8]> + Clone {
        let mut names = self.names.map(words_of);
        words_of(self.words)
            .flat_map(move |word| names.as_mut().and_then(Iterator::next).into_iter().chain([word]))
    }
}

#[inline]
fn take_number(rest: &mut &[u8]) -> Option<u64> {
    if let [byte @ ..0x80, others @ ..] = *rest {
        *rest = others;
        return Some((*byte).into());
    }
    let length = rest.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(rest.split_off(..length)?.iter().rfold(0, |all, byte| all << 7 | u64::from(byte & 0x7f)))
}

fn encode_words<'a>(words: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut encoded = Vec::new();
    for word in words {
        put_number(&mut encoded, word.len());
        encoded.extend_from_slice(word);
    }
    encoded
}

/// Returns a block with one entry.
pub fn first<'a>(id: Id, words: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    let (mut empty, names) = (vec![0, 0], encode_words(words.clone().step_by(2)));
    put_number(&mut empty, names.len());
    empty.extend(names);
    Block::new(id, &empty).extended(id, words)
}

impl<'a> Block<'a> {
    pub fn new(base: Id, bytes: &'a [u8]) -> Block<'a> {
        Block { base, bytes }
    }

    pub fn len(self) -> u64 {
        self.bytes.get(1).map_or(0, |len| u64::from(*len))
    }

    fn names_and_entries(self) -> (&'a [u8], &'a [u8]) {
        let mut rest = self.bytes.get(2..).unwrap_or_default();
        (take_argument(&mut rest).unwrap_or_default(), rest)
    }

    pub fn entries(self) -> impl Iterator<Item = Entry<'a>> {
        let (names, mut rest) = self.names_and_entries();
        iter::from_fn(move || {
            let all = rest;
            let millis = self.base.halves()[0].wrapping_add(take_number(&mut rest)?);
            let (id, length) = (Id::new(millis, take_number(&mut rest)?), take_number(&mut rest)?);
            let words = rest.split_off(..length as usize / 2)?;
            let names = length.is_multiple_of(2).then_some(names);
            Some(Entry { id, names, words, encoded: &all[..all.len() - rest.len()] })
        })
    }

    /// Returns the block with one more entry, if there is room for that.
    pub fn with<'w>(
        self,
        id: Id,
        words: impl Iterator<Item = &'w [u8]> + Clone,
    ) -> Option<Vec<u8>> {
        let size = self.bytes.len() + words.clone().map(|word| word.len() + 1).sum::<usize>();
        let has_room = self.bytes.first_chunk().is_some_and(|[ever, _]| *ever < MAX_ENTRIES);
        (has_room && size < MAX_BYTES).then(|| self.extended(id, words))
    }

    fn extended<'w>(self, id: Id, words: impl Iterator<Item = &'w [u8]> + Clone) -> Vec<u8> {
        let has_names = !words_of(self.names_and_entries().0).eq(words.clone().step_by(2));
        let kept = words.enumerate().filter(|(at, _)| has_names || at % 2 == 1);
        let (words, [millis, sequence]) = (encode_words(kept.map(|(_, word)| word)), id.halves());
        let mut bytes = Vec::with_capacity(self.bytes.len() + words.len() + 25);
        bytes.extend_from_slice(self.bytes);
        bytes[..2].iter_mut().for_each(|count| *count = count.saturating_add(1));
        put_number(&mut bytes, millis.wrapping_sub(self.base.halves()[0]) as usize);
        put_number(&mut bytes, sequence as usize);
        put_number(&mut bytes, 2 * words.len() + usize::from(has_names));
        bytes.extend(words);
        bytes
    }

    /// Returns the block without some entries; `None` if none is left.
    pub fn without(self, mut goes: impl FnMut(&Entry) -> bool) -> Option<Vec<u8>> {
        let mut bytes = self.bytes[..self.bytes.len() - self.names_and_entries().1.len()].to_vec();
        let kept = self.entries().filter(|entry| !goes(entry));
        let len = kept.map(|entry| bytes.extend_from_slice(entry.encoded)).count();
        *bytes.get_mut(1)? = len as u8;
        (len > 0).then_some(bytes)
    }
}
