//! Encoding of user-defined keys and values. Only the client-side handles decode them; the state
//! machine treats them as opaque bytes.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Error, MAX_VALUE};
use crate::application::codec;
use crate::application::digest::fingerprint;

/// Maximum nesting of a key or value. It is lower than that of a command, since these types need not
/// be `Send`, and so are processed on the caller's stack.
const MAX_DEPTH: usize = 256;

/// A type that can be stored in a replicated map, set, list or queue. Implemented for every type
/// that serde can serialize and deserialize.
pub trait Value: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Value for T {}

/// A type that serializes to the same bytes as `T`, and so can be passed where a key or value of
/// type `T` is expected: for example `str` for `String`, or `[T]` for `Vec<T>`.
pub trait EncodesAs<T>: Serialize {}

impl<T: Serialize> EncodesAs<T> for T {}
impl<T: Serialize> EncodesAs<Vec<T>> for [T] {}
impl EncodesAs<String> for str {}

/// Encodes a key or value. Field names are included, so that fields can be added to a struct later.
pub fn encode(value: &(impl Serialize + ?Sized)) -> Result<Bytes, Error> {
    encode_with_fingerprint(value).map(|(bytes, _)| bytes)
}

fn encode_with_fingerprint(value: &(impl Serialize + ?Sized)) -> Result<(Bytes, u64), Error> {
    let sent =
        fingerprint(value, MAX_DEPTH).map_err(|error| Error::Unencodable(error.to_string()))?;
    let bytes =
        rmp_serde::to_vec_named(value).map_err(|error| Error::Unencodable(error.to_string()))?;
    if bytes.len() > MAX_VALUE {
        return Err(Error::TooLarge(bytes.len()));
    }
    Ok((bytes.into(), sent))
}

/// Encodes a key or value for storage. Fails if it would be decoded as a different value.
pub fn encode_checked<T: Value>(value: &(impl EncodesAs<T> + ?Sized)) -> Result<Bytes, Error> {
    let (bytes, sent) = encode_with_fingerprint(value)?;
    codec::check_round_trip::<T>(sent, &bytes).map(|()| bytes).map_err(Error::Unencodable)
}

pub fn decode<T: Value>(bytes: Bytes) -> Result<T, Error> {
    rmp_serde::from_slice(&bytes).map_err(|error| Error::Undecodable {
        reason: format!("expected {}: {error}", type_name::<T>()),
        bytes: bytes.to_vec(),
    })
}
