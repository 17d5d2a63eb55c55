//! The serializer for the lossless "exact" encoding. It streams its output without buffering.

use std::io::Write;

use serde::de::value::Error;
use serde::ser::{self, Error as _, Serialize, Serializer};

use super::{
    BYTES, END, F32, F64, FALSE, MAP, NEGATIVE, NON_NEGATIVE, NONE, SEQUENCE, SOME, STRING, TRUE,
    UNIT,
};

type WriteResult = Result<(), Error>;

pub fn write<T: Serialize + ?Sized>(value: &T, out: &mut dyn Write) -> WriteResult {
    value.serialize(Writer::new(out))
}

/// Serializes a single value, or the parts of a compound value.
struct Writer<'a> {
    out: &'a mut dyn Write,
    /// The [`END`] tags to write after the last part.
    terminators: &'static [u8],
}

impl<'a> Writer<'a> {
    fn new(out: &'a mut dyn Write) -> Writer<'a> {
        Writer { out, terminators: &[] }
    }

    fn put(self, bytes: &[u8]) -> Result<Self, Error> {
        self.out.write_all(bytes).map_err(Error::custom).map(|()| self)
    }

    fn tagged(self, tag: u8, content: &[u8]) -> WriteResult {
        self.put(&[tag])?.put(content).map(drop)
    }

    fn number(self, tag: u8, mut number: u128) -> Result<Self, Error> {
        let (mut bytes, mut last) = ([tag; 20], 1);
        while number >= 0x80 {
            bytes[last] = number as u8 | 0x80;
            (number, last) = (number >> 7, last + 1);
        }
        bytes[last] = number as u8;
        self.put(&bytes[..=last])
    }

    fn sized(self, tag: u8, bytes: &[u8]) -> Result<Self, Error> {
        self.number(tag, bytes.len() as u128)?.put(bytes)
    }

    fn begin(self, tag: u8) -> Result<Self, Error> {
        let terminators: &[u8] = if self.terminators.is_empty() { &[END] } else { &[END, END] };
        Writer { terminators, ..self }.put(&[tag])
    }

    fn variant(self, name: &str) -> Result<Self, Error> {
        self.begin(MAP)?.sized(STRING, name.as_bytes())
    }

    fn part<T: Serialize + ?Sized>(&mut self, part: &T) -> WriteResult {
        write(part, self.out)
    }

    fn finish(self) -> WriteResult {
        let terminators = self.terminators;
        self.put(terminators).map(drop)
    }
}

impl Serializer for Writer<'_> {
    type Ok = ();
    type Error = Error;
    compound_types!(Self);

    methods! { self -> WriteResult:
        serialize_bool(value: bool) = self.tagged(if value { TRUE } else { FALSE }, &[]);
        serialize_i8(value: i8) = self.serialize_i128(value.into());
        serialize_i16(value: i16) = self.serialize_i128(value.into());
        serialize_i32(value: i32) = self.serialize_i128(value.into());
        serialize_i64(value: i64) = self.serialize_i128(value.into());
        serialize_i128(value: i128) = match u128::try_from(value) {
            Ok(natural) => self.serialize_u128(natural),
            Err(_) => self.number(NEGATIVE, !value.cast_unsigned()).map(drop),
        };
        serialize_u8(value: u8) = self.serialize_u128(value.into());
        serialize_u16(value: u16) = self.serialize_u128(value.into());
        serialize_u32(value: u32) = self.serialize_u128(value.into());
        serialize_u64(value: u64) = self.serialize_u128(value.into());
        serialize_u128(value: u128) = self.number(NON_NEGATIVE, value).map(drop);
        serialize_f32(value: f32) = self.tagged(F32, &value.to_le_bytes());
        serialize_f64(value: f64) = self.tagged(F64, &value.to_le_bytes());
        serialize_char(value: char) = self.serialize_str(value.encode_utf8(&mut [0; 4]));
        serialize_str(value: &str) = self.sized(STRING, value.as_bytes()).map(drop);
        serialize_bytes(value: &[u8]) = self.sized(BYTES, value).map(drop);
        serialize_none() = self.tagged(NONE, &[]);
        serialize_some<T>(value: &T) = self.put(&[SOME])?.part(value);
        serialize_unit() = self.tagged(UNIT, &[]);
        serialize_unit_struct(_: &str) = self.serialize_unit();
        serialize_unit_variant(_: &str, _: u32, variant: &str) = self.serialize_str(variant);
        serialize_newtype_struct<T>(_: &str, value: &T) = value.serialize(self);
        serialize_newtype_variant<T>(_: &str, _: u32, variant: &str, value: &T) = {
            let mut entry = self.variant(variant)?;
            entry.part(value).and_then(|()| entry.finish())
        };
    }

    methods! { self -> Result<Self, Error>:
        serialize_seq(_: Option<usize>) = self.begin(SEQUENCE);
        serialize_tuple(_: usize) = self.begin(SEQUENCE);
        serialize_tuple_struct(_: &str, _: usize) = self.begin(SEQUENCE);
        serialize_tuple_variant(_: &str, _: u32, name: &str, _: usize) = self.variant(name)?.begin(SEQUENCE);
        serialize_map(_: Option<usize>) = self.begin(MAP);
        serialize_struct(_: &str, _: usize) = self.begin(MAP);
        serialize_struct_variant(_: &str, _: u32, name: &str, _: usize) = self.variant(name)?.begin(MAP);
    }
}

macro_rules! compounds {
    ($($trait:ident: $($method:ident($($name:ident)?)),+;)+) => {
        $(impl ser::$trait for Writer<'_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? part: &T) -> WriteResult {
                $(self.part($name)?;)?
                self.part(part)
            })+

            fn end(self) -> WriteResult {
                self.finish()
            }
        })+
    };
}

compounds! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(name);
    SerializeStructVariant: serialize_field(name);
}
