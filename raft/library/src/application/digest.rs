//! Hashes any serializable value. Equal hash maps and hash sets serialize in different orders, so
//! element order is ignored, except in tuples. The digest that compares replicas also respects the
//! order in `Vec`, `VecDeque` and `LinkedList`.
//!
//! Hashing fails beyond a given nesting depth, which also protects the encoders that run afterwards
//! from a stack overflow.

use std::any::type_name;

use serde::de::value::Error;
use serde::ser::{Error as _, SerializeMap as _};
use serde::{Serialize, Serializer, ser};
use siphasher::sip::SipHasher13;

use super::nesting::MAX_DEPTH;

/// The collection types whose order is significant. They are recognized by name, because serde
/// presents lists and sets alike as sequences.
const ORDERED_TYPES: [&str; 3] = ["Vec", "VecDeque", "LinkedList"];

type Hashed = Result<u64, Error>;

/// Returns the digest by which replicas are compared. It must never change for a value.
pub fn of<T: Serialize + ?Sized>(value: &T) -> Hashed {
    value.serialize(Hashing::<false> { depth: 0, max_depth: MAX_DEPTH })
}

/// Returns a fast hash for comparing a value with its decoded copy. It includes type names, since
/// only types distinguish the variants of an untagged enum.
pub fn fingerprint<T: Serialize + ?Sized>(value: &T, max_depth: usize) -> Hashed {
    value.serialize(Hashing::<true> { depth: 0, max_depth })
}

/// Returns whether a collection that serde iterates over keeps its order.
pub fn is_list<I>() -> bool {
    let path = type_name::<I>().split('<').next().unwrap_or_default();
    path.starts_with("&[") || ORDERED_TYPES.iter().any(|list| path.ends_with(list))
}

#[inline]
fn quick_hash(key: u64, bytes: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 29)
    };
    let (words, rest) = bytes.as_chunks();
    let last = rest.iter().fold(1, |word, byte| (word << 8) | u64::from(*byte));
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    mix(words.fold(mix(key, 0x243f_6a88_85a3_08d3), mix), last)
}

#[derive(Clone, Copy)]
struct Hashing<const IS_FINGERPRINT: bool> {
    depth: usize,
    max_depth: usize,
}

impl<const IS_FINGERPRINT: bool> Hashing<IS_FINGERPRINT> {
    /// Returns the serializer for the parts of a value.
    fn deeper(self) -> Result<Self, Error> {
        let Hashing { depth, max_depth } = self;
        if depth == max_depth {
            return Err(Error::custom(format_args!(
                "the value is nested too deeply: more than {max_depth} levels"
            )));
        }
        Ok(Hashing { depth: depth + 1, max_depth })
    }

    fn hash(self, key: u64, bytes: impl AsRef<[u8]>) -> u64 {
        match IS_FINGERPRINT {
            true => quick_hash(key, bytes.as_ref()),
            false => SipHasher13::new_with_keys(key, 0).hash(bytes.as_ref()),
        }
    }

    /// Adds the name of a type to a fingerprint.
    fn add_type_name(self, name: &str, hash: u64) -> u64 {
        if IS_FINGERPRINT { self.hash(hash, name) } else { hash }
    }

    fn of<T: Serialize + ?Sized>(self, name: &str, value: &T) -> Hashed {
        value.serialize(self).map(|hash| self.add_type_name(name, hash))
    }

    fn parts(
        self,
        name: &str,
        variant: &str,
        is_ordered: bool,
    ) -> Result<Parts<IS_FINGERPRINT>, Error> {
        Ok(Parts {
            hashing: self.deeper()?,
            sum: self.add_type_name(name, self.hash(0, variant)),
            key: 0,
            is_ordered,
        })
    }
}

/// The hash of a compound value: the sum of its parts, each hashed with its key.
struct Parts<const IS_FINGERPRINT: bool> {
    hashing: Hashing<IS_FINGERPRINT>,
    sum: u64,
    key: u64,
    /// Whether each part is hashed with its position as the key.
    is_ordered: bool,
}

impl<const IS_FINGERPRINT: bool> Parts<IS_FINGERPRINT> {
    fn add<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
        self.key += u64::from(self.is_ordered);
        let part = part.serialize(self.hashing)?.to_le_bytes();
        self.sum = self.sum.wrapping_add(self.hashing.hash(self.key, part));
        Ok(())
    }
}

impl<const IS_FINGERPRINT: bool> Serializer for Hashing<IS_FINGERPRINT> {
    type Ok = u64;
    type Error = Error;
    compound_types!(Parts<IS_FINGERPRINT>);

