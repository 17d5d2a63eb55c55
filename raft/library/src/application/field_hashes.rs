//! Computes the [`FieldHashes`] of any serializable value. They are stored, so they must never
//! change for a value. They do not depend on types, so that a field can be widened, wrapped or
//! flattened.

use messages::field_hashes::{FieldHashes, FieldPath, hash_bytes, hash_float, hash_integer};
use serde::de::value::Error;
use serde::ser::{self, Error as _};
use serde::{Serialize, Serializer};

use super::digest::is_list;
use super::nesting::MAX_DEPTH;

/// The path component that stands for all elements of a collection.
const ELEMENTS: u64 = 1;
/// The value that stands for the presence of an element, or of the content of an `Option`.
const PRESENT: u64 = 1;

type Hashed = Result<(), Error>;

/// Returns the field hashes of a state, or empty hashes if it cannot be serialized.
pub fn of_state(state: &impl Serialize) -> FieldHashes {
    let mut hashes = FieldHashes::default();
    let hasher =
        Hasher { hashes: &mut hashes, place: FieldPath::ROOT, depth: 0, orders_lists: true };
    state.serialize(hasher).map(|()| hashes).unwrap_or_default()
}

/// Adds the hashes of a reply. `place` is the position of its command within the log entry. The
/// order of lists is ignored, because they may have been collected from hash maps.
pub fn add_reply(reply: &impl Serialize, place: usize, hashes: &mut FieldHashes) {
    let place = FieldPath::ROOT.at(place as u64);
    // Ignore the error: a reply that cannot be serialized fails in the same way on all nodes.
    drop(reply.serialize(Hasher { hashes, place, depth: 0, orders_lists: false }));
}

struct Hasher<'a> {
    hashes: &'a mut FieldHashes,
    place: FieldPath,
    depth: usize,
    orders_lists: bool,
}

impl<'a> Hasher<'a> {
    fn leaf(self, value: u64) -> Hashed {
        self.hashes.add(self.place, value);
        Ok(())
    }

    /// Hashes a part of the value.
    fn part<T: Serialize + ?Sized>(&mut self, place: FieldPath, part: &T) -> Hashed {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("the value is nested too deeply"));
        }
        let Hasher { depth, orders_lists, .. } = *self;
        part.serialize(Hasher { hashes: self.hashes, place, depth: depth + 1, orders_lists })
    }

    fn variant(self, name: &str) -> Hasher<'a> {
        let name = hash_bytes(name.as_bytes());
        self.hashes.add(self.place, name);
        Hasher { place: self.place.field(name), ..self }
    }

    fn parts(self, shape: Shape) -> Result<Parts<'a>, Error> {
        self.hashes.add(self.place, 0);
        Ok(Parts { hasher: self, shape, key: 0 })
    }

    fn key<T: Serialize + ?Sized>(&self, key: &T) -> Result<u64, Error> {
        let mut hashes = FieldHashes::default();
        let Hasher { depth, .. } = *self;
        let mut hasher =
            Hasher { hashes: &mut hashes, place: FieldPath::ROOT, depth, orders_lists: true };
        hasher.part(FieldPath::ROOT, key).map(|()| hashes.as_key())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// A struct, also one with flattened fields, which serde presents as a map without a length.
    Fields,
    Tuple,
    List,
    Set,
    Map,
}

struct Parts<'a> {
    hasher: Hasher<'a>,
    shape: Shape,
    /// The current part's position, or the hash of its key.
    key: u64,
}

impl Parts<'_> {
    fn add<T: Serialize + ?Sized>(&mut self, part: &T) -> Hashed {
        let whole = self.hasher.place;
        self.key += u64::from(matches!(self.shape, Shape::Tuple | Shape::List));
        let place = match self.shape {
            Shape::Fields => whole.field(self.key),
            Shape::Tuple => whole.at(self.key),
            Shape::List | Shape::Set | Shape::Map => {
                self.hasher.hashes.add(whole.at(self.key), PRESENT);
                whole.at(self.key).field(ELEMENTS)
            }
        };
        self.hasher.part(place, part)
    }
}

