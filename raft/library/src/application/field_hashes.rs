//! Computes the [`FieldHashes`] of any serializable value. They are stored, so they must never
//! change for a value. They do not depend on types, so that a field can be widened, wrapped or
//! flattened.

use std::any::type_name;
use std::ptr;

use messages::field_hashes::{FieldHashes, FieldPath, hash_bytes, hash_float, hash_integer};
use serde::de::value::Error;
use serde::ser::{self, Error as _, SerializeMap as _};
use serde::{Serialize, Serializer};

use super::digest::is_list;
use super::nesting::MAX_DEPTH;

/// The path component that stands for all elements of a collection.
const ELEMENTS: u64 = 1;
/// The path component that says whether an `Option` has content. The content has the path of the
/// `Option` itself, so that making a field optional only adds a path.
const IS_SOME: u64 = 2;
/// The value that stands for the presence of an element, or of the content of an `Option`.
const PRESENT: u64 = 1;

type Hashed = Result<(), Error>;

/// Receives the hash of each part of a value.
pub trait Sink {
    /// Adds a value by its hash, which is zero if the value is empty.
    fn add(&mut self, place: FieldPath, value: u64);

    /// Called before the value of a struct's field.
    fn enter(&mut self, _name: &'static str) {}

    fn leave(&mut self) {}
}

impl Sink for FieldHashes {
    fn add(&mut self, place: FieldPath, value: u64) {
        FieldHashes::add(self, place, value);
    }
}

/// The sequences in which the order of the elements counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    Never,
    /// Lists that the value itself holds. A list that `Serialize` builds on the fly may come from a
    /// hash map, whose order differs between equal values.
    HeldLists,
    Always,
}

/// Returns the field hashes of a state, or empty hashes if it cannot be serialized.
pub fn of_state(state: &impl Serialize) -> FieldHashes {
    let mut hashes = FieldHashes::default();
    hash(state, FieldPath::ROOT, Order::HeldLists, &mut hashes).map(|()| hashes).unwrap_or_default()
}

/// Adds the hashes of a reply. `place` is the position of its command within the log entry. The
/// order of lists is ignored, because they may have been collected from hash maps.
pub fn add_reply(reply: &impl Serialize, place: usize, hashes: &mut FieldHashes) {
    // Ignore the error: a reply that cannot be serialized fails in the same way on all nodes.
    drop(hash(reply, FieldPath::ROOT.at(place as u64), Order::Never, hashes));
}

/// Passes the hashes of all parts of a value to `sink`.
// Neither function is inlined, so that `stack_base` separates the caller's variables from those of
// the value's `Serialize` implementations.
#[inline(never)]
pub fn hash<T: Serialize>(
    value: &T,
    place: FieldPath,
    order: Order,
    sink: &mut dyn Sink,
) -> Hashed {
    #[inline(never)]
    fn run(value: &impl Serialize, hasher: Hasher<'_>) -> Hashed {
        value.serialize(hasher)
    }
    let marker = 0;
    run(
        value,
        Hasher { sink, place, depth: 0, order, type_name: type_name::<T>(), stack_base: &marker },
    )
}

/// Returns whether `part` is a local variable of a function that was called after `stack_base` was
/// declared.
#[inline(never)]
fn is_temporary<T: ?Sized>(part: &T, stack_base: &u8) -> bool {
    let marker = 0_u8;
    let [base, top] = [stack_base, &marker].map(|it| ptr::from_ref(it).addr());
    (base.min(top)..base.max(top)).contains(&ptr::from_ref(part).addr())
}

struct Hasher<'a> {
    sink: &'a mut dyn Sink,
    place: FieldPath,
    depth: usize,
    order: Order,
    /// The type of the part that is being hashed.
    type_name: &'static str,
    stack_base: &'a u8,
}

impl<'a> Hasher<'a> {
    fn leaf(self, value: u64) -> Hashed {
        self.sink.add(self.place, value);
        Ok(())
    }

