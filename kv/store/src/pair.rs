//! A key with its value.

mod short;

use std::sync::Arc;

use short::Short;

use super::collection::Collection;
use super::deadline::Deadline;

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A key and its value.
#[derive(Clone, Debug)]
pub struct Pair {
    body: Body,
    /// Revision of the command that last changed the pair.
    pub version: u64,
}

const _: () = assert!(size_of::<Option<Pair>>() <= 24, "every key takes this in the table");

/// The forms of a key and its value in memory. No reply may depend on the form of a string.
///
/// All values are shared with snapshots. Else a change of a neighbour in the table would copy them, and the
/// originals would leave holes that the allocator cannot give back.
#[derive(Clone, Debug)]
enum Body {
    Short(Short),
    Lasting(Apart),
    Expiring(Box<(Apart, Deadline)>),
}

/// A value that does not lie together with its deadline.
#[derive(Clone, Debug)]
enum Apart {
    Long(Arc<Keyed>),
    Collection(Collection),
}

/// A borrowed body, with or without a deadline.
enum Form<S, A> {
    Short(S),
    Apart(A),
}

#[derive(Clone, Debug)]
struct Keyed {
    key: Box<[u8]>,
    value: Vec<u8>,
}

impl Body {
    fn new(key: &[u8], string: &[u8], deadline: Option<Deadline>) -> Body {
        let long = || Apart::Long(Arc::new(Keyed { key: key.into(), value: string.to_vec() }));
        Short::new(key, string, deadline).map_or_else(|| Body::of(long(), deadline), Body::Short)
    }

    fn of(value: Apart, deadline: Option<Deadline>) -> Body {
        match deadline {
            Some(deadline) => Body::Expiring(Box::new((value, deadline))),
            None => Body::Lasting(value),
        }
    }

    fn form(&self) -> Form<&Short, &Apart> {
        match self {
            Body::Short(short) => Form::Short(short),
            Body::Lasting(value) => Form::Apart(value),
            Body::Expiring(both) => Form::Apart(&both.0),
        }
    }

    fn form_mut(&mut self) -> Form<&mut Short, &mut Apart> {
        match self {
            Body::Short(short) => Form::Short(short),
            Body::Lasting(value) => Form::Apart(value),
            Body::Expiring(both) => Form::Apart(&mut both.0),
        }
    }
}

impl Pair {
    /// A key with a string and no deadline.
    pub fn new(key: &[u8], string: &[u8]) -> Pair {
        Pair { body: Body::new(key, string, None), version: 0 }
    }

    pub fn holding(collection: Collection, deadline: Option<Deadline>) -> Pair {
        Pair { body: Body::of(Apart::Collection(collection), deadline), version: 0 }
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.body.form() {
            Form::Short(short) => short.key(),
            Form::Apart(Apart::Long(long)) => &long.key,
            Form::Apart(Apart::Collection(collection)) => collection.key(),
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

    pub fn set_deadline(&mut self, deadline: Option<Deadline>) {
        if deadline != self.deadline() {
            self.body = match self.body.form() {
                Form::Short(short) => Body::new(short.key(), short.string(), deadline),
                Form::Apart(value) => Body::of(value.clone(), deadline),
            };
        }
    }

    /// The name of the value's type, as `TYPE` tells it.
    pub fn type_name(&self) -> &'static str {
        self.collection().map_or("string", |collection| collection.kind().name())
    }

    pub fn collection(&self) -> Option<&Collection> {
        if let Form::Apart(Apart::Collection(all)) = self.body.form() { Some(all) } else { None }
    }

    pub fn collection_mut(&mut self) -> Option<&mut Collection> {
        if let Form::Apart(Apart::Collection(all)) = self.body.form_mut() {
            Some(all)
        } else {
            None
        }
    }

    pub fn as_string(&self) -> Option<&[u8]> {
        match self.body.form() {
            Form::Short(short) => Some(short.string()),
            Form::Apart(Apart::Long(long)) => Some(&long.value),
            Form::Apart(Apart::Collection(_)) => None,
        }
    }

    /// The string, which is empty for a collection.
    pub fn string(&self) -> &[u8] {
        self.as_string().unwrap_or_default()
    }

    /// Returns the memory of the key and the value, except that of a large collection.
    pub fn spans(&self) -> [&[u8]; 2] {
        match self.body.form() {
            Form::Short(short) => [short.bytes(), &[]],
            Form::Apart(Apart::Long(long)) => [&long.key, &long.value],
            Form::Apart(Apart::Collection(all)) => [all.packed().map_or(&[], |thin| thin), &[]],
        }
    }

    /// Size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.key().len() + self.collection().map_or(self.string().len(), Collection::size)
    }

