//! The deserializer for the lossless "exact" encoding. It must never panic, and never allocate
//! based on an unverified length in the input.

use serde::de::value::{BorrowedStrDeserializer, Error, MapAccessDeserializer};
use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};

use super::{
    BYTES, END, F32, F64, FALSE, MAP, NEGATIVE, NON_NEGATIVE, NONE, SEQUENCE, SOME, STRING, TRUE,
    UNIT,
};

type ReadResult<T> = Result<T, Error>;

pub fn read<'de, S: DeserializeSeed<'de>>(
    bytes: &'de [u8],
    max_depth: usize,
    seed: S,
) -> ReadResult<S::Value> {
    let mut reader = Reader { rest: bytes, levels_left: max_depth };
    let value = seed.deserialize(&mut reader)?;
    reader.rest.is_empty().then_some(value).ok_or_else(|| Error::custom("bytes follow the value"))
}

struct Reader<'de> {
    rest: &'de [u8],
    levels_left: usize,
}

impl<'de> Reader<'de> {
    fn take(&mut self, length: usize) -> ReadResult<&'de [u8]> {
        self.rest.split_off(..length).ok_or_else(|| Error::custom("the value is truncated"))
    }

    fn array<const N: usize>(&mut self) -> ReadResult<[u8; N]> {
        self.take(N)?.try_into().map_err(Error::custom)
    }

    /// Consumes the next byte if it equals `tag`, and returns whether it did.
    fn skip(&mut self, tag: u8) -> bool {
        self.rest.strip_prefix(&[tag]).map(|rest| self.rest = rest).is_some()
    }

    fn number(&mut self) -> ReadResult<u128> {
        let mut number = 0;
        for shift in (0..u128::BITS).step_by(7) {
            let [byte] = self.array()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Error::custom("a number is too long"))
    }

    fn bytes(&mut self) -> ReadResult<&'de [u8]> {
        let length = self.number()?;
        self.take(length.try_into().unwrap_or(usize::MAX))
    }

    fn string(&mut self) -> ReadResult<&'de str> {
        str::from_utf8(self.bytes()?).map_err(Error::custom)
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> ReadResult<T>) -> ReadResult<T> {
        if self.levels_left == 0 {
            return Err(Error::custom("the value is nested too deeply"));
        }
        self.levels_left -= 1;
        let value = read(self);
        self.levels_left += 1;
        value
    }

    fn compound<T>(&mut self, read: impl FnOnce(&mut Self) -> ReadResult<T>) -> ReadResult<T> {
        let value = self.nested(read)?;
        self.skip(END).then_some(value).ok_or_else(|| Error::custom("there are too many elements"))
    }
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match self.take(1)?[0] {
            UNIT => visitor.visit_unit(),
            NONE => visitor.visit_none(),
            SOME => self.nested(|inner| visitor.visit_some(inner)),
            FALSE => visitor.visit_bool(false),
            TRUE => visitor.visit_bool(true),
            NON_NEGATIVE => {
                let number = self.number()?;
                match number.try_into() {
                    Ok(short) => visitor.visit_u64(short),
                    Err(_) => visitor.visit_u128(number),
                }
            }
            NEGATIVE => {
                let number = !self.number()?.cast_signed();
                match number.try_into() {
                    Ok(short) => visitor.visit_i64(short),
                    Err(_) => visitor.visit_i128(number),
                }
            }
            F32 => visitor.visit_f32(f32::from_le_bytes(self.array()?)),
            F64 => visitor.visit_f64(f64::from_le_bytes(self.array()?)),
            STRING => visitor.visit_borrowed_str(self.string()?),
            BYTES => visitor.visit_borrowed_bytes(self.bytes()?),
            SEQUENCE => self.compound(|parts| visitor.visit_seq(parts)),
            MAP => self.compound(|parts| visitor.visit_map(parts)),
            tag => Err(Error::custom(format_args!("no value begins with the byte {tag}"))),
        }
    }

    /// Also accepts a bare value, because a later version of the application may have made a field
    /// optional.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match self.rest.first() {
            Some(&(NONE | SOME)) => self.deserialize_any(visitor),
            _ => self.nested(|inner| visitor.visit_some(inner)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> ReadResult<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> ReadResult<V::Value> {
        if self.skip(STRING) {
            visitor.visit_enum(BorrowedStrDeserializer::new(self.string()?))
        } else if self.skip(MAP) {
            self.compound(|entry| visitor.visit_enum(MapAccessDeserializer::new(entry)))
        } else {
            self.deserialize_any(visitor)
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl<'de> SeqAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> ReadResult<Option<T::Value>> {
        if self.rest.first() == Some(&END) { Ok(None) } else { seed.deserialize(self).map(Some) }
    }
}

impl<'de> MapAccess<'de> for Reader<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> ReadResult<Option<K::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> ReadResult<V::Value> {
        seed.deserialize(self)
    }
}
