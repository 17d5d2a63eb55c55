//! A key with its value.

use std::sync::Arc;

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline};
use crate::memory::element::Kind;
use crate::memory::expiring_fields::ExpiringHash;
use crate::memory::hasher::{fold, hash_key};
use crate::memory::short_string::{self, Short};
use crate::types::collection;
use crate::types::string::Long;
use crate::types::traits::Type;
use crate::types::value::Value;

/// A key and its value.
#[derive(Clone, Debug)]
pub struct Pair {
    body: Body,
    /// Revision of the command that last changed the pair.
    pub version: u64,
}

const _: () = assert!(size_of::<Option<Pair>>() <= 24, "every key takes this in the table");

/// Bytes that a key takes besides its value's [`memory`](Type::memory).
pub const OF_KEY: usize = 56;
/// Bytes that a deadline takes besides the copy of the key by which it is found.
const OF_DEADLINE: usize = 56;

/// The forms of a key and its value in memory.
///
/// All values are shared with snapshots. Else a change of a neighbour in the table would copy them,
/// and the originals would leave holes that the allocator cannot give back.
#[derive(Clone, Debug)]
enum Body {
    Short(Short),
    Lasting(Value),
    Expiring(Box<(Value, Deadline)>),
}

/// A borrowed body, with or without a deadline.
enum Form<S, V> {
    Short(S),
    Value(V),
}

impl Body {
    fn new(key: &[u8], string: &[u8], deadline: Option<Deadline>) -> Body {
        let long = || Value::String(Long::new(key, string.to_vec()));
        Short::new(key, string, deadline).map_or_else(|| Body::of(long(), deadline), Body::Short)
    }

    fn of(value: Value, deadline: Option<Deadline>) -> Body {
        match deadline {
            Some(deadline) => Body::Expiring(Box::new((value, deadline))),
            None => Body::Lasting(value),
        }
    }

    fn form(&self) -> Form<&Short, &Value> {
        match self {
            Body::Short(short) => Form::Short(short),
            Body::Lasting(value) => Form::Value(value),
            Body::Expiring(both) => Form::Value(&both.0),
        }
    }