    /// Hashes a part of the value.
    fn part<T: Serialize + ?Sized>(&mut self, place: FieldPath, part: &T) -> Hashed {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("the value is nested too deeply"));
        }
        let (Hasher { depth, order, stack_base, .. }, type_name) = (&*self, type_name::<T>());
        // The elements of any collection arrive as temporary references.
        let is_built = *order == Order::HeldLists
            && !type_name.starts_with('&')
            && is_temporary(part, stack_base);
        let (depth, stack_base) = (depth + 1, *stack_base);
        let order = if is_built { Order::Never } else { *order };
        part.serialize(Hasher { sink: self.sink, place, depth, order, type_name, stack_base })
    }

    /// Prepares for a collection of type `I`. It was built on the fly if the current part has
    /// another type, or if its elements are borrowed.
    fn collection<I>(self) -> Hasher<'a> {
        let name = type_name::<I>().trim_start_matches('&');
        let is_built = self.order == Order::HeldLists
            && (!self.type_name.contains(name) || name.contains('&'));
        Hasher { order: if is_built { Order::Never } else { self.order }, ..self }
    }

    fn variant(self, name: &str) -> Hasher<'a> {
        let name = hash_bytes(name.as_bytes());
        self.sink.add(self.place, name);
        Hasher { place: self.place.field(name), ..self }
    }

    fn parts(self, shape: Shape) -> Result<Parts<'a>, Error> {
        self.sink.add(self.place, 0);
        Ok(Parts { hasher: self, shape, key: 0 })
    }

    fn sequence(self, is_list: bool) -> Result<Parts<'a>, Error> {
        let is_ordered = self.order == Order::Always || (self.order == Order::HeldLists && is_list);
        self.parts(if is_ordered { Shape::List } else { Shape::Set })
    }

    fn key<T: Serialize + ?Sized>(&self, key: &T) -> Result<u64, Error> {
        let mut hashes = FieldHashes::default();
        let Hasher { place, depth, type_name, stack_base, .. } = *self;
        let order = Order::HeldLists;
        let mut hasher = Hasher { sink: &mut hashes, place, depth, order, type_name, stack_base };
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
                self.hasher.sink.add(whole.at(self.key), PRESENT);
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
        serialize_none() = {
            self.sink.add(self.place.field(IS_SOME), 0);
            self.leaf(0)
        };
        serialize_some<T>(value: &T) = {
            let mut hasher = self;
            hasher.sink.add(hasher.place.field(IS_SOME), PRESENT);
            hasher.part(hasher.place, value)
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
        serialize_seq(_: Option<usize>) = self.sequence(false);
        serialize_tuple(_: usize) = self.parts(Shape::Tuple);
        serialize_tuple_struct(_: &str, _: usize) = self.parts(Shape::Tuple);
        serialize_tuple_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant).parts(Shape::Tuple);
        serialize_map(length: Option<usize>) = self.parts(length.map_or(Shape::Fields, |_| Shape::Map));
        serialize_struct(_: &str, _: usize) = self.parts(Shape::Fields);
        serialize_struct_variant(_: &str, _: u32, variant: &str, _: usize) = self.variant(variant).parts(Shape::Fields);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Hashed {
        let mut parts = self.collection::<I>().sequence(is_list::<I>())?;
        elements.into_iter().try_for_each(|element| parts.add(&element))
    }

    fn collect_map<K, V, I>(self, entries: I) -> Hashed
    where
        K: Serialize,
        V: Serialize,
        I: IntoIterator<Item = (K, V)>,
    {
        let mut parts = self.collection::<I>().parts(Shape::Map)?;
        entries.into_iter().try_for_each(|(key, value)| parts.serialize_entry(&key, &value))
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

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, part: &T) -> Hashed {
                self.key = hash_field_name(name);
                self.hasher.sink.enter(name);
                self.add(part).map(|()| self.hasher.sink.leave())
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
