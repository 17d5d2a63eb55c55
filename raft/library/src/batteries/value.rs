//! Keys and values of the user's types. Only handles decode them; the state machine sees bytes.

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

/// A type that objects can hold: any that serde can write and read.
pub trait Value: Serialize + DeserializeOwned {}

impl<T: Serialize + DeserializeOwned> Value for T {}

/// A type that can be passed for a `T`, because it is encoded the same way.
pub trait EncodesAs<T>: Serialize {}

impl<T: Serialize> EncodesAs<T> for T {}
impl<T: Serialize> EncodesAs<Vec<T>> for [T] {}
impl EncodesAs<String> for str {}

/// Fields are written with their names, so that a struct can gain some later.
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

/// Encodes what is to be stored, unless it would be read back as another value.
pub fn storable<T: Value>(value: &(impl EncodesAs<T> + ?Sized)) -> Result<Bytes, Error> {
    let (bytes, sent) = encode_with_fingerprint(value)?;
    codec::check::<T>(sent, &bytes).map(|()| bytes).map_err(Error::Unencodable)
}

pub fn decode<T: Value>(bytes: Bytes) -> Result<T, Error> {
    rmp_serde::from_slice(&bytes).map_err(|error| Error::Undecodable {
        reason: format!("expected {}: {error}", type_name::<T>()),
        bytes: bytes.to_vec(),
    })
}