    fn form_mut(&mut self) -> Form<&mut Short, &mut Value> {
        match self {
            Body::Short(short) => Form::Short(short),
            Body::Lasting(value) => Form::Value(value),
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
    pub fn holding(value: Value, deadline: Option<Deadline>) -> Pair {
        let short = match &value {
            Value::String(long) => Short::new(long.key(), long.string(), deadline),
            _ => None,
        };
        Pair { body: short.map_or_else(|| Body::of(value, deadline), Body::Short), version: 0 }
    }

    /// Returns value and deadline under another key.
    pub fn renamed(self, key: &[u8]) -> Pair {
        let deadline = self.deadline();
        match self.body {
            Body::Short(short) => {
                Pair { body: Body::new(key, short.string(), deadline), version: 0 }
            }
            Body::Lasting(value) => Pair::holding(value.renamed(key), None),
            Body::Expiring(both) => Pair::holding(both.0.renamed(key), deadline),
        }
    }

    /// The bytes that count towards the memory limit. They depend on the content alone.
    #[inline]
    pub fn memory(&self) -> usize {
        let value = match self.body.form() {
            Form::Short(short) => short.memory(),
            Form::Value(value) => value.as_type().memory(),
        };
        OF_KEY + value + self.deadline().map_or(0, |_| OF_DEADLINE + self.key().len())
    }

    /// The part of [`memory`](Pair::memory) that does not count from level 11 on.
    #[inline]
    pub fn overcounted(&self) -> usize {
        self.collection().map_or(0, collection::overcounted)
    }

    /// The string, if a copy of it would be dear.
    pub fn long_string(&self) -> Option<&[u8]> {
        if let Value::String(long) = self.held()? { Some(long.string()) } else { None }
    }

    /// Makes a [long string](Pair::long_string) as short as it was before.
    pub fn truncate(&mut self, length: usize) {
        if let Some(Value::String(long)) = self.held_mut()
            && length < long.string().len()
        {
            long.string_mut().truncate(length);
            long.string_mut().shrink_to(length + length / 8);
        }
    }

    /// The value, for what all types have.
    #[inline]
    pub fn value(&self) -> &dyn Type {
        match self.body.form() {
            Form::Short(short) => short,
            Form::Value(value) => value.as_type(),
        }
    }

    /// The value, for the commands of one type; `None` for a short string.
    #[inline]
    pub fn held(&self) -> Option<&Value> {
        if let Form::Value(value) = self.body.form() { Some(value) } else { None }
    }

    /// The allocation of a short string.
    #[inline]
    pub fn short(&self) -> Option<&Short> {
        if let Body::Short(short) = &self.body { Some(short) } else { None }
    }

    /// Returns the value for modification, unless it is a compactly stored string.
    pub fn held_mut(&mut self) -> Option<&mut Value> {
        if let Form::Value(value) = self.body.form_mut() { Some(value) } else { None }
    }

    /// Returns the value unless it is a string, and leaves an empty string in its place. Under a
    /// long key even an empty string is [`held`](Pair::held).
    pub fn take_held(&mut self) -> Option<Value> {
        let value = self.held().filter(|value| !matches!(value, Value::String(_)))?.clone();
        self.set(b"");
        Some(value)
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.body.form() {
            Form::Short(short) => short.key(),
            Form::Value(value) => value.as_type().key(),
        }
    }

    /// The key's deadline; most keys have none.
    pub fn deadline(&self) -> Option<Deadline> {
        match &self.body {
            Body::Short(short) => short.deadline(),
            Body::Lasting(_) => None,
            Body::Expiring(both) => Some(both.1),
        }
    }

    /// Sets the time at which the key expires, or removes it.
    pub fn set_deadline(&mut self, deadline: Option<Deadline>) {
        if deadline != self.deadline() {
            self.body = match self.body.form() {
                Form::Short(short) => Body::new(short.key(), short.string(), deadline),
                Form::Value(value) => Body::of(value.clone(), deadline),
            };
        }
    }

    /// Returns whether the key has expired, or all of its fields have.
    #[inline]
    pub fn is_due(&self, now: Clock) -> bool {
        self.deadline().is_some_and(|deadline| deadline.is_over(now))
            || self.expiring_hash().is_some_and(|hash| hash.is_over(now))
    }

    /// Returns the value if it is a hash whose fields can expire.
    #[inline]
    pub fn expiring_hash(&self) -> Option<&ExpiringHash> {
        if let Value::ExpiringHash(hash) = self.held()? { Some(hash) } else { None }
    }

    /// The first deadline of a field on each scale.
    #[inline]
    pub fn field_deadlines(&self) -> [Option<Deadline>; 2] {
        self.expiring_hash().map_or([None; 2], ExpiringHash::firsts)
    }

    /// Changes the hash, or a new one in place of a string.
    pub fn edit_fields(&mut self, change: impl FnOnce(&mut ExpiringHash)) {
        let mut hash = match self.take_held() {
            Some(Value::ExpiringHash(hash)) => hash,
            Some(Value::Collection(fields)) => Arc::new(ExpiringHash::of(fields)),
            _ => Arc::new(ExpiringHash::of(Collection::new(Kind::Hash, self.key()))),
        };
        change(Arc::make_mut(&mut hash));
        self.body = Body::of(Value::ExpiringHash(hash).settled(), self.deadline());
    }

    /// Returns the value if it is a [`Collection`].
    pub fn collection(&self) -> Option<&Collection> {
        if let Value::Collection(all) = self.held()? { Some(all) } else { None }
    }

    /// Returns the value if it is a string.
    pub fn as_string(&self) -> Option<&[u8]> {
        match self.body.form() {
            Form::Short(short) => Some(short.string()),
            Form::Value(Value::String(long)) => Some(long.string()),
            Form::Value(_) => None,
        }
    }

    /// Size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.key().len() + self.value().size()
    }

    /// Replaces the value by a string, in place if it was one of the same length that no snapshot
    /// shares.
    pub fn set(&mut self, string: &[u8]) {
        let is_own = match self.body.form() {
            Form::Short(short) => !short.bytes().is_shared(),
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
        if let Body::Short(short) = &self.body
            && length > short.string().len()
        {
            let mut string = short.string().to_vec();
            string.resize(length.min(short_string::MOST + 1), 0);
            self.body = Body::new(short.key(), &string, short.deadline());
        }
        match self.body.form_mut() {
            Form::Short(short) => short.change(change),
            Form::Value(Value::String(long)) => {
                let string = long.string_mut();
                if length > string.capacity() {
                    // Not twice the room, since the memory limit goes by the content.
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
    pub fn outline(&self, hash: u64, memory: usize) -> u64 {
        let deadline = self.deadline().map_or(0, Deadline::number);
        let of_fields = self.expiring_hash().map_or(0, |hash| hash.outline);
        fold(fold(hash ^ deadline ^ of_fields, self.version), memory as u64)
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
            Form::Short(short) => short.defragment(pass),
            Form::Value(value) => value.defragment(pass),
        }
    }
}
