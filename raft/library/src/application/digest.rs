//! A digest of any serializable value. Equal hash maps and hash sets serialize in different orders,
//! so the order counts only in tuples and in the standard lists.

use std::any::type_name;

use serde::de::value::Error;
use serde::{Serialize, Serializer, ser};
use siphasher::sip::SipHasher13;

/// The types that keep their order. To serde, a set is a sequence like these.
const LISTS: [&str; 3] = ["Vec", "VecDeque", "LinkedList"];

type Hashed = Result<u64, Error>;

pub fn of<T: Serialize + ?Sized>(value: &T) -> Hashed {
    value.serialize(Hashing)
}

fn hash(key: u64, bytes: impl AsRef<[u8]>) -> u64 {
    SipHasher13::new_with_keys(key, 0).hash(bytes.as_ref())
}

struct Hashing;

/// The digest of a compound value: the sum of its parts, each hashed with its key.
struct Parts {
    sum: u64,
    key: u64,
    /// The key of a part is its place.
    is_ordered: bool,
}

impl Parts {
    fn new(variant: &str, is_ordered: bool) -> Result<Parts, Error> {
        Ok(Parts { sum: hash(0, variant), key: 0, is_ordered })
    }

    fn add<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
        self.key += u64::from(self.is_ordered);
        self.sum = self.sum.wrapping_add(hash(self.key, of(part)?.to_le_bytes()));
        Ok(())
    }
}

/// Defines methods of a serializer, each as `name(arguments) = result;`.
macro_rules! methods {
    ($result:ty: $($name:ident$(<$generic:ident>)?($($argument:tt: $type:ty),*) = $body:expr;)+) => {
        $(fn $name$(<$generic: Serialize + ?Sized>)?(self, $($argument: $type),*) -> $result {
            $body
        })+
    };
}

impl Serializer for Hashing {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    methods! { Hashed:
        serialize_bool(value: bool) = of(&i128::from(value));
        serialize_i8(value: i8) = of(&i128::from(value));
        serialize_i16(value: i16) = of(&i128::from(value));
        serialize_i32(value: i32) = of(&i128::from(value));
        serialize_i64(value: i64) = of(&i128::from(value));
        serialize_i128(value: i128) = of(&value.cast_unsigned());
        serialize_u8(value: u8) = of(&u128::from(value));
        serialize_u16(value: u16) = of(&u128::from(value));
        serialize_u32(value: u32) = of(&u128::from(value));
        serialize_u64(value: u64) = of(&u128::from(value));
        serialize_u128(value: u128) = Ok(hash(0, value.to_le_bytes()));
        serialize_f32(value: f32) = of(&f64::from(value));
        serialize_f64(value: f64) = of(&value.to_bits());
        serialize_char(value: char) = of(&u128::from(value));
        serialize_str(value: &str) = Ok(hash(0, value));
        serialize_bytes(value: &[u8]) = Ok(hash(0, value));
        serialize_none() = Ok(0);
        serialize_some<T>(value: &T) = of(&(value,));
        serialize_unit() = Ok(0);
        serialize_unit_struct(_: &str) = Ok(0);
        serialize_unit_variant(_: &str, _: u32, variant: &str) = of(variant);
        serialize_newtype_struct<T>(_: &str, value: &T) = of(value);
        serialize_newtype_variant<T>(_: &str, _: u32, variant: &str, value: &T) = of(&(variant, value));
    }

    methods! { Result<Parts, Error>:
        serialize_seq(_: Option<usize>) = Parts::new("", false);
        serialize_tuple(_: usize) = Parts::new("", true);
        serialize_tuple_struct(_: &str, _: usize) = Parts::new("", true);
        serialize_tuple_variant(_: &str, _: u32, variant: &str, _: usize) = Parts::new(variant, true);
        serialize_map(_: Option<usize>) = Parts::new("", false);
        serialize_struct(_: &str, _: usize) = Parts::new("", false);
        serialize_struct_variant(_: &str, _: u32, variant: &str, _: usize) = Parts::new(variant, false);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let path = type_name::<I>().split('<').next().unwrap_or_default();
        let is_list = path.starts_with("&[") || LISTS.iter().any(|list| path.ends_with(list));
        let mut parts = Parts::new("", is_list)?;
        elements.into_iter().try_for_each(|element| parts.add(&element))?;
        Ok(parts.sum)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for compound values, whose methods add a part with or without a name.
macro_rules! compounds {
    ($($trait:ident::$method:ident($($name:ident)?);)+) => {
        $(impl ser::$trait for Parts {
            type Ok = u64;
            type Error = Error;

            fn $method<T>(&mut self, $($name: &str,)? part: &T) -> Result<(), Error>
            where
                T: Serialize + ?Sized,
            {
                $(self.key = hash(0, $name);)?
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

impl ser::SerializeMap for Parts {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        of(key).map(|key| self.key = key)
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
