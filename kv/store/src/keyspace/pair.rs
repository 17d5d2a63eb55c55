//! A key with its value.

use std::sync::Arc;

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline};
use crate::memory::element::Kind;
use crate::memory::expiring_fields::ExpiringHash;
use crate::memory::hasher::{fold, hash_key};
use crate::memory::short_string::{self, ShortString};
use crate::types::collection;
use crate::types::string::LongString;
use crate::types::traits::ValueType;
use crate::types::value::Value;

/// A key and its value.
#[derive(Clone, Debug)]
pub struct Pair {
    body: Body,
    /// Revision of the command that last changed the pair.
    pub version: u64,
}

const _: () = assert!(size_of::<Option<Pair>>() <= 24, "every key takes this in the table");

/// Bytes that a key takes besides its value's [`memory`](ValueType::memory).
pub const KEY_OVERHEAD: usize = 56;
/// The memory of a deadline, excluding the copy of the key in the deadline index.
const DEADLINE_OVERHEAD: usize = 56;

/// The representations of a key and its value in memory.
///
/// All values are reference-counted, so that snapshots share them. Otherwise a change to a
/// neighbour in the table would copy them, and the originals would leave holes that the allocator
/// cannot return.
#[derive(Clone, Debug)]
enum Body {
    ShortString(ShortString),
    Persistent(Value),
    Expiring(Box<(Value, Deadline)>),
}

/// A borrowed body, with or without a deadline.
enum Form<S, V> {
    ShortString(S),
    Value(V),
}

impl Body {
    fn new(key: &[u8], string: &[u8], deadline: Option<Deadline>) -> Body {
        let long = || Value::String(LongString::new(key, string.to_vec()));
        ShortString::new(key, string, deadline)
            .map_or_else(|| Body::of(long(), deadline), Body::ShortString)
    }

    fn of(value: Value, deadline: Option<Deadline>) -> Body {
        match deadline {
            Some(deadline) => Body::Expiring(Box::new((value, deadline))),
            None => Body::Persistent(value),
        }
    }

    fn form(&self) -> Form<&ShortString, &Value> {
        match self {
            Body::ShortString(short) => Form::ShortString(short),
            Body::Persistent(value) => Form::Value(value),
            Body::Expiring(both) => Form::Value(&both.0),
        }
    }

    fn form_mut(&mut self) -> Form<&mut ShortString, &mut Value> {
        match self {
            Body::ShortString(short) => Form::ShortString(short),
            Body::Persistent(value) => Form::Value(value),
            Body::Expiring(both) => Form::Value(&mut both.0),
        }
    }
}

impl Pair {
    /// A key with a string and no deadline.
    pub fn new(key: &[u8], string: &[u8]) -> Pair {
        Pair { body: Body::new(key, string, None), version: 0 }
    }

    /// Creates a pair from `value`, which contains its key. A short string is stored compactly.
    pub fn from_value(value: Value, deadline: Option<Deadline>) -> Pair {
        let short = match &value {
            Value::String(long) => ShortString::new(long.key(), long.string(), deadline),
            _ => None,
        };
        Pair {
            body: short.map_or_else(|| Body::of(value, deadline), Body::ShortString),
            version: 0,
        }
    }

    /// Moves the value and the deadline to another key.
    pub fn renamed(self, key: &[u8]) -> Pair {
        match self.body {
            Body::ShortString(_) => self.copied(key),
            Body::Persistent(value) => Pair::from_value(value.renamed(key), None),
            Body::Expiring(both) => Pair::from_value(both.0.renamed(key), Some(both.1)),
        }
    }

    /// Returns a copy of value and deadline for another key. It shares no memory.
    pub fn copied(&self, key: &[u8]) -> Pair {
        match self.body.form() {
            Form::ShortString(short) => {
                Pair { body: Body::new(key, short.string(), self.deadline()), version: 0 }
            }
            Form::Value(value) => Pair::from_value(value.copied(key), self.deadline()),
        }
    }

