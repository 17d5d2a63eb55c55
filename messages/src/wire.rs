//! The MessagePack encoding of all types, as specified in `docs/internals/wire.md`. Input is
//! untrusted: decoding must not panic, recurse without limit, or allocate memory based on a length
//! that the input claims.
//!
//! A struct is encoded as an array of its fields. An enum is encoded as an array of the variant's
//! number (its *kind*) followed by the variant's fields. New fields are only ever appended, and the
//! decoder skips fields that it does not know. The `tables` module lists the fields of every type.
//! The `encoder` module writes only a few MessagePack formats, while the decoder accepts all of
//! MessagePack through rmp-serde.

mod encoder;
mod lists;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use rmp_serde::decode::Error as ReadError;
use serde::de::{DeserializeSeed, Deserializer, Error as _, IgnoredAny, SeqAccess, Visitor};

use crate::{DecodeError, Entry};

/// The maximum nesting depth of arrays that the decoder accepts. It is well above the depth of any
/// type, to leave room for new fields.
const MAX_NESTING_DEPTH: usize = 32;

/// The prefix of the error message for an unknown enum variant. serde passes custom errors as text,
/// so the decoder recognizes this error by its prefix.
const UNKNOWN_VARIANT_ERROR_PREFIX: &str = "unknown kind";

/// Encodes a log entry for storage on disk, and appends it to `out`.
pub fn encode_entry(entry: &Entry, out: &mut Vec<u8>) {
    encode(entry, out);
}

/// Decodes an entry that `encode_entry` encoded, in this or another version of the program.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    decode(bytes)
}

/// Appends an encoded value to `out`.
pub fn encode<T: Encode + ?Sized>(value: &T, out: &mut Vec<u8>) {
    value.write(out);
}

/// Decodes one value, which must occupy all of `bytes`.
pub fn decode<T: Decode>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode_from(bytes, ZeroCopySource(None))
}

/// Decodes one value from `whole[start..]` without copying. [`Bytes`] fields in the result are
/// slices of `whole`, and keep its entire allocation alive.
pub fn decode_zero_copy<T: Decode>(whole: &Bytes, start: usize) -> Result<T, DecodeError> {
    decode_from(&whole[start..], ZeroCopySource(Some(whole)))
}

/// Decodes one value from `bytes`, enforcing the nesting limit and rejecting trailing bytes.
/// `source` determines whether byte strings are shared or copied.
fn decode_from<T: Decode>(bytes: &[u8], source: ZeroCopySource<'_>) -> Result<T, DecodeError> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(MAX_NESTING_DEPTH);
    let value = T::read(&mut deserializer, source).map_err(to_decode_error)?;
    // rmp-serde does not report its position, so detect trailing bytes by reading one more value.
    // Only at the end of the input does that fail with `InvalidMarkerRead`.
    match bool::read(&mut deserializer, source) {
        Err(ReadError::InvalidMarkerRead(_)) => Ok(value),
        _ => Err(DecodeError::TrailingBytes),
    }
}

/// Converts an rmp-serde error into a [`DecodeError`].
fn to_decode_error(error: ReadError) -> DecodeError {
    match error {
        ReadError::Syntax(what) if what.starts_with(UNKNOWN_VARIANT_ERROR_PREFIX) => {
            DecodeError::UnknownEnumVariant(what)
        }
        other => DecodeError::InvalidBody(other.to_string()),
    }
}

/// A type that can be encoded in the MessagePack wire format.
pub trait Encode {
    /// Appends the encoded value to `out`.
    fn write(&self, out: &mut Vec<u8>);
}

/// A type that can be decoded from the MessagePack wire format. The types do not implement serde's
/// `Deserialize`, which would make it easy to bypass this module's limits.
pub trait Decode: Sized {
    /// Decodes a value from `deserializer`. If `source` holds the input buffer, byte strings in the
    /// value share that buffer instead of being copied.
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error>;
}

/// The input buffer for zero-copy decoding, or `None` if decoded byte strings must be copied.
#[derive(Clone, Copy, Debug)]
pub struct ZeroCopySource<'a>(Option<&'a Bytes>);