    /// Replaces the value by a string, in place if it was one of the same length that no snapshot shares.
    pub fn set(&mut self, string: &[u8]) {
        let is_own = match self.body.form() {
            Form::Short(short) => !short.bytes().is_shared(),
            Form::Apart(Apart::Long(long)) => Arc::strong_count(long) == 1,
            Form::Apart(Apart::Collection(_)) => false,
        };
        if is_own && self.string().len() == string.len() {
            self.write_at(0, string);
        } else {
            self.body = Body::new(self.key(), string, self.deadline());
        }
    }

    /// Changes the string, after filling it with zeros to at least `length` bytes.
    pub fn change_padded<T>(&mut self, length: usize, change: impl FnOnce(&mut [u8]) -> T) -> T {
        if let Body::Short(short) = &self.body
            && length > short.string().len()
        {
            let mut string = short.string().to_vec();
            string.resize(length.min(short::MOST + 1), 0);
            self.body = Body::new(short.key(), &string, short.deadline());
        }
        match self.body.form_mut() {
            Form::Short(short) => short.change(change),
            Form::Apart(Apart::Long(long)) => {
                let string = &mut Arc::make_mut(long).value;
                string.resize(length.max(string.len()), 0);
                change(string)
            }
            Form::Apart(Apart::Collection(_)) => unreachable!("commands check the type first"),
        }
    }

    /// Overwrites the string from `offset` on, and makes it longer if that is needed.
    pub fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.change_padded(end, |string| string[offset..end].copy_from_slice(bytes));
    }

    /// Returns a hash of key, value, deadline and version.
    pub fn digest(&self) -> u64 {
        let value = self.collection().map_or(hash(0, self.string()), |all| {
            let form = fold(fold(0, all.kind() as u64), all.is_large().into());
            all.iter().fold(form, |before, each| hash(hash(before, each.member), each.value))
        });
        let pair = fold(fold(hash_key(self.key()), value), self.version);
        self.deadline().map_or(pair, |deadline| fold(pair, deadline.number()))
    }
}

/// Returns a hash of a key. Must be the same on all nodes and in all versions, as it decides in
/// which bucket a removal is recorded, and the order of large hashes and sets.
pub fn hash_key(key: &[u8]) -> u64 {
    hash(MULTIPLIER, key)
}

/// Mixes the 8-byte words of `bytes`, the last one padded with zeros, and their length into
/// `start`.
fn hash(start: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut tail = [0; 8];
    tail[..rest.len()].copy_from_slice(rest);
    let words = words.iter().chain([&tail]).map(|word| u64::from_le_bytes(*word));
    fold(words.fold(start, fold), bytes.len() as u64)
}

/// Mixes one word into `hash`.
pub fn fold(hash: u64, word: u64) -> u64 {
    let mixed = (hash ^ word).wrapping_add(MULTIPLIER).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 29)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lengths lie on both sides of the limit of a short string.
    #[test]
    fn string_and_deadline_change_apart_and_leave_a_snapshots_copy_alone() {
        let (key, some) = (&b"key"[..], |number| Deadline::of_number(number));
        for length in [0, 1, short::MOST - key.len(), short::MOST - key.len() + 1, 5_000] {
            let mut string = vec![b'a'; length];
            let mut pair = Pair::new(key, &string);
            for deadline in [some(5), some(u64::MAX), None] {
                let (copy, before) = (pair.clone(), pair.digest());
                pair.set_deadline(deadline);
                assert_eq!(pair.string(), string);
                string.fill(b'b');
                pair.set(&string);
                pair.write_at(string.len(), b"c");
                string.push(b'c');
                let whole = (pair.key(), pair.string(), pair.deadline());
                assert_eq!(whole, (key, &string[..], deadline));
                let (second, middle) = (pair.clone(), pair.digest());
                pair.write_at(0, b"d");
                string[0] = b'd';
                assert_eq!((copy.digest(), second.digest()), (before, middle));
            }
        }
    }
}
