//! Strings. In memory one is [`ShortString`] or [`LongString`], and no reply may depend on which.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use machine::defrag::{Defragment, Pass};

use crate::memory::deadline::Clock;
use crate::memory::hasher;
use crate::memory::short_string::ShortString;
use crate::protocol::reply;
use crate::types::decoder::{Decoded, Decoder};
use crate::types::rdb;
use crate::types::traits::{Construct, Record, Tag, ValueType};

/// The type of a string in RDB.
const STRING: u8 = 0;

/// Maximum length of a string that Redis encodes as `embstr`.
const MAX_EMBSTR_LENGTH: usize = 44;

/// A string that is allocated separately from its key. Clones share both.
#[derive(Clone, Debug)]
pub struct LongString(Arc<LongStringData>);

#[derive(Debug, Default)]
struct LongStringData {
    key: Box<[u8]>,
    string: Vec<u8>,
    /// The last count of the string as a HyperLogLog; 0 if that is unknown. Not replicated.
    count: AtomicI64,
}

impl Clone for LongStringData {
    fn clone(&self) -> LongStringData {
        LongStringData {
            key: self.key.clone(),
            string: self.string.clone(),
            ..LongStringData::default()
        }
    }
}

impl LongString {
    pub fn new(key: &[u8], string: Vec<u8>) -> LongString {
        LongString(Arc::new(LongStringData {
            key: key.into(),
            string,
            ..LongStringData::default()
        }))
    }

    pub fn string(&self) -> &[u8] {
        &self.0.string
    }

    /// Returns the string for modification, copying it first if it is shared.
    pub fn string_mut(&mut self) -> &mut Vec<u8> {
        let parts = Arc::make_mut(&mut self.0);
        *parts.count.get_mut() = 0;
        &mut parts.string
    }

    /// Returns the result of `count`, which runs only if the string has changed since the last
    /// call.
    pub fn cached_count<E>(&self, count: impl FnOnce() -> Result<i64, E>) -> Result<i64, E> {
        match self.0.count.load(Relaxed) {
            0 => count().inspect(|count| self.0.count.store(*count, Relaxed)),
            known => Ok(known),
        }
    }

    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// A form of strings in memory.
trait Form {
    fn key_and_string(&self) -> [&[u8]; 2];

    fn allocations(&self) -> [&[u8]; 2];

    fn text(&self) -> &[u8] {
        self.key_and_string()[1]
    }
}

impl Form for ShortString {
    fn key_and_string(&self) -> [&[u8]; 2] {
        [self.key(), self.string()]
    }

    fn allocations(&self) -> [&[u8]; 2] {
        [self.bytes(), &[]]
    }
}

impl Form for LongString {
    fn key_and_string(&self) -> [&[u8]; 2] {
        [&self.0.key, &self.0.string]
    }

    fn allocations(&self) -> [&[u8]; 2] {
        self.key_and_string()
    }
}

impl<T: Form> ValueType for T {
    fn key(&self) -> &[u8] {
        self.key_and_string()[0]
    }

    fn name(&self) -> &'static str {
        "string"
    }

    fn encoding(&self) -> &'static str {
        match self.text() {
            text if reply::parse_decimal(text).is_some() => "int",
            text if text.len() <= MAX_EMBSTR_LENGTH => "embstr",
            _ => "raw",
        }
    }

    fn size(&self) -> usize {
        self.text().len()
    }

    fn memory(&self) -> usize {
        self.key().len() + self.size()
    }

    fn element_count(&self) -> Option<usize> {
        None
    }

    fn digest(&self) -> u64 {
        hasher::hash(0, self.text())
    }

    fn spans(&self) -> [&[u8]; 2] {
        self.allocations()
    }

    fn record(&self, _: usize, _: usize) -> Record<'_> {
        Record { tag: None, bytes: self.text().into(), next: None }
    }

    fn dump(&self, _: Clock, payload: &mut Vec<u8>) {
        payload.push(STRING);
        rdb::put_string(self.text(), payload);
    }

    fn requests(
        &self,
        room: usize,
        _: Clock,
        until: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    ) {
        let [key, string] = self.key_and_string();
        let (first, rest) = string.split_at(room.min(string.len()));
        match until.take_if(|_| rest.is_empty()) {
            Some(until) => put(&[b"SET", key, first, b"PXAT", until.as_bytes()]),
            None => put(&[b"SET", key, first]),
        }
        rest.chunks(room).for_each(|more| put(&[b"APPEND", key, more]));
    }
}

impl Construct for LongString {
    fn renamed(mut self, key: &[u8]) -> LongString {
        Arc::make_mut(&mut self.0).key = key.into();
        self
    }

    fn copied(&self, key: &[u8]) -> LongString {
        LongString::new(key, self.string().to_vec())
    }

    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>> {
        (form == STRING).then(|| {
            let mut string = decoder.string()?;
            string.shrink_to_fit();
            Ok(LongString::new(key, string))
        })
    }

    /// Always returns `None`, because strings are not stored as tagged records.
    fn of_record(_: &[u8], _: Tag, _: &[u8], _: Option<LongString>) -> Option<LongString> {
        None
    }
}

impl Defragment for LongString {
    fn defragment(&mut self, pass: &mut Pass) {
        if let Some(LongStringData { key, string, .. }) =
            pass.relocate_arc(&mut self.0, std::mem::take)
        {
            key.defragment(pass);
            pass.relocate_vec(string);
        }
    }
}
