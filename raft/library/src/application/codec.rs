//! Encodes and decodes an application's values. The encoder must never return bytes that decode to
//! a different value.
//!
//! A value is encoded as MessagePack if it survives the round trip unchanged, and otherwise in the
//! lossless [exact](super::exact) encoding.

use std::any::{Any, TypeId, type_name};
use std::io::{self, Write};
use std::marker::PhantomData;

use bytes::Bytes;
use messages::{Level, LogTime};
use serde::Serialize;
use serde::de::value::{self, BytesDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, IgnoredAny};
use servers::machine::typed::{ALTERED, AT_ENTRY_TIME, Timer};
use servers::os::panics::catch;

use super::digest::fingerprint;
use super::losses::{self, Loss, MayDrop};
use super::nesting::{MAX_DECODED_DEPTH, MAX_DEPTH, SHALLOW_DEPTH, on_large_stack};
use super::stored_fields::{LoadVerdict, StoredFields};
use super::{Application, Untyped, context, exact};
use crate::MAX_COMMAND;

/// The first level at which replies may use the exact encoding. Sessions store replies, so an entry
/// of a lower level must produce the same bytes whenever it is applied again.
const EXACT_REPLIES: Level = Level::TWELFTH;

/// The first byte of anything that is not MessagePack, which never uses this byte. The rest is an
/// error message, unless the next byte is [`EXACT`], which UTF-8 never uses.
const NOT_MESSAGEPACK: u8 = 0xc1;
/// The second byte of a value in the exact encoding.
const EXACT: u8 = 0xff;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    MessagePack,
    Exact,
}

impl Encoding {
    fn of(bytes: &[u8]) -> Encoding {
        if is_exact(bytes) { Encoding::Exact } else { Encoding::MessagePack }
    }

    pub fn write<T: Serialize>(self, value: &T, out: &mut impl Write) -> Result<(), String> {
        match self {
            Encoding::MessagePack => {
                rmp_serde::encode::write_named(out, value).map_err(cannot_encode::<T>)
            }
            Encoding::Exact => {
                out.write_all(&[NOT_MESSAGEPACK, EXACT]).map_err(cannot_encode::<T>)?;
                exact::write(value, out).map_err(cannot_encode::<T>)
            }
        }
    }
}

fn cannot_encode<T>(error: impl std::fmt::Display) -> String {
    format!("cannot encode {}: {error}", type_name::<T>())
}

pub fn is_untyped<A: Application>() -> bool {
    TypeId::of::<A>() == TypeId::of::<Untyped>()
}

/// Checks that `bytes` decode to a `T` whose fingerprint is `sent`, that of the original value.
pub fn check_round_trip<T: Serialize + DeserializeOwned>(
    sent: u64,
    bytes: &[u8],
) -> Result<(), String> {
    read_copy::<T>(sent, bytes).map(drop)
}

fn read_copy<T: Serialize + DeserializeOwned>(sent: u64, bytes: &[u8]) -> Result<T, String> {
    let copy = read(bytes)?;
    match fingerprint(&copy, MAX_DEPTH).map_err(cannot_encode::<T>)? == sent {
        true => Ok(copy),
        false => Err(cannot_encode::<T>(
            "it would be decoded as another value. Look for an untagged enum with an earlier variant \
             that accepts it, a field that is not deserialized, keys that serialize alike, and in \
             batteries for Some(None)",
        )),
    }
}

/// Appends a value in the first encoding that preserves it. The round trip is checked because a
/// command that cannot be decoded would stop all nodes, and again at each restart.
pub fn append<T>(value: &T, out: &mut Vec<u8>) -> Result<(), String>
where
    T: Serialize + DeserializeOwned,
{
    append_within(value, MAX_DEPTH, out, drop)
}

