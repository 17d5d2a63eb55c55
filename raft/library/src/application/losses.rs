//! Finds stored data that a program would lose by decoding it. Serde ignores unknown fields, and a
//! type may narrow a value. The decoded value is therefore encoded again, and each stored value is
//! looked up in the result by its path. Paths exclude positions in sequences, since sets have no
//! order. This checks commands, and snapshots whose [hashes](super::stored_fields) are missing or
//! cannot decide.

use std::collections::{HashMap, HashSet};
use std::fmt;

use messages::digests::{hash_bytes, hash_float, hash_integer};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};

use super::codec::read_with;
use super::field_path::FieldPath;

/// Maximum number of characters of a name to show in a message. A name may be a long map key.
const MAX_NAME_CHARS: usize = 60;

/// Stored data that a program would lose by decoding it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The program lacks this field, whose stored value is not empty.
    Field(String),
    /// The program decodes a value in this field as a different value.
    Value(String),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Field(name) => write!(f, "this program has no place for the field {name:?}"),
            Loss::Value(name) => write!(f, "this program would change a value in {name:?}"),
        }
    }
}

/// The stored fields that a program may lack although they hold data.
#[derive(Clone, Copy, Default)]
pub struct MayDrop {
    /// Any field, since a later version has stored it, and nothing may use its new fields yet.
    pub all: bool,
    /// See [`Application::REMOVED_FIELDS`](super::Application::REMOVED_FIELDS).
    pub named: &'static [&'static str],
}

impl MayDrop {
    /// Returns whether that includes the field to which these names lead, which dots separate.
    pub fn path(self, names: &str) -> bool {
        self.all || self.named.iter().any(|it| format!(".{names}.").contains(&format!(".{it}.")))
    }

    /// Like [`path`](Self::path), for an encoding in which the names cannot be told from keys.
    fn name(self, name: &str) -> bool {
        self.all || self.named.iter().any(|it| it.rsplit('.').next() == Some(name))
    }
}

/// Returns what would be lost if `stored` were replaced by `own`, the same value as decoded and
/// encoded again by this program.
pub fn find(stored: &[u8], own: &[u8], may_drop: MayDrop) -> Result<Option<Loss>, String> {
    let sum = |bytes| {
        let mut sum = HashSum(0);
        walk(bytes, &mut sum).map(|()| sum.0)
    };
    if stored == own || sum(stored)? == sum(own)? {
        return Ok(None);
    }
    let [mut counts, mut stored_counts] = [Counts::default(), Counts::default()];
    walk(own, &mut counts)?;
    walk(stored, &mut stored_counts)?;
    let is_reduced = |key: &u64| stored_counts.keys.get(key) > counts.keys.get(key);
    let reduced = HashSet::from_iter(counts.keys.keys().copied().filter(is_reduced));
    let mut changes = ChangeSearch { stored: stored_counts, reduced, ..ChangeSearch::default() };
    if !changes.reduced.is_empty() {
        walk(own, &mut changes)?;
    }
    let ChangeSearch { reduced, loss, .. } = changes;
    let mut search = LossSearch { counts, reduced, may_drop, loss, ..LossSearch::default() };
    walk(stored, &mut search)?;
    Ok(search.loss)
}

fn walk(bytes: &[u8], observer: &mut impl Observer) -> Result<(), String> {
    read_with(bytes, Walker { observer, place: FieldPath::ROOT })
}

/// Receives the parts of an encoded value, each as a hash that includes its path.
trait Observer {
    /// Called for each non-empty value, and for each element of a sequence.
    fn value(&mut self, hash: u64);

    /// Called for each zero, `false` and empty string.
    fn empty(&mut self, _hash: u64) {}

    /// Called before the value of a struct field or map entry.
    fn enter(&mut self, _hash: u64, _name: &str) {}

    fn leave(&mut self) {}

    /// Called for each string, so that the name of a key can be recorded.
    fn text(&mut self, _text: &str) {}
}