impl ZeroCopySource<'_> {
    /// Returns `bytes` as a zero-copy slice of the input buffer if they lie within it, and
    /// otherwise as a copy.
    fn slice_or_copy(self, bytes: &[u8]) -> Bytes {
        match self.0 {
            Some(whole) if whole.as_ptr_range().contains(&bytes.as_ptr()) => whole.slice_ref(bytes),
            Some(_) | None => Bytes::copy_from_slice(bytes),
        }
    }
}

/// A serde [`DeserializeSeed`] that decodes a `T` through its [`Decode`] implementation.
struct DecodeSeed<'a, T>(ZeroCopySource<'a>, PhantomData<T>);

impl<'de, T: Decode> DeserializeSeed<'de> for DecodeSeed<'_, T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        T::read(deserializer, self.0)
    }
}

/// Decodes the next element of an array, or returns `None` at the end of the array.
fn decode_next_element<'de, T: Decode, A: SeqAccess<'de>>(
    fields: &mut A,
    source: ZeroCopySource<'_>,
) -> Result<Option<T>, A::Error> {
    fields.next_element_seed(DecodeSeed(source, PhantomData))
}

/// A struct or enum that is encoded as a MessagePack array of its fields.
trait Record: Sized {
    /// The type's name, for error messages.
    const NAME: &'static str;

    /// Builds the value from the leading elements of the array. Any further elements are fields
    /// from newer versions, which the caller skips.
    fn take<'de, A: SeqAccess<'de>>(
        fields: &mut A,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, A::Error>;
}

/// A serde visitor that decodes a [`Record`] and skips unknown trailing fields. It is used with
/// `deserialize_any`, because rmp-serde's `deserialize_seq` would also accept a byte string.
struct RecordVisitor<'a, T>(ZeroCopySource<'a>, PhantomData<T>);

impl<'de, T: Record> Visitor<'de> for RecordVisitor<'_, T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the array of {}", T::NAME)
    }

    // Inlining, here and in `slice_or_copy`, saves a quarter of the time to decode a batch of
    // entries.
    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<T, A::Error> {
        let record = T::take(&mut fields, self.0)?;
        while fields.next_element::<IgnoredAny>()?.is_some() {}
        Ok(record)
    }
}

/// Reads the next field of `$record`. A missing field is an error, unless it has a default.
macro_rules! field {
    ($record:ident, $fields:ident, $source:ident, $field:ident) => {
        decode_next_element($fields, $source)?.ok_or_else(|| {
            A::Error::custom(concat!(stringify!($record), " without ", stringify!($field)))
        })?
    };
    ($record:ident, $fields:ident, $source:ident, $field:ident, $default:expr) => {
        decode_next_element($fields, $source)?.unwrap_or($default)
    };
}

/// Writes an array of fields. A group of fields after a semicolon is omitted if it and all later
/// groups have their default values.
macro_rules! write_fields {
    ($out:ident, $($field:ident),+) => {{
        encoder::write_array_header($out, [$(stringify!($field)),+].len());
        $($field.write($out);)+
    }};
    ($out:ident, $($field:ident),+; $($next:ident),+ $(; $($later:ident),+)*) => {
        if $(is_default($next))&&+ $($(&& is_default($later))+)* {
            write_fields!($out, $($field),+)
        } else {
            write_fields!($out, $($field,)+ $($next),+ $(; $($later),+)*)
        }
    };
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Defines the encoding of a struct: `Name [field, field = default; optional field]`.
macro_rules! record {
    ($name:ident [$($field:ident $(= $default:expr)?),+ $(; $($later:ident),+)*]) => {
        impl Record for $name {
            const NAME: &'static str = stringify!($name);

            #[inline]
            fn take<'de, A: SeqAccess<'de>>(fields: &mut A, source: ZeroCopySource<'_>) -> Result<Self, A::Error> {
                $(let $field = field!($name, fields, source, $field $(, $default)?);)+
                $($(let $later = field!($name, fields, source, $later, Default::default());)+)*
                Ok($name { $($field,)+ $($($later,)+)* })
            }
        }

        impl Encode for $name {
            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                let $name { $($field,)+ $($($later,)+)* } = self;
                write_fields!(out, $($field),+ $(; $($later),+)*);
            }
        }

        impl Decode for $name {
            fn read<'de, D: Deserializer<'de>>(deserializer: D, source: ZeroCopySource<'_>) -> Result<Self, D::Error> {
                deserializer.deserialize_any(RecordVisitor(source, PhantomData))
            }
        }
    };
}

