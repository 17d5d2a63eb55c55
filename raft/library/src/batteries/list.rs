//! The client API of a replicated list.

use std::marker::PhantomData;

use bytes::Bytes;

use super::handle::Handle;
use super::value::{decode, encode_checked};
use super::wire::{ItemPosition, Read, Write};
use super::{Batteries, EncodesAs, Error, Kind, Value};

/// A replicated list, with indexes from zero.
#[derive(Debug)]
pub struct List<T>(Handle, PhantomData<fn() -> T>);

impl<T> Clone for List<T> {
    fn clone(&self) -> Self {
        List(self.0.clone(), PhantomData)
    }
}

impl Batteries {
    /// Returns the list with this name.
    pub fn list<T: Value>(&self, name: &str) -> List<T> {
        List(Handle::new(self, Kind::List, name), PhantomData)
    }
}

impl<T: Value> List<T> {
    /// Appends an item, and returns the new length.
    pub async fn push(&self, item: &(impl EncodesAs<T> + ?Sized)) -> Result<u64, Error> {
        self.0.write(Write::Push(encode_checked::<T>(item)?, None)).await
    }

    /// Inserts an item at `index`. Returns [`Error::OutOfRange`] if `index` is greater than the
    /// list's length.
    pub async fn insert(
        &self,
        index: u64,
        item: &(impl EncodesAs<T> + ?Sized),
    ) -> Result<(), Error> {
        self.0.write(Write::Insert(index, encode_checked::<T>(item)?)).await
    }

    /// Replaces the item at an index, or returns [`Error::OutOfRange`].
    pub async fn set(&self, index: u64, item: &(impl EncodesAs<T> + ?Sized)) -> Result<(), Error> {
        self.0.write(Write::Replace(index, encode_checked::<T>(item)?)).await
    }

    /// Removes and returns the item at an index. If the call is cancelled, the item is put back.
    pub async fn remove(&self, index: u64) -> Result<Option<T>, Error> {
        self.0.take(ItemPosition::Index(index)).await?.map(decode).transpose()
    }

    /// Removes and returns the last item. If the call is cancelled, the item is put back.
    pub async fn pop(&self) -> Result<Option<T>, Error> {
        self.0.take(ItemPosition::Last).await?.map(decode).transpose()
    }

    /// Returns the item at an index.
    pub async fn get(&self, index: u64) -> Result<Option<T>, Error> {
        self.0.item(ItemPosition::Index(index)).await?.map(decode).transpose()
    }

    /// Returns one page of items, starting at the index `from`. A page ends once it has 1,000 items
    /// or reaches 1 MiB. It is empty only at the end of the list.
    pub async fn page(&self, from: u64) -> Result<Vec<T>, Error> {
        let items: Vec<Bytes> = self.0.read(Read::ItemsFrom(from)).await?;
        items.into_iter().map(decode).collect()
    }

    /// Returns the number of items.
    pub async fn len(&self) -> Result<u64, Error> {
        self.0.read(Read::Length).await
    }

    /// Returns whether there are no items.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        self.0.is_empty().await
    }

    /// Removes all items.
    pub async fn clear(&self) -> Result<(), Error> {
        self.0.write(Write::Clear).await
    }
}