struct HashSum(u64);

impl Observer for HashSum {
    fn value(&mut self, hash: u64) {
        self.0 = self.0.wrapping_add(hash);
    }

    fn empty(&mut self, hash: u64) {
        self.value(hash);
    }

    fn enter(&mut self, hash: u64, _: &str) {
        self.value(hash);
    }
}

/// Collects a key's hash and its text. A key may gain fields, so these are no part of its hash, and
/// are passed on like those of a value.
struct KeyCollector<'a> {
    hash: u64,
    name: &'a mut String,
    map: &'a mut dyn Observer,
    map_place: FieldPath,
    /// The number of the key's fields that enclose the current value.
    depth: usize,
}

impl Observer for KeyCollector<'_> {
    fn value(&mut self, hash: u64) {
        match self.depth {
            0 => self.hash = self.hash.wrapping_add(hash),
            _ => self.map.value(self.map_place.hash(hash)),
        }
    }

    fn empty(&mut self, hash: u64) {
        if self.depth > 0 {
            self.map.empty(self.map_place.hash(hash));
        }
    }

    fn enter(&mut self, hash: u64, name: &str) {
        self.depth += 1;
        self.map.enter(self.map_place.hash(hash), name);
    }

    fn leave(&mut self) {
        self.depth -= 1;
        self.map.leave();
    }

    fn text(&mut self, text: &str) {
        self.name.clear();
        self.name.extend(text.chars().take(MAX_NAME_CHARS));
    }
}

/// How often each value and key occurs, by its hash.
#[derive(Default)]
struct Counts {
    values: HashMap<u64, u64>,
    empties: HashMap<u64, u64>,
    keys: HashMap<u64, u64>,
}

impl Observer for Counts {
    fn value(&mut self, hash: u64) {
        *self.values.entry(hash).or_default() += 1;
    }

    fn empty(&mut self, hash: u64) {
        *self.empties.entry(hash).or_default() += 1;
    }

    fn enter(&mut self, hash: u64, _: &str) {
        *self.keys.entry(hash).or_default() += 1;
    }
}

/// Removes one occurrence of `hash`, and returns whether there was any.
fn take(counts: &mut HashMap<u64, u64>, hash: u64) -> bool {
    counts.get_mut(&hash).filter(|count| **count > 0).map(|count| *count -= 1).is_some()
}

/// Looks for changed values in fields that the program has in fewer places than the stored value,
/// such as in only one of two variants. A stored value that is missing there may have been dropped
/// with its field, but each remaining value must be a stored one.
#[derive(Default)]
struct ChangeSearch {
    stored: Counts,
    /// The keys of those fields.
    reduced: HashSet<u64>,
    /// For each field that leads to the current value, its name if it is one of them.
    path: Vec<Option<String>>,
    loss: Option<Loss>,
}

impl ChangeSearch {
    fn check(&mut self, is_stored: bool) {
        if !is_stored && self.loss.is_none() {
            self.loss = self.path.iter().flatten().next().cloned().map(Loss::Value);
        }
    }
}

impl Observer for ChangeSearch {
    fn value(&mut self, hash: u64) {
        let is_stored = take(&mut self.stored.values, hash);
        self.check(is_stored);
    }

    fn empty(&mut self, hash: u64) {
        let is_stored = take(&mut self.stored.empties, hash);
        self.check(is_stored);
    }

    fn enter(&mut self, hash: u64, name: &str) {
        self.path.push(self.reduced.contains(&hash).then(|| name.to_owned()));
    }

    fn leave(&mut self) {
        self.path.pop();
    }
}

/// Looks for the parts of the stored value in [`Counts`].
#[derive(Default)]
struct LossSearch {
    counts: Counts,
    /// The keys of the fields that the program has in fewer places than the stored value.
    reduced: HashSet<u64>,
    may_drop: MayDrop,
    /// The field names that lead to the current value.
    path: Vec<String>,
    /// The index in `path` of the first name that the program lacks.
    missing: Option<usize>,
    /// The index in `path` of the first name that it may lack in this place.
    doubtful: Option<usize>,
    loss: Option<Loss>,
}

