//! An application's values as bytes.

use std::any::{Any, TypeId, type_name};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::BytesDeserializer;

use super::{Application, Untyped};

/// Begins a result that is an error message. No MessagePack value begins with this byte.
const FAILED: u8 = 0xc1;

pub fn is_untyped<A: Application>() -> bool {
    TypeId::of::<A>() == TypeId::of::<Untyped>()
}

fn write<T: Serialize>(value: &T, out: &mut Vec<u8>) -> Result<(), String> {
    rmp_serde::encode::write_named(out, value)
        .map_err(|error| format!("cannot encode {}: {error}", type_name::<T>()))
}

/// Encodes a value, and makes sure that it can be decoded. A command that cannot would stop all
/// nodes, and again at each start.
pub fn encode<A: Application, T>(value: T) -> Result<Bytes, String>
where
    T: Serialize + DeserializeOwned + 'static,
{
    if is_untyped::<A>()
        && let Some(bytes) = <dyn Any>::downcast_ref::<Bytes>(&value)
    {
        return Ok(bytes.clone());
    }
    let mut bytes = Vec::with_capacity(128);
    write(&value, &mut bytes)?;
    drop(value); // it may be a whole state
    decode::<A, T>(&bytes)?;
    Ok(bytes.into())
}

pub fn decode<A: Application, T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let decoded = match bytes {
        _ if is_untyped::<A>() => T::deserialize(BytesDeserializer::new(bytes)),
        [FAILED, why @ ..] => return Err(String::from_utf8_lossy(why).into_owned()),
        _ => rmp_serde::from_slice(bytes),
    };
    decoded.map_err(|error| format!("cannot decode {}: {error}", type_name::<T>()))
}

/// Decodes a command that is in the log. The error is a reason for the node to stop.
pub fn committed<A: Application>(at: crate::At, command: &[u8]) -> Result<A::Command, String> {
    decode::<A, _>(command).map_err(|why| {
        format!("entry {}: {why}; start a version of the application that knows it", at.index)
    })
}

/// Appends a reply or an answer, or else the reason why there is none.
pub fn append<T: Serialize>(result: Result<T, String>, out: &mut Vec<u8>) {
    let begin = out.len();
    if let Err(why) = result.and_then(|value| write(&value, out)) {
        out.truncate(begin);
        out.push(FAILED);
        out.extend_from_slice(why.as_bytes());
    }
}
