//! The client API of a replicated map.

use std::marker::PhantomData;

use bytes::Bytes;

use super::handle::Handle;
use super::value::{decode, encode, encode_checked};
use super::wire::{Pair, Read, Write};
use super::{Batteries, EncodesAs, Error, Kind, Value};

/// A replicated map. Keys are compared by their encoded bytes.
#[derive(Debug)]
pub struct Map<K, V>(pub(super) Handle, PhantomData<fn() -> (K, V)>);

impl<K, V> Clone for Map<K, V> {
    fn clone(&self) -> Self {
        Map(self.0.clone(), PhantomData)
    }
}

impl Batteries {
    /// Returns the map with this name.
    pub fn map<K: Value, V: Value>(&self, name: &str) -> Map<K, V> {
        Map(Handle::new(self, Kind::Map, name), PhantomData)
    }
}

impl<V: Value> Map<String, V> {
    /// Returns the first `limit` entries whose keys begin with `prefix` and come after `after`,
    /// ordered by their keys. For the next page, pass the last key as `after`.
    pub async fn scan(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, V)>, Error> {
        let mut transaction = self.0.batteries().transaction();
        transaction.begin().await?;
        transaction.scan(self, prefix, after, limit).await
    }
}

impl<K: Value, V: Value> Map<K, V> {
    /// Sets the value of a key. Returns whether the key is new.
    pub async fn insert(
        &self,
        key: &(impl EncodesAs<K> + ?Sized),
        value: &(impl EncodesAs<V> + ?Sized),
    ) -> Result<bool, Error> {
        let existed: bool = self
            .0
            .write(Write::Put(encode_checked::<K>(key)?, Some(encode_checked::<V>(value)?)))
            .await?;
        Ok(!existed)
    }

    /// Inserts an entry only if the key is not present. Returns whether it was inserted.
    pub async fn insert_if_absent(
        &self,
        key: &(impl EncodesAs<K> + ?Sized),
        value: &(impl EncodesAs<V> + ?Sized),
    ) -> Result<bool, Error> {
        self.0
            .write(Write::PutIf(encode_checked::<K>(key)?, None, Some(encode_checked::<V>(value)?)))
            .await
    }

    /// Atomically replaces a key's value with the result of `change`, and returns the new value.
    /// `change` receives `None` if the key is absent, and can return `None` to remove it. This is a
    /// compare-and-swap loop, so `change` is called again if the value was modified concurrently.
    pub async fn update(
        &self,
        key: &(impl EncodesAs<K> + ?Sized),
        mut change: impl FnMut(Option<V>) -> Option<V>,
    ) -> Result<Option<V>, Error> {
        let key = encode_checked::<K>(key)?;
        loop {
            let old: Option<Bytes> = self.0.read(Read::Get(key.clone())).await?;
            let new = change(old.clone().map(decode).transpose()?);
            let write =
                Write::PutIf(key.clone(), old, new.as_ref().map(encode_checked::<V>).transpose()?);
            if self.0.write(write).await? {
                return Ok(new);
            }
        }
    }

    /// Removes a key. Returns whether it was there.
    pub async fn remove(&self, key: &(impl EncodesAs<K> + ?Sized)) -> Result<bool, Error> {
        self.0.write(Write::Put(encode_checked::<K>(key)?, None)).await
    }

    /// Returns the value of a key.
    pub async fn get(&self, key: &(impl EncodesAs<K> + ?Sized)) -> Result<Option<V>, Error> {
        let value: Option<Bytes> = self.0.read(Read::Get(encode_checked::<K>(key)?)).await?;
        value.map(decode).transpose()
    }

    /// Returns whether a key has a value.
    pub async fn contains_key(&self, key: &(impl EncodesAs<K> + ?Sized)) -> Result<bool, Error> {
        self.0.read(Read::Contains(encode_checked::<K>(key)?)).await
    }

    /// Returns one page of entries, ordered by their encoded keys. The page starts after the key
    /// `after`, or at the beginning if that is `None`. A page ends once it has 1,000 entries or
    /// reaches 1 MiB. It is empty only at the end of the map.
    pub async fn page(&self, after: Option<&K>) -> Result<Vec<(K, V)>, Error> {
        let after = after.map(encode).transpose()?;
        let pairs: Vec<Pair> = self.0.read(Read::PairsAfter(after)).await?;
        pairs.into_iter().map(|(key, value)| Ok((decode(key)?, decode(value)?))).collect()
    }

    /// Returns the number of entries.
    pub async fn len(&self) -> Result<u64, Error> {
        self.0.read(Read::Length).await
    }

    /// Returns whether there are no entries.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        self.0.is_empty().await
    }

    /// Removes all entries.
    pub async fn clear(&self) -> Result<(), Error> {
        self.0.write(Write::Clear).await
    }
}
