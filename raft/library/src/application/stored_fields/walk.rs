//! Passes each part of a serializable value to a [`Collector`]. The hashes are stored, so they must
//! never change for a value. They do not depend on types, so that a field can be widened, wrapped or
//! flattened, nor on the order of a sequence.
//!
//! Each value adds once to its own path, and its parts add to longer paths. A collection's own value
//! is its length. More elements or another variant thus change a hash whose count stays the same,
//! and are not taken for new fields.

use std::any::type_name;
use std::ops::Add;

use messages::digests::{hash_bytes, hash_float, hash_integer};
use serde::de::value::Error;
use serde::ser::{self, Error as _};
use serde::{Deserialize, Serialize, Serializer};

use super::Collector;
use crate::application::digest::is_list;
use crate::application::field_path::FieldPath;
use crate::application::nesting::MAX_DEPTH;

/// The path component that stands for all elements of a collection or tuple.
const ELEMENTS: u64 = 1;
/// The path component that says whether an `Option` has content. The content has the path of the
/// `Option` itself, so that making a field optional only adds a path.
const IS_SOME: u64 = 2;
/// The path component that stands for all keys of a map.
const KEYS: u64 = 3;
/// The path component for the hashes of whole elements or keys.
const WHOLE: u64 = 4;
/// The value that stands for the content of an `Option`.
const PRESENT: u64 = 1;

type Hashed = Result<Total, Error>;

/// A kind of sequence. It is known only from the name of a type, so no field's hash depends on it.
#[derive(Clone, Copy)]
pub enum Sequence {
    List,
    Set,
}

impl Sequence {
    fn of<I>() -> Option<Sequence> {
        let is_set = type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("Set"));
        is_list::<I>().then_some(Sequence::List).or(is_set.then_some(Sequence::Set))
    }
}

/// The hashes of a sequence without its order, and with it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Order {
    pub content: u64,
    pub ordered: u64,
}

/// The hash of a value with all its parts, and their number.
#[derive(Clone, Copy, Default)]
struct Total {
    hash: u64,
    count: u64,
    /// The number of parts that are not empty. Only these change `hash`.
    filled: u64,
}

impl Add for Total {
    type Output = Total;

    fn add(self, other: Total) -> Total {
        Total {
            hash: self.hash.wrapping_add(other.hash),
            count: self.count + other.count,
            filled: self.filled + other.filled,
        }
    }
}

/// Passes the hashes of all parts of a state to `sink`.
pub fn hash(state: &impl Serialize, sink: &mut Collector) -> Result<(), Error> {
    let place = FieldPath::ROOT.counting(1);
    state.serialize(Hasher { sink, place, depth: 0, is_key: false }).map(drop)
}

struct Hasher<'a> {
    sink: &'a mut Collector,
    place: FieldPath,
    depth: usize,
    /// Whether this is part of a map's key. Order counts there, since a hash map cannot be a key.
    is_key: bool,
}

impl<'a> Hasher<'a> {
    fn add(&mut self, place: FieldPath, value: u64) -> Total {
        self.sink.add(place, value);
        let (hash, filled) = if value == 0 { (0, 0) } else { (place.hash(value), 1) };
        Total { hash, count: 1, filled }
    }

    fn leaf(mut self, value: u64) -> Hashed {
        Ok(self.add(self.place, value))
    }

    /// Hashes a part of the value.
    fn part<T: Serialize + ?Sized>(&mut self, place: FieldPath, part: &T) -> Hashed {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("the value is nested too deeply"));
        }
        part.serialize(Hasher {
            sink: self.sink,
            place,
            depth: self.depth + 1,
            is_key: self.is_key,
        })
    }

    /// Hashes a part that has the same place as its siblings. Without a hash of the whole part, they
    /// could exchange the values of a field unnoticed.
    fn member<T: Serialize + ?Sized>(&mut self, place: FieldPath, part: &T) -> Hashed {
        let total = self.part(place, part)?;
        if total.count == 1 {
            return Ok(total);
        }
        let place = place.field(WHOLE).counting(total.filled);
        Ok(Total { hash: if total.hash == 0 { 0 } else { place.hash(total.hash) }, ..total })
    }

    fn parts(self, shape: Shape) -> Result<Parts<'a>, Error> {
        let (total, key) = Default::default();
        Ok(Parts { hasher: self, shape, total, key, length: 0 })
    }

    fn variant(mut self, name: &str, shape: Shape) -> Result<Parts<'a>, Error> {
        let name = hash_bytes(name.as_bytes());
        let total = self.add(self.place, name);
        let parts = Hasher { place: self.place.field(name), ..self }.parts(shape)?;
        Ok(Parts { total, ..parts })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// A struct, also one with flattened fields, which serde presents as a map without a length.
    Fields,
    Tuple,
    Sequence,
    Map,
}

struct Parts<'a> {
    hasher: Hasher<'a>,
    shape: Shape,
    total: Total,
    /// The current part's key or name.
    key: Total,
    length: u64,
}

