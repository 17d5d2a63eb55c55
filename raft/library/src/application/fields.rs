//! Counts the fields of an encoded value, to detect missing fields that a decoder has filled in
//! with defaults.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// How often each name is the key of a map or struct, anywhere in a value. The elements of tuples and
/// lists count under the empty name.
#[derive(Default)]
pub struct Fields(BTreeMap<String, usize>);

impl Fields {
    /// Returns a field name that occurs more often in `self` than in `other`.
    pub fn missing_in(&self, other: &Fields) -> Option<&str> {
        let is_missing = |(name, count): &(&String, &usize)| other.0.get(*name) < Some(count);
        // Search backwards to prefer a real name to the empty one: if a list is missing, so are its
        // elements.
        self.0.iter().rfind(is_missing).map(|(name, _)| name.as_str())
    }

    fn add(&mut self, name: &str) {
        *self.0.entry(name.to_owned()).or_default() += 1;
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Fields, D::Error> {
        let mut fields = Fields::default();
        Counter { fields: &mut fields, is_key: false }.deserialize(value).map(|()| fields)
    }
}

struct Counter<'a> {
    fields: &'a mut Fields,
    is_key: bool,
}

impl Counter<'_> {
    fn part(&mut self, is_key: bool) -> Counter<'_> {
        Counter { fields: self.fields, is_key }
    }
}

impl<'de> DeserializeSeed<'de> for Counter<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

macro_rules! without_fields {
    ($($method:ident($($type:ty)?))+) => {
        $(fn $method<E: Error>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })+
    };
}

impl<'de> Visitor<'de> for Counter<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    without_fields! {
        visit_bool(bool) visit_i64(i64) visit_i128(i128) visit_u64(u64) visit_u128(u128)
        visit_f64(f64) visit_bytes(&[u8]) visit_none() visit_unit()
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        if self.is_key {
            self.fields.add(text);
        }
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.deserialize(value)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.deserialize(value)
    }

    fn visit_seq<S: SeqAccess<'de>>(mut self, mut elements: S) -> Result<(), S::Error> {
        while elements.next_element_seed(self.part(false))?.is_some() {
            self.fields.add("");
        }
        Ok(())
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut entries: M) -> Result<(), M::Error> {
        while entries.next_key_seed(self.part(true))?.is_some() {
            entries.next_value_seed(self.part(false))?;
        }
        Ok(())
    }
}