impl LossSearch {
    fn lose_value(&mut self) {
        self.loss
            .get_or_insert_with(|| Loss::Value(self.path.first().cloned().unwrap_or_default()));
    }

    fn lose_field(&mut self, place: usize) {
        if !self.may_drop.name(&self.path[place]) && self.loss.is_none() {
            self.loss = Some(Loss::Field(self.path[place].clone()));
        }
    }
}

impl Observer for LossSearch {
    fn value(&mut self, hash: u64) {
        if self.missing.is_some() || !take(&mut self.counts.values, hash) {
            match self.missing.or(self.doubtful) {
                Some(place) => self.lose_field(place),
                None => self.lose_value(),
            }
        }
    }

    fn empty(&mut self, hash: u64) {
        if self.missing.is_none()
            && !take(&mut self.counts.empties, hash)
            && self.doubtful.is_none()
        {
            self.lose_value();
        }
    }

    fn enter(&mut self, hash: u64, name: &str) {
        match self.missing {
            // The nested name may be a map key, which is data even if its value is empty.
            Some(place) => self.lose_field(place),
            None if self.reduced.contains(&hash) => {
                _ = self.doubtful.get_or_insert(self.path.len())
            }
            None if self.counts.keys.contains_key(&hash) => {}
            None => self.missing = Some(self.path.len()),
        }
        self.path.push(name.to_owned());
    }

    fn leave(&mut self) {
        self.path.pop();
        self.missing.take_if(|place| *place == self.path.len());
        self.doubtful.take_if(|place| *place == self.path.len());
    }
}

struct Walker<'a> {
    observer: &'a mut dyn Observer,
    place: FieldPath,
}

impl Walker<'_> {
    fn leaf<E>(self, value: u64) -> Result<(), E> {
        match value {
            0 => self.observer.empty(self.place.hash(0)),
            _ => self.observer.value(self.place.hash(value)),
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Walker<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

macro_rules! leaves {
    ($($method:ident($value:ident: $type:ty) = $hash:expr;)+) => {
        $(fn $method<E: Error>(self, $value: $type) -> Result<(), E> {
            self.leaf($hash)
        })+
    };
}

impl<'de> Visitor<'de> for Walker<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    leaves! {
        visit_bool(value: bool) = hash_integer(value.into());
        visit_i64(value: i64) = hash_integer(value.into());
        visit_i128(value: i128) = hash_integer(value);
        visit_u64(value: u64) = hash_integer(value.into());
        visit_u128(value: u128) = hash_integer(value.cast_signed());
        visit_f64(value: f64) = hash_float(value);
        visit_bytes(value: &[u8]) = hash_bytes(value);
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.observer.text(text);
        self.leaf(hash_bytes(text.as_bytes()))
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.deserialize(value)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.deserialize(value)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut elements: S) -> Result<(), S::Error> {
        let place = self.place.at(1);
        while elements.next_element_seed(Walker { observer: self.observer, place })?.is_some() {
            self.observer.value(place.hash(0));
        }
        Ok(())
    }

    fn visit_map<M: MapAccess<'de>>(self, mut entries: M) -> Result<(), M::Error> {
        let mut name = String::new();
        loop {
            let mut key = KeyCollector {
                hash: 0,
                name: &mut name,
                map: self.observer,
                map_place: self.place,
                depth: 0,
            };
            if entries
                .next_key_seed(Walker { observer: &mut key, place: FieldPath::ROOT })?
                .is_none()
            {
                return Ok(());
            }
            let place = self.place.at(key.hash);
            self.observer.enter(place.hash(0), &name);
            entries.next_value_seed(Walker { observer: self.observer, place })?;
            self.observer.leave();
        }
    }
}