impl Parts<'_> {
    fn add<T: Serialize + ?Sized>(&mut self, part: &T) -> Hashed {
        let Parts { hasher, key, .. } = self;
        let (whole, elements) = (hasher.place, hasher.place.field(ELEMENTS));
        self.length += 1;
        let total = match self.shape {
            Shape::Fields => hasher.part(whole.field(key.hash), part),
            Shape::Sequence if !hasher.is_key => hasher.member(elements, part),
            Shape::Sequence | Shape::Tuple => hasher.part(elements.at(self.length), part),
            // A new field in the key changes the hashes of the value, so it counts there too.
            Shape::Map => hasher.part(elements.at(key.hash).counting(key.filled), part),
        }?;
        self.total = self.total + total;
        Ok(total)
    }

    fn finish(mut self) -> Hashed {
        let is_collection = matches!(self.shape, Shape::Sequence | Shape::Map);
        let length = if is_collection { self.length } else { 0 };
        Ok(self.total + self.hasher.add(self.hasher.place, hash_integer(length.into())))
    }
}

/// Returns the same hash as a flattened field's name has as a key.
fn hash_field_name(name: &str) -> Total {
    Total { hash: FieldPath::ROOT.hash(hash_bytes(name.as_bytes())), count: 1, filled: 1 }
}

impl<'a> Serializer for Hasher<'a> {
    type Ok = Total;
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
        serialize_none() = {
            let mut hasher = self;
            Ok(hasher.add(hasher.place.field(IS_SOME), 0) + hasher.leaf(0)?)
        };
        serialize_some<T>(value: &T) = {
            let mut hasher = self;
            Ok(hasher.add(hasher.place.field(IS_SOME), PRESENT) + hasher.part(hasher.place, value)?)
        };
        serialize_unit() = self.leaf(0);
        serialize_unit_struct(_: &str) = self.leaf(0);
        serialize_unit_variant(_: &str, _: u32, variant: &str) = self.serialize_str(variant);
        serialize_newtype_struct<T>(_: &str, value: &T) = {
            let mut hasher = self;
            hasher.part(hasher.place, value)
        };
        serialize_newtype_variant<T>(_: &str, _: u32, variant: &str, value: &T) = {
            let (mut hasher, name) = (self, hash_bytes(variant.as_bytes()));
            Ok(hasher.add(hasher.place, name) + hasher.part(hasher.place.field(name), value)?)
        };
    }

    methods! { self -> Result<Parts<'a>, Error>:
        serialize_seq(_: Option<usize>) = self.parts(Shape::Sequence);
        serialize_tuple(_: usize) = self.parts(Shape::Tuple);
        serialize_tuple_struct(_: &str, _: usize) = self.parts(Shape::Tuple);
        serialize_tuple_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant, Shape::Tuple);
        serialize_map(length: Option<usize>) = self.parts(length.map_or(Shape::Fields, |_| Shape::Map));
        serialize_struct(_: &str, _: usize) = self.parts(Shape::Fields);
        serialize_struct_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant, Shape::Fields);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let (mut parts, mut ordered) = (self.parts(Shape::Sequence)?, FieldPath::ROOT);
        for element in elements {
            ordered = ordered.at(parts.add(&element)?.hash);
        }
        if let Some(kind) = Sequence::of::<I>() {
            let Hasher { sink, place, .. } = &mut parts.hasher;
            let order = Order { content: place.hash(parts.total.hash), ordered: ordered.hash(0) };
            sink.add_order(*place, kind, order);
        }
        parts.finish()
    }

    fn collect_map<K, V, I>(self, entries: I) -> Hashed
    where
        K: Serialize,
        V: Serialize,
        I: IntoIterator<Item = (K, V)>,
    {
        use ser::SerializeMap as _;
        let mut parts = self.parts(Shape::Map)?;
        entries.into_iter().try_for_each(|(key, value)| parts.serialize_entry(&key, &value))?;
        parts.finish()
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! sequences {
    ($($trait:ident::$method:ident)+) => {
        $(impl ser::$trait for Parts<'_> {
            type Ok = Total;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
                self.add(part).map(drop)
            }

            fn end(self) -> Hashed {
                self.finish()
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
            type Ok = Total;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, part: &T) -> Result<(), Error> {
                self.key = hash_field_name(name);
                self.hasher.sink.names.push(name);
                self.add(part).map(|_| _ = self.hasher.sink.names.pop())
            }

            /// Hashes a skipped field as empty, to distinguish it from a field that the program
            /// does not know.
            fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
                self.serialize_field(name, &())
            }

            fn end(self) -> Hashed {
                self.finish()
            }
        })+
    };
}

structs! { SerializeStruct SerializeStructVariant }

impl ser::SerializeMap for Parts<'_> {
    type Ok = Total;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let (place, depth) = (self.hasher.place, self.hasher.depth);
        let mut hasher = Hasher { sink: self.hasher.sink, place, depth, is_key: true };
        if self.shape == Shape::Map {
            self.key = hasher.member(place.field(KEYS), key)?;
            self.total = self.total + self.key;
        } else {
            let sink = &mut Collector::default();
            self.key = Hasher { sink, ..hasher }.part(FieldPath::ROOT, key)?;
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add(value).map(drop)
    }

    fn end(self) -> Hashed {
        self.finish()
    }
}