    methods! { self -> Hashed:
        serialize_bool(value: bool) = self.of("bool", &i128::from(value));
        serialize_i8(value: i8) = self.of("i8", &i128::from(value));
        serialize_i16(value: i16) = self.of("i16", &i128::from(value));
        serialize_i32(value: i32) = self.of("i32", &i128::from(value));
        serialize_i64(value: i64) = self.of("i64", &i128::from(value));
        serialize_i128(value: i128) = self.of("i128", &value.cast_unsigned());
        serialize_u8(value: u8) = self.of("u8", &u128::from(value));
        serialize_u16(value: u16) = self.of("u16", &u128::from(value));
        serialize_u32(value: u32) = self.of("u32", &u128::from(value));
        serialize_u64(value: u64) = self.of("u64", &u128::from(value));
        serialize_u128(value: u128) = Ok(self.hash(0, value.to_le_bytes()));
        serialize_f32(value: f32) = self.of("f32", &f64::from(value));
        serialize_f64(value: f64) = self.of("f64", &value.to_bits());
        serialize_char(value: char) = self.of("char", &u128::from(value));
        serialize_str(value: &str) = Ok(self.add_type_name("str", self.hash(0, value)));
        serialize_bytes(value: &[u8]) = Ok(self.add_type_name("bytes", self.hash(0, value)));
        serialize_none() = Ok(self.add_type_name("None", 0));
        serialize_some<T>(value: &T) = self.of("Some", &(value,));
        serialize_unit() = Ok(0);
        serialize_unit_struct(name: &str) = Ok(self.add_type_name(name, 0));
        serialize_unit_variant(name: &str, _: u32, variant: &str) = self.of(name, variant);
        serialize_newtype_struct<T>(name: &str, value: &T) = self.deeper()?.of(name, value);
        serialize_newtype_variant<T>(name: &str, _: u32, variant: &str, value: &T) = self.of(name, &(variant, value));
    }

    methods! { self -> Result<Parts<IS_FINGERPRINT>, Error>:
        serialize_seq(_: Option<usize>) = self.parts("seq", "", false);
        serialize_tuple(_: usize) = self.parts("tuple", "", true);
        serialize_tuple_struct(name: &str, _: usize) = self.parts(name, "", true);
        serialize_tuple_variant(name: &str, _: u32, variant: &str, _: usize) = self.parts(name, variant, true);
        serialize_map(_: Option<usize>) = self.parts("map", "", false);
        serialize_struct(name: &str, _: usize) = self.parts(name, "", false);
        serialize_struct_variant(name: &str, _: u32, variant: &str, _: usize) = self.parts(name, variant, false);
    }

    /// Fingerprints ignore the order of lists: no encoding reorders a list, but a type may
    /// serialize a hash map as a list.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let mut parts = self.parts("seq", "", !IS_FINGERPRINT && is_list::<I>())?;
        let mut elements = elements.into_iter().peekable();
        if elements.peek().is_none() {
            // An empty collection has no element that would contribute its type, so add the type
            // here.
            return Ok(self.add_type_name(type_name::<I::Item>(), parts.sum));
        }
        elements.try_for_each(|element| parts.add(&element))?;
        Ok(parts.sum)
    }

    fn collect_map<K, V, I>(self, entries: I) -> Hashed
    where
        K: Serialize,
        V: Serialize,
        I: IntoIterator<Item = (K, V)>,
    {
        let (mut parts, mut entries) = (self.serialize_map(None)?, entries.into_iter().peekable());
        if entries.peek().is_none() {
            return Ok(self.add_type_name(type_name::<(K, V)>(), parts.sum));
        }
        entries.try_for_each(|(key, value)| parts.serialize_entry(&key, &value))?;
        Ok(parts.sum)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for compound values, whose methods add a part with or without a name.
macro_rules! compounds {
    ($($trait:ident::$method:ident($($name:ident)?);)+) => {
        $(impl<const IS_FINGERPRINT: bool> ser::$trait for Parts<IS_FINGERPRINT> {
            type Ok = u64;
            type Error = Error;

            fn $method<T>(&mut self, $($name: &str,)? part: &T) -> Result<(), Error>
            where
                T: Serialize + ?Sized,
            {
                $(self.key = self.hashing.hash(0, $name);)?
                self.add(part)
            }

            fn end(self) -> Hashed {
                Ok(self.sum)
            }
        })+
    };
}

compounds! {
    SerializeSeq::serialize_element();
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

impl<const IS_FINGERPRINT: bool> ser::SerializeMap for Parts<IS_FINGERPRINT> {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(self.hashing).map(|key| self.key = key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add(value)
    }

    fn end(self) -> Hashed {
        Ok(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet, VecDeque};

    use super::of;

    #[test]
    fn equal_hash_maps_and_sets_have_equal_digests() {
        let state =
            || -> HashMap<_, HashSet<_>> { (0..50).map(|n| (n, (0..n).collect())).collect() };
        assert_eq!(of(&state()), of(&state()));
    }

    #[test]
    fn different_values_have_different_digests() {
        assert_ne!(of(&Some(None::<u8>)), of(&None::<Option<u8>>));
        assert_ne!(of(&Ok::<u8, u8>(1)), of(&Err::<u8, u8>(1)));
        assert_ne!(of(&(1..2)), of(&(0..3)));
        assert_ne!(of(&(100, 0)), of(&(0, 100)));
        assert_ne!(of(&vec![1, 2]), of(&vec![2, 1]));
        assert_ne!(of(&[1, 2][..]), of(&[2, 1][..]));
        assert_ne!(of(&VecDeque::from([1, 2])), of(&VecDeque::from([2, 1])));
        assert_ne!(of(&HashSet::from([1, 4])), of(&HashSet::from([2, 3])));
        assert_ne!(of(&HashMap::from([(1, 1), (2, 2)])), of(&HashMap::from([(1, 2), (2, 1)])));
    }
}
