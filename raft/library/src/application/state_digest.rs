//! Computes the [`StateSummary`] of any serializable value. Nodes store and exchange it, so it must
//! never change for a value. It does not depend on the names of types, nor on the width of a number.

use messages::digests::{Digest, StateSummary, hash_bytes, hash_float, hash_integer};
use serde::de::value::Error;
use serde::ser::{self, Error as _};
use serde::{Serialize, Serializer};

use super::digest::is_list;
use super::nesting::MAX_DEPTH;

type Hashed = Result<Digest, Error>;

#[derive(Clone, Copy)]
enum Kind {
    Unit = 1,
    None,
    Some,
    Integer,
    Float,
    Bytes,
    Sequence,
    Tuple,
    Fields,
}

/// Returns the digest of a value, which is missing if the value cannot be serialized.
pub fn of(value: &impl Serialize) -> StateSummary {
    let mut state = StateSummary::default();
    let digest = value.serialize(Hasher { depth: 0, outermost: Some(&mut state) });
    digest.map(|digest| StateSummary { digest, ..state }).unwrap_or_default()
}

struct Hasher<'a> {
    depth: usize,
    /// Receives the fields, if this is the outermost value.
    outermost: Option<&'a mut StateSummary>,
}

impl<'a> Hasher<'a> {
    fn part<T: Serialize + ?Sized>(&self, part: &T) -> Hashed {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("the value is nested too deeply"));
        }
        part.serialize(Hasher { depth: self.depth + 1, outermost: None })
    }

    fn parts(self, kind: Kind, variant: &str) -> Result<Parts<'a>, Error> {
        let sum = leaf(kind, 0)?.named(hash_bytes(variant.as_bytes()));
        Ok(Parts { hasher: self, sum, key: 0 })
    }
}

fn leaf(kind: Kind, value: u64) -> Hashed {
    Ok(Digest::leaf(kind as u64, value))
}

struct Parts<'a> {
    hasher: Hasher<'a>,
    sum: Digest,
    /// The position or the key of the current part.
    key: u64,
}

impl Parts<'_> {
    fn add(&mut self, part: Digest) {
        self.sum = self.sum + part;
    }
}

impl<'a> Serializer for Hasher<'a> {
    type Ok = Digest;
    type Error = Error;
    compound_types!(Parts<'a>);

    methods! { self -> Hashed:
        serialize_bool(value: bool) = self.serialize_i128(value.into());
        serialize_i8(value: i8) = self.serialize_i128(value.into());
        serialize_i16(value: i16) = self.serialize_i128(value.into());
        serialize_i32(value: i32) = self.serialize_i128(value.into());
        serialize_i64(value: i64) = self.serialize_i128(value.into());
        serialize_i128(value: i128) = leaf(Kind::Integer, hash_integer(value));
        serialize_u8(value: u8) = self.serialize_i128(value.into());
        serialize_u16(value: u16) = self.serialize_i128(value.into());
        serialize_u32(value: u32) = self.serialize_i128(value.into());
        serialize_u64(value: u64) = self.serialize_i128(value.into());
        serialize_u128(value: u128) = self.serialize_i128(value.cast_signed());
        serialize_f32(value: f32) = self.serialize_f64(value.into());
        serialize_f64(value: f64) = leaf(Kind::Float, hash_float(value));
        serialize_char(value: char) = self.serialize_str(value.encode_utf8(&mut [0; 4]));
        serialize_str(value: &str) = self.serialize_bytes(value.as_bytes());
        serialize_bytes(value: &[u8]) = leaf(Kind::Bytes, hash_bytes(value));
        serialize_none() = leaf(Kind::None, 0);
        serialize_some<T>(value: &T) = Ok(self.part(value)?.named(Kind::Some as u64));
        serialize_unit() = leaf(Kind::Unit, 0);
        serialize_unit_struct(_: &str) = leaf(Kind::Unit, 0);
        serialize_unit_variant(_: &str, _: u32, variant: &str) = self.serialize_str(variant);
        serialize_newtype_struct<T>(_: &str, value: &T) = self.part(value);
        serialize_newtype_variant<T>(_: &str, _: u32, variant: &str, value: &T) =
            Ok(self.part(value)?.named(hash_bytes(variant.as_bytes())));
    }

    methods! { self -> Result<Parts<'a>, Error>:
        serialize_seq(_: Option<usize>) = self.parts(Kind::Sequence, "");
        serialize_tuple(_: usize) = self.parts(Kind::Tuple, "");
        serialize_tuple_struct(_: &str, _: usize) = self.parts(Kind::Tuple, "");
        serialize_tuple_variant(_: &str, _: u32, variant: &str, _: usize) = self.parts(Kind::Tuple, variant);
        serialize_map(_: Option<usize>) = self.parts(Kind::Fields, "");
        serialize_struct(_: &str, _: usize) = self.parts(Kind::Fields, "");
        serialize_struct_variant(_: &str, _: u32, variant: &str, _: usize) = self.parts(Kind::Fields, variant);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let (mut parts, step) = (self.parts(Kind::Sequence, "")?, u64::from(is_list::<I>()));
        for element in elements {
            parts.key += step;
            parts.add(parts.hasher.part(&element)?.element(parts.key));
        }
        Ok(parts.sum)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for compound values, each with the method that adds a part.
macro_rules! compounds {
    ($self:ident: $([$($trait:ident::$method:ident),+] $arguments:tt $body:block)+) => {
        $($(compounds!(@one $self $trait $method $arguments $body);)+)+
    };
    (@one $self:ident $trait:ident $method:ident ($($argument:ident: $type:ty),+) $body:block) => {
        impl ser::$trait for Parts<'_> {
            type Ok = Digest;
            type Error = Error;

            fn $method<T>(&mut $self, $($argument: $type),+) -> Result<(), Error>
            where
                T: Serialize + ?Sized,
            {
                $body;
                Ok(())
            }

            fn end(self) -> Hashed {
                Ok(self.sum)
            }
        }
    };
}

compounds! { self:
    [SerializeSeq::serialize_element] (part: &T) {
        self.add(self.hasher.part(part)?.element(0))
    }
    [
        SerializeTuple::serialize_element,
        SerializeTupleStruct::serialize_field,
        SerializeTupleVariant::serialize_field
    ] (part: &T) {
        self.key += 1;
        self.add(self.hasher.part(part)?.named(self.key))
    }
    [SerializeStruct::serialize_field, SerializeStructVariant::serialize_field]
    (name: &'static str, part: &T) {
        let field = self.hasher.part(part)?.named(hash_bytes(name.as_bytes()));
        self.hasher.outermost.iter_mut().for_each(|state| state.add_field(name, field));
        self.add(field)
    }
}

impl ser::SerializeMap for Parts<'_> {
    type Ok = Digest;
    type Error = Error;

    /// The keys are part of the shape, since serde presents flattened fields as a map.
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.hasher.part(key).map(|key| self.key = key.order)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.hasher.part(value).map(|value| self.add(value.named(self.key)))
    }

    fn end(self) -> Hashed {
        Ok(self.sum)
    }
}
