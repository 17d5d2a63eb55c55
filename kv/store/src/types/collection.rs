//! Hashes, lists, sets and sorted sets. They are four kinds of one type, since all are sequences of
//! elements.

pub mod serialized;

use crate::memory::collection::{Collection, MAX_DUPLICATED_MEMBER};
use crate::memory::deadline::Clock;
use crate::memory::element::{Element, End, Kind};
use crate::memory::hasher::{fold, hash};
use crate::protocol::{reply, scores};
use crate::types::decoder::{Decoded, Decoder};
use crate::types::traits::{Construct, Record, Tag, ValueType};

/// Returns the bytes of long members that [`ValueType::memory`] counts twice, though they are
/// stored once.
#[inline]
pub fn overcounted(all: &Collection) -> usize {
    const SCORE_AND_LENGTH_BYTES: usize = 10;
    match all.kind() == Kind::SortedSet && all.is_large() {
        true => all.size().saturating_sub(
            all.len() * (usize::from(MAX_DUPLICATED_MEMBER) + SCORE_AND_LENGTH_BYTES),
        ),
        false => 0,
    }
}

/// Returns the memory of a large collection, whose key and encoded elements take `packed` bytes.
#[inline]
fn memory_of_large(kind: Kind, len: usize, packed: usize) -> usize {
    const TREE_ELEMENT_OVERHEAD: usize = 24;
    let trees = if kind == Kind::SortedSet { 2 } else { 1 };
    trees * (packed + len * TREE_ELEMENT_OVERHEAD)
}

impl ValueType for Collection {
    fn key(&self) -> &[u8] {
        self.key()
    }

    fn name(&self) -> &'static str {
        match self.kind() {
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
        }
    }

    fn encoding(&self) -> &'static str {
        let is_integer = |each: Element| reply::parse_decimal(each.member).is_some();
        match (self.kind(), self.is_large()) {
            (Kind::List, _) => "quicklist",
            (Kind::Hash | Kind::SortedSet, false) => "listpack",
            (Kind::SortedSet, true) => "skiplist",
            (Kind::Set, false) if self.iter().all(is_integer) => "intset",
            (Kind::Hash | Kind::Set, _) => "hashtable",
        }
    }

    fn size(&self) -> usize {
        self.size()
    }

    fn memory(&self) -> usize {
        let packed = self.key().len() + self.size();
        if self.is_large() { memory_of_large(self.kind(), self.len(), packed) } else { packed }
    }

    fn element_count(&self) -> Option<usize> {
        Some(self.len())
    }

    fn digest(&self) -> u64 {
        let form = fold(fold(0, self.kind() as u64), self.is_large().into());
        self.iter().fold(form, |before, each| hash(hash(before, each.member), each.value))
    }

    fn spans(&self) -> [&[u8]; 2] {
        [self.packed().map_or(&[], |thin| thin), &[]]
    }

    /// The tag holds the kind and whether the collection is large. The bytes are encoded elements.
    fn record(&self, from: usize, room: usize) -> Record<'_> {
        let (mut left, mut end) = (self.elements(from..self.len(), End::Front), from);
        let mut encoded = Vec::new();
        while encoded.len() < room
            && let Some(element) = left.next()
        {
            element.encode(&mut encoded);
            end += 1;
        }
        let tag = [self.kind() as u8, self.is_large().into()];
        Record { tag: Some(tag), bytes: encoded.into(), next: (end < self.len()).then_some(end) }
    }

    fn dump(&self, _: Clock, payload: &mut Vec<u8>) {
        serialized::put(self, payload);
    }

    fn requests(
        &self,
        room: usize,
        _: Clock,
        _: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    ) {
        /// An upper bound for the bytes that an element's lengths and score take in a request.
        const ELEMENT_OVERHEAD_BYTES: usize = 48;
        type WordsOf = fn(Element) -> Vec<Vec<u8>>;
        put(&[b"DEL", self.key()]);
        let (name, words_of): (_, WordsOf) = match self.kind() {
            Kind::Hash => ("HSET", |each| vec![each.member.into(), each.value.into()]),
            Kind::List => ("RPUSH", |each| vec![each.member.into()]),
            Kind::Set => ("SADD", |each| vec![each.member.into()]),
            Kind::SortedSet => {
                ("ZADD", |each| vec![scores::print(each.score()).into(), each.member.into()])
            }
        };
        let mut elements = self.iter().peekable();
        while elements.peek().is_some() {
            let (mut words, mut size) = (vec![name.into(), self.key().to_vec()], 0);
            while let Some(next) = elements.next_if(|next| size == 0 || size + next.size() <= room)
            {
                size += next.size() + ELEMENT_OVERHEAD_BYTES;
                words.extend(words_of(next));
            }
            put(&Vec::from_iter(words.iter().map(Vec::as_slice)));
        }
    }
}

impl Construct for Collection {
    fn renamed(self, key: &[u8]) -> Collection {
        Collection::renamed(&self, key)
    }

    fn copied(&self, key: &[u8]) -> Collection {
        self.copied(key)
    }

    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>> {
        serialized::read(key, form, decoder)
    }

    fn of_record(key: &[u8], tag: Tag, encoded: &[u8], earlier: Option<Self>) -> Option<Self> {
        let [kind, is_large @ (0 | 1)] = tag else { return None };
        let (kind, mut rest, mut elements) = (Kind::of_number(kind)?, encoded, Vec::new());
        while elements.is_empty() || !rest.is_empty() {
            elements.push(Element::take(&mut rest)?);
        }
        if is_large == 0 {
            return Some(Collection::small(kind, key, elements.len().try_into().ok()?, encoded));
        }
        let mut all = earlier.unwrap_or_else(|| Collection::new(kind, key));
        (all.kind() == kind).then(|| {
            all.unpack();
            all.extend(elements);
            all.pack_if_shrunk();
            all
        })
    }
}
