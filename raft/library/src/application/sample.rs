//! Serializes a share of a large value, so that all of it can be checked without a second copy. Each
//! element of a long collection, and each piece of a long string, is in exactly one share. All that
//! is outside of those is in every share.

use std::ops::Range;

use serde::{Serialize, Serializer, ser};

/// The number of shares, and the length from which a collection is divided.
pub const SHARES: usize = 16;
/// Length from which a string is divided, in bytes. A shorter one is more likely to be parsed.
const LONG_STRING: usize = 64 << 10;

/// Wraps a value, a serializer or a compound value's serializer.
pub struct Sample<T> {
    inner: T,
    share: usize,
    /// Of a collection that is divided, the number of elements so far.
    elements: Option<usize>,
}

pub fn sample<T>(inner: T, share: usize) -> Sample<T> {
    Sample { inner, share, elements: None }
}

impl<T: Serialize + ?Sized> Serialize for Sample<&T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(sample(serializer, self.share))
    }
}

impl<S> Sample<S> {
    fn piece(&self, length: usize) -> Range<usize> {
        let step = length.div_ceil(SHARES);
        match length < LONG_STRING {
            true => 0..length,
            false => self.share * step..length.min((self.share + 1) * step),
        }
    }

    fn begin<C, E>(self, begin: impl FnOnce(S) -> Result<C, E>) -> Result<Sample<C>, E> {
        Ok(sample(begin(self.inner)?, self.share))
    }

    fn divide<C, E>(
        self,
        length: Option<usize>,
        begin: impl FnOnce(S, Option<usize>) -> Result<C, E>,
    ) -> Result<Sample<C>, E> {
        let kept = length.filter(|it| *it >= SHARES).map(|it| (it - self.share).div_ceil(SHARES));
        let compound = self.begin(|inner| begin(inner, kept.or(length)))?;
        Ok(Sample { elements: kept.and(Some(0)), ..compound })
    }
}

/// Defines the methods whose arguments hold no other value.
macro_rules! unchanged {
    ($($name:ident($($argument:ident: $type:ty),*))+) => {
        methods! { self -> Result<S::Ok, S::Error>: $($name($($argument: $type),*) = self.inner.$name($($argument),*);)+ }
    };
}

type Name = &'static str;

impl<S: Serializer> Serializer for Sample<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Sample<S::SerializeSeq>;
    type SerializeTuple = Sample<S::SerializeTuple>;
    type SerializeTupleStruct = Sample<S::SerializeTupleStruct>;
    type SerializeTupleVariant = Sample<S::SerializeTupleVariant>;
    type SerializeMap = Sample<S::SerializeMap>;
    type SerializeStruct = Sample<S::SerializeStruct>;
    type SerializeStructVariant = Sample<S::SerializeStructVariant>;

    unchanged! {
        serialize_i8(value: i8) serialize_i16(value: i16) serialize_i32(value: i32)
        serialize_i64(value: i64) serialize_i128(value: i128) serialize_u8(value: u8)
        serialize_u16(value: u16) serialize_u32(value: u32) serialize_u64(value: u64)
        serialize_u128(value: u128) serialize_f32(value: f32) serialize_f64(value: f64)
        serialize_bool(value: bool) serialize_char(value: char) serialize_none() serialize_unit()
        serialize_unit_struct(name: Name) serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    methods! { self -> Result<S::Ok, S::Error>:
        serialize_str(value: &str) = {
            let Range { start, end } = self.piece(value.len());
            self.inner.serialize_str(&value[value.floor_char_boundary(start)..value.floor_char_boundary(end)])
        };
        serialize_bytes(value: &[u8]) = {
            let piece = self.piece(value.len());
            self.inner.serialize_bytes(&value[piece])
        };
        serialize_some<T>(value: &T) = self.inner.serialize_some(&sample(value, self.share));
        serialize_newtype_struct<T>(name: Name, value: &T) =
            self.inner.serialize_newtype_struct(name, &sample(value, self.share));
        serialize_newtype_variant<T>(name: Name, index: u32, variant: Name, value: &T) =
            self.inner.serialize_newtype_variant(name, index, variant, &sample(value, self.share));
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self::SerializeSeq, S::Error> {
        self.divide(length, S::serialize_seq)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        self.divide(length, S::serialize_map)
    }

    methods! { self -> Result<Self::SerializeTuple, S::Error>:
        serialize_tuple(length: usize) = self.begin(|it| it.serialize_tuple(length));
    }

    methods! { self -> Result<Self::SerializeTupleStruct, S::Error>:
        serialize_tuple_struct(name: Name, length: usize) = self.begin(|it| it.serialize_tuple_struct(name, length));
    }

    methods! { self -> Result<Self::SerializeTupleVariant, S::Error>:
        serialize_tuple_variant(name: Name, index: u32, variant: Name, length: usize) =
            self.begin(|it| it.serialize_tuple_variant(name, index, variant, length));
    }

    methods! { self -> Result<Self::SerializeStruct, S::Error>:
        serialize_struct(name: Name, length: usize) = self.begin(|it| it.serialize_struct(name, length));
    }

    methods! { self -> Result<Self::SerializeStructVariant, S::Error>:
        serialize_struct_variant(name: Name, index: u32, variant: Name, length: usize) =
            self.begin(|it| it.serialize_struct_variant(name, index, variant, length));
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

/// Implements serde's traits for compound values. Each method says how many elements it completes.
macro_rules! compounds {
    ($($trait:ident: $($method:ident($($name:ident)?) + $count:literal),+;)+) => {
        $(impl<C: ser::$trait> ser::$trait for Sample<C> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T>(&mut self, $($name: Name,)? part: &T) -> Result<(), C::Error>
            where
                T: Serialize + ?Sized,
            {
                let Some(index) = self.elements else {
                    return self.inner.$method($($name,)? &sample(part, self.share));
                };
                self.elements = Some(index + $count);
                if index % SHARES == self.share { self.inner.$method($($name,)? part) } else { Ok(()) }
            })+

            fn end(self) -> Result<C::Ok, C::Error> {
                self.inner.end()
            }
        })+
    };
}

compounds! {
    SerializeSeq: serialize_element() + 1;
    SerializeTuple: serialize_element() + 1;
    SerializeTupleStruct: serialize_field() + 1;
    SerializeTupleVariant: serialize_field() + 1;
    SerializeMap: serialize_key() + 0, serialize_value() + 1;
    SerializeStruct: serialize_field(name) + 1;
    SerializeStructVariant: serialize_field(name) + 1;
}
