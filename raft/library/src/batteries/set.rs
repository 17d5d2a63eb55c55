//! The client API of a replicated set.

use std::marker::PhantomData;

use bytes::Bytes;

use super::handle::Handle;
use super::value::{decode, encode, encode_checked};
use super::wire::{Pair, Read, Write};
use super::{Batteries, EncodesAs, Error, Kind, Value};

/// A replicated set. Members are compared by their encoded bytes.
#[derive(Debug)]
pub struct Set<T>(Handle, PhantomData<fn() -> T>);

impl<T> Clone for Set<T> {
    fn clone(&self) -> Self {
        Set(self.0.clone(), PhantomData)
    }
}

impl Batteries {
    /// Returns the set with this name.
    pub fn set<T: Value>(&self, name: &str) -> Set<T> {
        Set(Handle::new(self, Kind::Set, name), PhantomData)
    }
}

impl<T: Value> Set<T> {
    /// Adds a member. Returns whether it is new.
    pub async fn insert(&self, member: &(impl EncodesAs<T> + ?Sized)) -> Result<bool, Error> {
        self.0.write(Write::PutIf(encode_checked::<T>(member)?, None, Some(Bytes::new()))).await
    }

    /// Removes a member. Returns whether it was there.
    pub async fn remove(&self, member: &(impl EncodesAs<T> + ?Sized)) -> Result<bool, Error> {
        self.0.write(Write::Put(encode_checked::<T>(member)?, None)).await
    }

    /// Returns whether the set contains `member`.
    pub async fn contains(&self, member: &(impl EncodesAs<T> + ?Sized)) -> Result<bool, Error> {
        self.0.read(Read::Contains(encode_checked::<T>(member)?)).await
    }

    /// Returns one page of members, ordered by their encoded bytes. The page starts after the
    /// member `after`, or at the beginning if that is `None`. It has the same size limits as
    /// [`Map::page`](super::Map::page), and is empty only at the end of the set.
    pub async fn page(&self, after: Option<&T>) -> Result<Vec<T>, Error> {
        let after = after.map(encode).transpose()?;
        let pairs: Vec<Pair> = self.0.read(Read::PairsAfter(after)).await?;
        pairs.into_iter().map(|(member, _)| decode(member)).collect()
    }

    /// Returns the number of members.
    pub async fn len(&self) -> Result<u64, Error> {
        self.0.read(Read::Length).await
    }

    /// Returns whether there are no members.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        self.0.is_empty().await
    }

    /// Removes all members.
    pub async fn clear(&self) -> Result<(), Error> {
        self.0.write(Write::Clear).await
    }
}
