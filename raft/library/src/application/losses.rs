//! Finds stored values that a program has no place for. Serde ignores an unknown field, and a type may
//! narrow a value, so the decoded value is encoded again, and each stored value is looked for at its
//! path. Positions in a sequence are no part of a path, since a set has no order.

use std::collections::HashMap;
use std::fmt;

use messages::field_hashes::{FieldPath, hash_bytes, hash_float, hash_integer};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};

use super::codec::read_with;

/// Maximum number of characters that a message shows of a name, which may be the key of a map.
const SHOWN: usize = 60;

/// What a program would lose of a stored value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It lacks this field, which is not empty.
    Field(String),
    /// It reads a value in this field as another.
    Value(String),
    /// It lacks this empty field, and invents a value for another, which may be the same one renamed.
    Replaced(String),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Field(name) => write!(f, "this program has no place for the field {name:?}"),
            Loss::Value(name) => write!(f, "this program would change a value in {name:?}"),
            Loss::Replaced(name) => write!(
                f,
                "this program lacks the field {name:?}, and would give a new field a value that is not empty"
            ),
        }
    }
}

/// Returns what is lost of the `stored` value if it is replaced by `own`. With `allows_more_fields`,
/// whole fields may be missing.
pub fn find(stored: &[u8], own: &[u8], allows_more_fields: bool) -> Result<Option<Loss>, String> {
    let sum = |bytes| {
        let mut sum = Sum(0);
        walk(bytes, &mut sum).map(|()| sum.0)
    };
    if stored == own || sum(stored)? == sum(own)? {
        return Ok(None);
    }
    let mut counts = Counts::default();
    walk(own, &mut counts)?;
    let mut search = Search { counts, allows_more_fields, ..Search::default() };
    walk(stored, &mut search)?;
    let is_filled = !allows_more_fields && search.counts.values.values().any(|count| *count > 0);
    Ok(search.loss.or(search.dropped.filter(|_| is_filled).map(Loss::Replaced)))
}

fn walk(bytes: &[u8], observer: &mut impl Observer) -> Result<(), String> {
    read_with(bytes, Walker { observer, place: FieldPath::ROOT })
}

/// Is shown the parts of an encoded value, each by a hash that includes its path.
trait Observer {
    /// A value that is not empty, or the presence of an element.
    fn value(&mut self, hash: u64);

    /// The beginning of the value of a field or a key.
    fn enter(&mut self, _hash: u64, _name: &str) {}

    fn leave(&mut self) {}

    /// A text, which is the name if it is a key.
    fn text(&mut self, _text: &str) {}
}

struct Sum(u64);

impl Observer for Sum {
    fn value(&mut self, hash: u64) {
        self.0 = self.0.wrapping_add(hash);
    }

    fn enter(&mut self, hash: u64, _: &str) {
        self.value(hash);
    }
}

/// The hash of a key, which its empty fields do not change, and its text.
struct Key<'a>(u64, &'a mut String);

impl Observer for Key<'_> {
    fn value(&mut self, hash: u64) {
        self.0 = self.0.wrapping_add(hash);
    }

    fn text(&mut self, text: &str) {
        self.1.clear();
        self.1.extend(text.chars().take(SHOWN));
    }
}

/// The parts of the program's own value.
#[derive(Default)]
struct Counts {
    values: HashMap<u64, u64>,
    keys: std::collections::HashSet<u64>,
}

impl Observer for Counts {
    fn value(&mut self, hash: u64) {
        *self.values.entry(hash).or_default() += 1;
    }

    fn enter(&mut self, hash: u64, _: &str) {
        self.keys.insert(hash);
    }
}

/// Looks for the parts of the stored value in [`Counts`].
#[derive(Default)]
struct Search {
    counts: Counts,
    allows_more_fields: bool,
    /// The names that lead to the present value.
    path: Vec<String>,
    /// The place in `path` of the first name that the program lacks.
    missing: Option<usize>,
    dropped: Option<String>,
    loss: Option<Loss>,
}

impl Search {
    fn lose_field(&mut self, place: usize) {
        if !self.allows_more_fields && self.loss.is_none() {
            self.loss = Some(Loss::Field(self.path[place].clone()));
        }
    }
}

impl Observer for Search {
    fn value(&mut self, hash: u64) {
        match (self.missing, self.counts.values.get_mut(&hash)) {
            (Some(place), _) => self.lose_field(place),
            (None, Some(count @ 1..)) => *count -= 1,
            (None, _) if self.loss.is_none() => {
                self.loss = Some(Loss::Value(self.path.first().cloned().unwrap_or_default()));
            }
            (None, _) => {}
        }
    }

    fn enter(&mut self, hash: u64, name: &str) {
        match self.missing {
            // It may be the key of a map, which is data even if its value is empty.
            Some(place) => self.lose_field(place),
            None if self.counts.keys.contains(&hash) => {}
            None => {
                self.missing = Some(self.path.len());
                self.dropped.get_or_insert_with(|| name.to_owned());
            }
        }
        self.path.push(name.to_owned());
    }

    fn leave(&mut self) {
        self.path.pop();
        self.missing.take_if(|place| *place == self.path.len());
    }
}

struct Walker<'a> {
    observer: &'a mut dyn Observer,
    place: FieldPath,
}

impl Walker<'_> {
    fn leaf<E>(self, value: u64) -> Result<(), E> {
        if value != 0 {
            self.observer.value(self.place.hash(value));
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
    ($($method:ident($($value:ident: $type:ty)?) = $hash:expr;)+) => {
        $(fn $method<E: Error>(self $(, $value: $type)?) -> Result<(), E> {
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
        visit_none() = 0;
        visit_unit() = 0;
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
            let mut key = Key(0, &mut name);
            if entries
                .next_key_seed(Walker { observer: &mut key, place: FieldPath::ROOT })?
                .is_none()
            {
                return Ok(());
            }
            let place = self.place.at(key.0);
            self.observer.enter(place.hash(0), &name);
            entries.next_value_seed(Walker { observer: self.observer, place })?;
            self.observer.leave();
        }
    }
}
