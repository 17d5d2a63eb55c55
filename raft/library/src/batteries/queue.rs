//! The client API of a replicated queue.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;

use super::handle::{Handle, micros};
use super::value::{decode, encode_checked};
use super::wire::{ItemPosition, Read, Receipt, Write};
use super::{Batteries, EncodesAs, Error, Kind, Value};

/// A replicated queue: first in, first out. Each item goes to one caller of [`pop`](Queue::pop).
#[derive(Debug)]
pub struct Queue<T>(pub(super) Handle, PhantomData<fn() -> T>);

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Queue(self.0.clone(), PhantomData)
    }
}

/// Gives a leased item back if it is dropped while it has the receipt.
struct GiveBackGuard<'a, T>(&'a Queue<T>, Option<Receipt>);

impl<T> Drop for GiveBackGuard<'_, T> {
    fn drop(&mut self) {
        self.1.into_iter().for_each(|receipt| self.0.give_back(receipt));
    }
}

impl<T> Queue<T> {
    /// Undoes a [`take`](Queue::take) whose item nobody has seen, so that it does not count as an
    /// attempt. This happens in the background, like [`put_back`](Queue::put_back).
    pub fn give_back(&self, receipt: Receipt) {
        self.0.in_background(|it| async move { it.give_back(receipt).await });
    }
}

impl Batteries {
    /// Returns the queue with this name.
    pub fn queue<T: Value>(&self, name: &str) -> Queue<T> {
        Queue(Handle::new(self, Kind::Queue, name), PhantomData)
    }
}

impl<T: Value> Queue<T> {
    /// Appends an item, and returns the new length.
    pub async fn push(&self, item: &(impl EncodesAs<T> + ?Sized)) -> Result<u64, Error> {
        self.0.write(Write::Push(encode_checked::<T>(item)?, None)).await
    }

    /// Appends an item if the queue has fewer than `capacity` items. Returns whether it was
    /// appended.
    pub async fn try_push(
        &self,
        item: &(impl EncodesAs<T> + ?Sized),
        capacity: u64,
    ) -> Result<bool, Error> {
        let length: Option<u64> =
            self.0.write(Write::Push(encode_checked::<T>(item)?, Some(capacity))).await?;
        Ok(length.is_some())
    }

    /// Removes and returns the oldest item, or returns `None` without waiting if the queue is
    /// empty.
    ///
    /// If the future is dropped or returns [`Error::Unresolved`], an item that it has removed is
    /// [put back](Queue::put_back).
    pub async fn pop(&self) -> Result<Option<T>, Error> {
        self.0.take(ItemPosition::Index(0)).await?.map(decode).transpose()
    }

    /// Like [`pop`](Queue::pop), but waits up to `timeout` for an item if the queue is empty.
    pub async fn pop_within(&self, timeout: Duration) -> Result<Option<T>, Error> {
        let attempt = || async { if self.is_empty().await? { Ok(None) } else { self.pop().await } };
        self.0.wait_for(timeout, attempt).await
    }

    /// Returns an item that was popped to the front of the queue. This happens in the background, so
    /// it can be called from a destructor. Later calls of this node that take an item wait for it,
    /// as does [`shutdown`](crate::Handle::shutdown).
    pub fn put_back(&self, item: &(impl EncodesAs<T> + ?Sized)) -> Result<(), Error> {
        let item = encode_checked::<T>(item)?;
        self.0.in_background(|it| async move { it.put_back(ItemPosition::Index(0), item).await });
        Ok(())
    }

    /// Leases the oldest item for the duration `lease`, waiting up to `timeout` if the queue is
    /// empty. Unless the item is [acknowledged](Queue::acknowledge) with the returned receipt
    /// before the lease expires, it returns to the front of the queue, so it is not lost if the
    /// consumer crashes. If this call is cancelled, the item returns at once.
    pub async fn take(
        &self,
        lease: Duration,
        timeout: Duration,
    ) -> Result<Option<(T, Receipt)>, Error> {
        let attempt = || async {
            if self.is_empty().await? {
                return Ok(None);
            }
            let lent: Option<(Receipt, Option<Bytes>)> =
                self.0.write_or_undo(Write::Lend(micros(lease))).await?;
            let Some((receipt, mut item)) = lent else { return Ok(None) };
            if item.is_none() {
                let mut guard = GiveBackGuard(self, Some(receipt));
                item = self.0.read(Read::Lent(receipt)).await?; // too large for a session to cache
                guard.1 = None;
            }
            Ok(item.zip(Some(receipt)))
        };
        let taken = self.0.wait_for(timeout, attempt).await?;
        taken.map(|(item, receipt)| Ok((decode(item)?, receipt))).transpose()
    }

    /// Permanently removes an item that was leased with [`take`](Queue::take). Returns `false` if
    /// the lease has already ended.
    pub async fn acknowledge(&self, receipt: Receipt) -> Result<bool, Error> {
        self.0.write(Write::Acknowledge(receipt)).await
    }

    /// Makes the lease on an item end `lease` from now. The receipt stays valid. Returns `false` if
    /// the lease has already ended.
    pub async fn extend(&self, receipt: Receipt, lease: Duration) -> Result<bool, Error> {
        self.0.write(Write::Extend(receipt, micros(lease))).await
    }

    /// Returns a leased item to the front of the queue now. Returns `false` if the lease has already
    /// ended.
    pub async fn release(&self, receipt: Receipt) -> Result<bool, Error> {
        self.0.write(Write::Requeue(receipt)).await
    }

    /// Returns the oldest item without removing it, or `None` if the queue is empty.
    pub async fn peek(&self) -> Result<Option<T>, Error> {
        self.0.item(ItemPosition::Index(0)).await?.map(decode).transpose()
    }

    /// Returns the number of items, excluding those currently leased with [`take`](Queue::take).
    pub async fn len(&self) -> Result<u64, Error> {
        self.0.read(Read::Length).await
    }

    /// Returns whether there are no items.
    pub async fn is_empty(&self) -> Result<bool, Error> {
        self.0.is_empty().await
    }

    /// Removes all items, including those currently leased with [`take`](Queue::take).
    pub async fn clear(&self) -> Result<(), Error> {
        self.0.write(Write::Clear).await
    }
}