/// Like [`append`], with a depth limit. Passes the decoded copy of the value to `inspect`.
pub fn append_within<T: Serialize + DeserializeOwned, R>(
    value: &T,
    max_depth: usize,
    out: &mut Vec<u8>,
    inspect: impl FnOnce(T) -> R,
) -> Result<R, String> {
    // Catch panics: a `Deserialize` that asserts an invariant would otherwise crash all nodes at
    // the same entry.
    let appended = catch(|| {
        let (sent, begin) = (fingerprint(value, max_depth).map_err(cannot_encode::<T>)?, out.len());
        let mut attempt = |encoding: Encoding| {
            out.truncate(begin);
            encoding.write(value, out).and_then(|()| read_copy(sent, &out[begin..]))
        };
        attempt(Encoding::MessagePack).or_else(|_| attempt(Encoding::Exact)).map(inspect)
    });
    appended.unwrap_or_else(|panic| Err(cannot_encode::<T>(panic.0)))
}

pub fn is_exact(bytes: &[u8]) -> bool {
    bytes.starts_with(&[NOT_MESSAGEPACK, EXACT])
}

/// Returns the bytes of an untyped command or query.
fn untyped_bytes<A: Application>(value: &dyn Any) -> Option<Bytes> {
    value.downcast_ref().filter(|_| is_untyped::<A>()).cloned()
}

/// Encodes a command, on any thread.
pub fn encode_command<A: Application>(command: A::Command) -> Result<Bytes, String> {
    untyped_bytes::<A>(&command).map_or_else(|| encode_request(command), Ok)
}

/// Encodes a query, on any thread.
pub fn encode_query<A: Application>(query: A::Query) -> Result<Bytes, String> {
    untyped_bytes::<A>(&query).map_or_else(|| encode_request(query), Ok)
}

/// Encodes a command or query, moving to a large stack if it is deeply nested. Takes ownership of
/// the value, because dropping it recurses too.
fn encode_request<T: Serialize + DeserializeOwned + Send>(value: T) -> Result<Bytes, String> {
    encode(&value, SHALLOW_DEPTH)
        .or_else(|_| on_large_stack(move || encode(&value, MAX_DEPTH)))
        .map(Bytes::from)
}

fn encode<T>(value: &T, max_depth: usize) -> Result<Vec<u8>, String>
where
    T: Serialize + DeserializeOwned,
{
    let mut bytes = Vec::with_capacity(128);
    append_within(value, max_depth, &mut bytes, drop).map(|()| bytes)
}

/// Decodes a value, on any thread.
pub fn decode<A: Application, T: DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, String> {
    match is_untyped::<A>() {
        true => T::deserialize(BytesDeserializer::<value::Error>::new(bytes))
            .map_err(cannot_decode::<T>),
        false => with_stack_for(bytes, || read(bytes)),
    }
}

/// Runs `decode` on this thread if the encoded value is not deeply nested, and otherwise on a
/// thread with a large stack.
fn with_stack_for<T: Send>(
    bytes: &[u8],
    decode: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    let is_shallow =
        bytes.len() <= SHALLOW_DEPTH || read_within::<IgnoredAny>(bytes, SHALLOW_DEPTH).is_ok();
    if is_shallow { decode() } else { on_large_stack(decode) }
}

/// Decodes a value on a node's thread.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    read_within(bytes, MAX_DECODED_DEPTH)
}

/// Like [`read`], but deserializes with a [`DeserializeSeed`].
pub fn read_with<'de, S: DeserializeSeed<'de>>(
    bytes: &'de [u8],
    seed: S,
) -> Result<S::Value, String> {
    read_seed(bytes, MAX_DECODED_DEPTH, seed)
}

/// Like [`read`], but also reports any stored data that decoding has lost.
pub fn read_and_compare<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    may_drop: MayDrop,
) -> Result<(T, Option<Loss>), String> {
    let (value, mut rest) = (read(bytes)?, Expected(Some(bytes)));
    Encoding::of(bytes).write(&value, &mut rest)?;
    let loss = match rest.0 {
        Some([]) => None,
        _ => losses::find(bytes, &encode_like(bytes, &value)?, may_drop)?,
    };
    Ok((value, loss))
}

/// The bytes that are yet to be written, or `None` after others were.
struct Expected<'a>(Option<&'a [u8]>);