/// Defines the encoding of an enum: `Name { kind [fields] (variant built from them) }`. The same
/// tokens serve as the pattern that takes the variant apart and as the expression that builds it.
macro_rules! kinds {
    ($name:ident {
        $($kind:literal [$($field:ident $(= $default:expr)?),* $(; $($later:ident),+)*] ($($variant:tt)+))+
    }) => {
        impl Record for $name {
            const NAME: &'static str = stringify!($name);

            #[inline]
            fn take<'de, A: SeqAccess<'de>>(fields: &mut A, source: ZeroCopySource<'_>) -> Result<Self, A::Error> {
                let kind: u64 = field!($name, fields, source, kind);
                match kind {
                    $($kind => {
                        $(let $field = field!($name, fields, source, $field $(, $default)?);)*
                        $($(let $later = field!($name, fields, source, $later, Default::default());)+)*
                        Ok($name::$($variant)+)
                    })+
                    _ => Err(A::Error::custom(format_args!("{UNKNOWN_VARIANT_ERROR_PREFIX} {kind} of {}", Self::NAME))),
                }
            }
        }

        impl Encode for $name {
            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$($variant)+ => {
                        let kind: u64 = $kind;
                        write_fields!(out, kind $(, $field)* $(; $($later),+)*);
                    })+
                }
            }
        }

        impl Decode for $name {
            fn read<'de, D: Deserializer<'de>>(deserializer: D, source: ZeroCopySource<'_>) -> Result<Self, D::Error> {
                deserializer.deserialize_any(RecordVisitor(source, PhantomData))
            }
        }
    };
}

/// Defines the encoding of `u64` newtypes, which are encoded as the number that they wrap.
macro_rules! numbers {
    ($($name:ident)+) => {
        $(impl Encode for $name {
            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                encoder::write_uint(out, self.0);
            }
        }

        impl Decode for $name {
            fn read<'de, D: Deserializer<'de>>(deserializer: D, source: ZeroCopySource<'_>) -> Result<Self, D::Error> {
                u64::read(deserializer, source).map($name)
            }
        })+
    };
}

impl Encode for u64 {
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_uint(out, *self);
    }
}

impl Decode for u64 {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        _: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        serde::Deserialize::deserialize(deserializer)
    }
}

impl Encode for u32 {
    fn write(&self, out: &mut Vec<u8>) {
        u64::from(*self).write(out);
    }
}

impl Decode for u32 {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        _: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        serde::Deserialize::deserialize(deserializer)
    }
}

impl Encode for bool {
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_bool(out, *self);
    }
}

impl Decode for bool {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        _: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        serde::Deserialize::deserialize(deserializer)
    }
}

impl Encode for Bytes {
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_bytes(out, self);
    }
}

impl Decode for Bytes {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        struct Bin<'a>(ZeroCopySource<'a>);

        impl Visitor<'_> for Bin<'_> {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(self.0.slice_or_copy(bytes))
            }
        }

        deserializer.deserialize_any(Bin(source))
    }
}

/// A string is encoded as a byte string (MessagePack `bin`) that holds its UTF-8.
impl Encode for String {
    fn write(&self, out: &mut Vec<u8>) {
        encoder::write_bytes(out, self.as_bytes());
    }
}

impl Decode for String {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        let bytes = Bytes::read(deserializer, source)?;
        String::from_utf8(bytes.into()).map_err(|_| D::Error::custom("a text that is not UTF-8"))
    }
}

impl<T: Encode> Encode for Arc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }
}

impl<T: Decode> Decode for Arc<T> {
    fn read<'de, D: Deserializer<'de>>(
        deserializer: D,
        source: ZeroCopySource<'_>,
    ) -> Result<Self, D::Error> {
        T::read(deserializer, source).map(Arc::new)
    }
}

mod tables; // after the macros that it uses
