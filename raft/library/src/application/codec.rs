//! An application's values as bytes. Must never return bytes that decode as another value.
//!
//! A value is MessagePack if that keeps it, and otherwise in the [exact](super::exact) encoding.

use std::any::{Any, TypeId, type_name};
use std::io::Write;

use bytes::Bytes;
use messages::{Level, LogTime};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::{self, BytesDeserializer};
use servers::machine::typed::{ALTERED, Timer};

use super::digest::fingerprint;
use super::{Application, Untyped, exact};
use crate::node::MAX_COMMAND;

/// The level from which the log and snapshots may have the exact encoding, and timers fire.
pub const LEVEL: Level = Level::TWELFTH;

/// Begins all that is not MessagePack, which never uses this byte. The rest is an error message,
/// unless its first byte is one of the next two, which UTF-8 never uses.
const OTHER: u8 = 0xc1;
/// The exact encoding follows.
const EXACT: u8 = 0xff;
/// A query's [`seal`] follows, and then the query.
const SEALED: u8 = 0xfe;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    MessagePack,
    Exact,
}

impl Encoding {
    pub fn write<T: Serialize>(self, value: &T, out: &mut impl Write) -> Result<(), String> {
        match self {
            Encoding::MessagePack => {
                rmp_serde::encode::write_named(out, value).map_err(cannot_encode::<T>)
            }
            Encoding::Exact => {
                out.write_all(&[OTHER, EXACT]).map_err(cannot_encode::<T>)?;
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

/// Makes sure that the bytes decode as a `T` that equals `sent`.
pub fn check<T: Serialize + DeserializeOwned>(
    sent: &(impl Serialize + ?Sized),
    bytes: &[u8],
) -> Result<(), String> {
    let arrived = fingerprint(&read::<T>(bytes)?).map_err(cannot_encode::<T>)?;
    match fingerprint(sent).map_err(cannot_encode::<T>)? == arrived {
        true => Ok(()),
        false => Err(cannot_encode::<T>(
            "it would be decoded as another value. Look for an untagged enum with an earlier variant \
             that accepts it, for a field that is not deserialized, and in batteries for Some(None)",
        )),
    }
}

/// Appends a value in the first encoding that keeps it. A command that cannot be decoded would stop
/// all nodes, and again at each start.
pub fn append<T>(value: &T, level: Level, out: &mut Vec<u8>) -> Result<(), String>
where
    T: Serialize + DeserializeOwned,
{
    let begin = out.len();
    let mut attempt = |encoding: Encoding| {
        out.truncate(begin);
        encoding.write(value, out).and_then(|()| check::<T>(value, &out[begin..]))
    };
    attempt(Encoding::MessagePack).or_else(|_| {
        attempt(Encoding::Exact)?;
        if level < LEVEL { Err(needs_upgrade::<T>()) } else { Ok(()) }
    })
}

/// Returns whether an encoded command needs [`LEVEL`].
pub fn is_exact<A: Application>(command: &[u8]) -> bool {
    !is_untyped::<A>() && command.starts_with(&[OTHER, EXACT])
}

pub fn needs_upgrade<T>() -> String {
    cannot_encode::<T>(format_args!(
        "values such as Some(None) need level {LEVEL}: upgrade all nodes, then call \
         `Handle::raise_level` or run `raft upgrade`"
    ))
}

/// Returns the bytes of an untyped command or query.
fn untyped<A: Application>(value: &dyn Any) -> Option<Bytes> {
    value.downcast_ref().filter(|_| is_untyped::<A>()).cloned()
}

pub fn command<A: Application>(command: &A::Command) -> Result<Bytes, String> {
    untyped::<A>(command).map_or_else(|| encode(command, &[]), Ok)
}

/// Encodes a query, which is never stored and so needs no level. Programs that know no seal refuse it.
pub fn query<A: Application>(query: &A::Query) -> Result<Bytes, String> {
    if let Some(bytes) = untyped::<A>(query) {
        return Ok(bytes);
    }
    encode(query, &[&[OTHER, SEALED], &seal::<A>(query)?])
}

/// Returns what a program must compute from its own reading of a query, to be allowed to answer it.
fn seal<A: Application>(query: &A::Query) -> Result<[u8; 8], String> {
    fingerprint(&(A::VERSION, query)).map(u64::to_le_bytes).map_err(cannot_encode::<A::Query>)
}

fn encode<T: Serialize + DeserializeOwned>(value: &T, head: &[&[u8]]) -> Result<Bytes, String> {
    let mut bytes = Vec::with_capacity(128);
    head.iter().for_each(|part| bytes.extend_from_slice(part));
    append(value, LEVEL, &mut bytes).map(|()| bytes.into())
}

pub fn decode<A: Application, T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match is_untyped::<A>() {
        true => T::deserialize(BytesDeserializer::<value::Error>::new(bytes))
            .map_err(cannot_decode::<T>),
        false => read(bytes),
    }
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes {
        [OTHER, EXACT, rest @ ..] => exact::read(rest).map_err(cannot_decode::<T>),
        [OTHER, why @ ..] => Err(String::from_utf8_lossy(why).into_owned()),
        _ => rmp_serde::from_slice(bytes).map_err(cannot_decode::<T>),
    }
}

fn cannot_decode<T>(error: impl std::fmt::Display) -> String {
    format!("cannot decode {}: {error}", type_name::<T>())
}

/// Decodes a command that is in the log. The error is a reason for the node to stop.
pub fn committed<A: Application>(at: crate::At, command: &[u8]) -> Result<A::Command, String> {
    read(command).map_err(|why| {
        format!("entry {}: {why}; start a version of the application that knows it", at.index)
    })
}

/// Appends a reply, or else the reason why there is none.
pub fn reply<A: Application>(reply: &A::Reply, level: Level, out: &mut Vec<u8>) {
    let begin = out.len();
    let written = match level < LEVEL {
        true => Encoding::MessagePack.write(reply, out).map(|()| {
            if check::<A::Reply>(reply, &out[begin..]).is_err() {
                out.splice(begin..begin, ALTERED.iter().copied());
            }
        }),
        false => append(reply, level, out),
    };
    written.unwrap_or_else(|why| fail(&why, begin, out));
}

/// Lets `run` answer a query if this program understands all of it. Appends the answer, or else the
/// reason why there is none.
pub fn answer<A: Application, E>(
    query: &[u8],
    out: &mut Vec<u8>,
    run: impl FnOnce(A::Query) -> Result<A::Answer, E>,
) -> Result<(), E> {
    let sealed = query.strip_prefix(&[OTHER, SEALED]).and_then(<[u8]>::split_first_chunk);
    let (query, level) = match sealed {
        Some((expected, query)) => {
            let understood = read(query).and_then(|query| match seal::<A>(&query)? == *expected {
                true => Ok(query),
                false => Err("another version of the application has got the query".to_owned()),
            });
            (understood, LEVEL)
        }
        None => (read(query), Level::ELEVENTH), // from a node of 0.3.0
    };
    let begin = out.len();
    let written = match query {
        Ok(query) => append(&run(query)?, level, out),
        Err(why) => Err(why),
    };
    written.unwrap_or_else(|why| fail(&why, begin, out));
    Ok(())
}

fn fail(why: &str, begin: usize, out: &mut Vec<u8>) {
    out.truncate(begin);
    out.push(OTHER);
    out.extend_from_slice(why.as_bytes());
}

/// Encodes a machine's timer for a cluster at this level and version.
pub fn timer<A: Application>(
    (due, command): (LogTime, A::Command),
    (level, version): (Level, u32),
) -> Option<Timer> {
    let encoded = match encode(&command, &[]) {
        _ if level < LEVEL => Err(format!("timers need level {LEVEL}; run `raft upgrade`")),
        Ok(bytes) if bytes.len() > MAX_COMMAND => Err("its command is too large".to_owned()),
        encoded => encoded.map(Vec::from),
    };
    (A::version_of(&command) <= version).then_some(Timer { due, command: encoded })
}