impl Write for Expected<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0 = self.0.and_then(|rest| rest.strip_prefix(bytes));
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Like [`read_and_compare`], for a state whose writer has recorded these hashes.
pub fn read_and_check<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    stored: &StoredFields,
    may_drop: MayDrop,
) -> Result<(T, Option<Loss>), String> {
    let value = read(bytes)?;
    let check = |own| stored.check(&own, may_drop);
    let loss = match StoredFields::of(&value).map_or(LoadVerdict::Unknown, check) {
        LoadVerdict::Kept => None,
        // Types with the same encoding, such as an array and a list, may have different hashes.
        LoadVerdict::Lost(loss) => (encode_like(bytes, &value)? != bytes).then_some(loss),
        LoadVerdict::Unknown => losses::find(bytes, &encode_like(bytes, &value)?, may_drop)?,
    };
    Ok((value, loss))
}

fn encode_like<T: Serialize>(bytes: &[u8], value: &T) -> Result<Vec<u8>, String> {
    let mut own = Vec::with_capacity(bytes.len());
    Encoding::of(bytes).write(value, &mut own).map(|()| own)
}

fn read_within<T: DeserializeOwned>(bytes: &[u8], max_depth: usize) -> Result<T, String> {
    read_seed(bytes, max_depth, PhantomData)
}

fn read_seed<'de, S: DeserializeSeed<'de>>(
    bytes: &'de [u8],
    max_depth: usize,
    seed: S,
) -> Result<S::Value, String> {
    match bytes {
        [NOT_MESSAGEPACK, EXACT, rest @ ..] => {
            exact::read(rest, max_depth, seed).map_err(cannot_decode::<S::Value>)
        }
        [NOT_MESSAGEPACK, why @ ..] => Err(String::from_utf8_lossy(why).into_owned()),
        _ => {
            let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
            decoder.set_max_depth(max_depth);
            seed.deserialize(&mut decoder).map_err(cannot_decode::<S::Value>)
        }
    }
}

fn cannot_decode<T>(error: impl std::fmt::Display) -> String {
    format!("cannot decode {}: {error}", type_name::<T>())
}

/// Appends an encoded reply, or an error message if it cannot be encoded.
pub fn append_reply<A: Application>(reply: &A::Reply, level: Level, out: &mut Vec<u8>) {
    let begin = out.len();
    let written = match level < EXACT_REPLIES {
        true => fingerprint(reply, MAX_DEPTH).map_err(cannot_encode::<A::Reply>).and_then(|sent| {
            Encoding::MessagePack.write(reply, out)?;
            if check_round_trip::<A::Reply>(sent, &out[begin..]).is_err() {
                out.splice(begin..begin, ALTERED.iter().copied());
            }
            Ok(())
        }),
        false => append(reply, out),
    };
    written.unwrap_or_else(|why| write_error(&why, begin, out));
}

/// Decodes a query, passes it to `run`, and appends the encoded answer. Appends an error message
/// instead if decoding or encoding fails.
pub fn answer_query<A: Application, E>(
    query: &[u8],
    out: &mut Vec<u8>,
    run: impl FnOnce(A::Query) -> Result<A::Answer, E>,
) -> Result<(), E> {
    let (begin, at_entry) = (out.len(), query.strip_prefix(AT_ENTRY_TIME));
    let written = match read(at_entry.unwrap_or(query)) {
        Ok(query) => {
            let (answer, uses_time) = context::with_time(|| run(query));
            if uses_time && at_entry.is_some() {
                out.extend_from_slice(AT_ENTRY_TIME);
            }
            append(&answer?, out)
        }
        Err(why) => Err(why),
    };
    written.unwrap_or_else(|why| write_error(&why, begin, out));
    Ok(())
}

/// Replaces the bytes of `out` from the offset `begin` on with the error message `why`.
pub fn write_error(why: &str, begin: usize, out: &mut Vec<u8>) {
    out.truncate(begin);
    out.push(NOT_MESSAGEPACK);
    out.extend_from_slice(why.as_bytes());
}

/// Encodes a state machine's timer. Returns `None` if its command needs a higher application
/// version than `version`.
pub fn encode_timer<A: Application>(
    (due, command): (LogTime, A::Command),
    version: u32,
) -> Option<Timer> {
    let encoded = match encode(&command, MAX_DEPTH) {
        Ok(bytes) if bytes.len() > MAX_COMMAND => Err("its command is too large".to_owned()),
        encoded => encoded,
    };
    (A::version_of(&command) <= version).then_some(Timer { due, command: encoded })
}