/// Returns the same hash as [`Hasher::key`] does for a field's name, but without allocating.
fn hash_field_name(name: &str) -> u64 {
    FieldPath::ROOT.hash(hash_bytes(name.as_bytes()))
}

impl<'a> Serializer for Hasher<'a> {
    type Ok = ();
    type Error = Error;
    compound_types!(Parts<'a>);

    methods! { self -> Hashed:
        serialize_bool(value: bool) = self.serialize_i128(value.into());
        serialize_i8(value: i8) = self.serialize_i128(value.into());
        serialize_i16(value: i16) = self.serialize_i128(value.into());
        serialize_i32(value: i32) = self.serialize_i128(value.into());
        serialize_i64(value: i64) = self.serialize_i128(value.into());
        serialize_i128(value: i128) = self.leaf(hash_integer(value));
        serialize_u8(value: u8) = self.serialize_i128(value.into());
        serialize_u16(value: u16) = self.serialize_i128(value.into());
        serialize_u32(value: u32) = self.serialize_i128(value.into());
        serialize_u64(value: u64) = self.serialize_i128(value.into());
        serialize_u128(value: u128) = self.serialize_i128(value.cast_signed());
        serialize_f32(value: f32) = self.serialize_f64(value.into());
        serialize_f64(value: f64) = self.leaf(hash_float(value));
        serialize_char(value: char) = self.serialize_str(value.encode_utf8(&mut [0; 4]));
        serialize_str(value: &str) = self.serialize_bytes(value.as_bytes());
        serialize_bytes(value: &[u8]) = self.leaf(hash_bytes(value));
        serialize_none() = self.leaf(0);
        serialize_some<T>(value: &T) = {
            let mut hasher = self;
            hasher.hashes.add(hasher.place, PRESENT);
            hasher.part(hasher.place.at(PRESENT), value)
        };
        serialize_unit() = self.leaf(0);
        serialize_unit_struct(_: &str) = self.leaf(0);
        serialize_unit_variant(_: &str, _: u32, variant: &str) = self.serialize_str(variant);
        serialize_newtype_struct<T>(_: &str, value: &T) = {
            let mut hasher = self;
            hasher.part(hasher.place, value)
        };
        serialize_newtype_variant<T>(name: &'static str, _: u32, variant: &str, value: &T) =
            self.variant(variant).serialize_newtype_struct(name, value);
    }

    methods! { self -> Result<Parts<'a>, Error>:
        serialize_seq(_: Option<usize>) = self.parts(Shape::Set);
        serialize_tuple(_: usize) = self.parts(Shape::Tuple);
        serialize_tuple_struct(_: &str, _: usize) = self.parts(Shape::Tuple);
        serialize_tuple_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant).parts(Shape::Tuple);
        serialize_map(length: Option<usize>) = self.parts(length.map_or(Shape::Fields, |_| Shape::Map));
        serialize_struct(_: &str, _: usize) = self.parts(Shape::Fields);
        serialize_struct_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant).parts(Shape::Fields);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let shape = if self.orders_lists && is_list::<I>() { Shape::List } else { Shape::Set };
        let mut parts = self.parts(shape)?;
        elements.into_iter().try_for_each(|element| parts.add(&element))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! sequences {
    ($($trait:ident::$method:ident)+) => {
        $(impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Hashed {
                self.add(part)
            }

            fn end(self) -> Hashed {
                Ok(())
            }
        })+
    };
}

sequences! {
    SerializeSeq::serialize_element
    SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field
    SerializeTupleVariant::serialize_field
}

macro_rules! structs {
    ($($trait:ident)+) => {
        $(impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, part: &T) -> Hashed {
                self.key = hash_field_name(name);
                self.add(part)
            }

            /// Hashes a skipped field as empty, to distinguish it from a field that the program
            /// does not know.
            fn skip_field(&mut self, name: &'static str) -> Hashed {
                self.serialize_field(name, &())
            }

            fn end(self) -> Hashed {
                Ok(())
            }
        })+
    };
}

structs! { SerializeStruct SerializeStructVariant }

impl ser::SerializeMap for Parts<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Hashed {
        self.hasher.key(key).map(|key| self.key = key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Hashed {
        self.add(value)
    }

    fn end(self) -> Hashed {
        Ok(())
    }
}