    /// The bytes that count towards the memory limit. They depend on the content alone.
    #[inline]
    pub fn memory(&self) -> usize {
        let value = match self.body.form() {
            Form::ShortString(short) => short.memory(),
            Form::Value(value) => value.as_type().memory(),
        };
        KEY_OVERHEAD + value + self.deadline().map_or(0, |_| DEADLINE_OVERHEAD + self.key().len())
    }

    /// The part of [`memory`](Pair::memory) that does not count from level 11 on.
    #[inline]
    pub fn overcounted(&self) -> usize {
        self.collection().map_or(0, collection::overcounted)
    }

    /// Returns the value if it is a long string, which is expensive to copy.
    pub fn long_string(&self) -> Option<&[u8]> {
        if let Value::String(long) = self.full_value()? { Some(long.string()) } else { None }
    }

    /// Truncates a [long string](Pair::long_string) to `length`, to undo a write that extended it.
    pub fn truncate(&mut self, length: usize) {
        if let Some(Value::String(long)) = self.full_value_mut()
            && length < long.string().len()
        {
            long.string_mut().truncate(length);
            long.string_mut().shrink_to(length + length / 8);
        }
    }

    /// Returns the value through the interface that all types share.
    #[inline]
    pub fn value(&self) -> &dyn ValueType {
        match self.body.form() {
            Form::ShortString(short) => short,
            Form::Value(value) => value.as_type(),
        }
    }

    /// Returns the value for type-specific access, or `None` for a compactly stored string.
    #[inline]
    pub fn full_value(&self) -> Option<&Value> {
        if let Form::Value(value) = self.body.form() { Some(value) } else { None }
    }

    /// Returns the key and the value if they are stored as a compact string.
    #[inline]
    pub fn short(&self) -> Option<&ShortString> {
        if let Body::ShortString(short) = &self.body { Some(short) } else { None }
    }

    /// Returns the value for modification, unless it is a compactly stored string.
    pub fn full_value_mut(&mut self) -> Option<&mut Value> {
        if let Form::Value(value) = self.body.form_mut() { Some(value) } else { None }
    }

    /// Returns the value unless it is a string, and leaves an empty string in its place. Strings
    /// are excluded explicitly, because with a long key [`full_value`](Pair::full_value) returns
    /// even an empty one.
    pub fn take_non_string(&mut self) -> Option<Value> {
        let value = self.full_value().filter(|value| !matches!(value, Value::String(_)))?.clone();
        self.set(b"");
        Some(value)
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.body.form() {
            Form::ShortString(short) => short.key(),
            Form::Value(value) => value.as_type().key(),
        }
    }

    /// The key's deadline; most keys have none.
    #[inline]
    pub fn deadline(&self) -> Option<Deadline> {
        match &self.body {
            Body::ShortString(short) => short.deadline(),
            Body::Persistent(_) => None,
            Body::Expiring(both) => Some(both.1),
        }
    }

    /// Sets the time at which the key expires, or removes it.
    pub fn set_deadline(&mut self, deadline: Option<Deadline>) {
        if deadline != self.deadline() {
            self.body = match self.body.form() {
                Form::ShortString(short) => Body::new(short.key(), short.string(), deadline),
                Form::Value(value) => Body::of(value.clone(), deadline),
            };
        }
    }

    /// Returns whether the key has expired, or all of its fields have.
    #[inline]
    pub fn is_expired(&self, now: Clock) -> bool {
        self.deadline().is_some_and(|deadline| deadline.is_over(now))
            || self.expiring_hash().is_some_and(|hash| hash.is_over(now))
    }

    /// Returns the value if it is a hash whose fields can expire.
    #[inline]
    pub fn expiring_hash(&self) -> Option<&ExpiringHash> {
        if let Value::ExpiringHash(hash) = self.full_value()? { Some(hash) } else { None }
    }

    /// Returns the earliest field deadline by log time, and the earliest by wall-clock time.
    #[inline]
    pub fn field_deadlines(&self) -> [Option<Deadline>; 2] {
        self.expiring_hash().map_or([None; 2], ExpiringHash::first_deadlines)
    }

    /// Changes the fields of the hash. If the value is a string, an empty hash replaces it first.
    pub fn edit_fields(&mut self, change: impl FnOnce(&mut ExpiringHash)) {
        let mut hash = match self.take_non_string() {
            Some(Value::ExpiringHash(hash)) => hash,
            Some(Value::Collection(fields)) => Arc::new(ExpiringHash::of(fields)),
            _ => Arc::new(ExpiringHash::of(Collection::new(Kind::Hash, self.key()))),
        };
        change(Arc::make_mut(&mut hash));
        self.body = Body::of(Value::ExpiringHash(hash).normalized(), self.deadline());
    }

    /// Returns the value if it is a [`Collection`].
    pub fn collection(&self) -> Option<&Collection> {
        if let Value::Collection(all) = self.full_value()? { Some(all) } else { None }
    }

    /// Returns the value if it is a string.
    pub fn as_string(&self) -> Option<&[u8]> {
        match self.body.form() {
            Form::ShortString(short) => Some(short.string()),
            Form::Value(Value::String(long)) => Some(long.string()),
            Form::Value(_) => None,
        }
    }

    /// Size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.key().len() + self.value().size()
    }

    /// Replaces the value by a string. An old string of the same length is overwritten in place,
    /// unless a snapshot shares it.
    pub fn set(&mut self, string: &[u8]) {
        let is_own = match self.body.form() {
            Form::ShortString(short) => !short.bytes().is_shared(),
            Form::Value(Value::String(long)) => !long.is_shared(),
            Form::Value(_) => false,
        };
        if is_own && self.as_string().is_some_and(|old| old.len() == string.len()) {
            self.write_at(0, string);
        } else {
            self.body = Body::new(self.key(), string, self.deadline());
        }
    }

    /// Changes the string, after filling it with zeros to at least `length` bytes.
    fn change_padded<T>(&mut self, length: usize, change: impl FnOnce(&mut [u8]) -> T) -> T {
        if let Body::ShortString(short) = &self.body
            && length > short.string().len()
        {
            let mut string = short.string().to_vec();
            string.resize(length.min(short_string::MAX_SIZE + 1), 0);
            self.body = Body::new(short.key(), &string, short.deadline());
        }
        match self.body.form_mut() {
            Form::ShortString(short) => short.change(change),
            Form::Value(Value::String(long)) => {
                let string = long.string_mut();
                if length > string.capacity() {
                    // Grow by an eighth instead of doubling, because the memory limit counts only
                    // the content.
                    string.reserve_exact((length - string.len()).max(string.len() / 8));
                }
                string.resize(length.max(string.len()), 0);
                change(string)
            }
            Form::Value(_) => unreachable!("commands check the type first"),
        }
    }

    /// Overwrites the string from `offset` on, and makes it longer if that is needed.
    pub fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.change_padded(end, |string| string[offset..end].copy_from_slice(bytes));
    }

    /// Returns a hash of key, version, deadlines and size, given the key's hash and the pair's
    /// [`memory`](Pair::memory).
    #[inline]
    pub fn quick_digest(&self, hash: u64, memory: usize) -> u64 {
        let deadline = self.deadline().map_or(0, Deadline::number);
        let fields_digest = self.expiring_hash().map_or(0, |hash| hash.quick_digest);
        fold(fold(hash ^ deadline ^ fields_digest, self.version), memory as u64)
    }

    /// Returns a hash of key, value, deadline and version.
    pub fn digest(&self) -> u64 {
        let pair = fold(fold(hash_key(self.key()), self.value().digest()), self.version);
        self.deadline().map_or(pair, |deadline| fold(pair, deadline.number()))
    }
}

impl Defragment for Pair {
    fn defragment(&mut self, pass: &mut Pass) {
        if let Body::Expiring(both) = &mut self.body {
            pass.relocate(both, |old| old.clone());
        }
        match self.body.form_mut() {
            Form::ShortString(short) => short.defragment(pass),
            Form::Value(value) => value.defragment(pass),
        }
    }
}
