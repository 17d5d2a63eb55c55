//! The handle of a lock.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::handle::{Handle, micros};
use super::wire::{Read, Write};
use super::{Batteries, Error, Kind};

/// A replicated lock, held until it is released or its lease ends by log time. A holder that is
/// paused can lose it without noticing, so let what the lock protects check the [`Token`].
#[derive(Clone, Debug)]
pub struct Lock(Handle);

/// A fencing token: greater than every one that the cluster gave out before. What the lock protects
/// should refuse a token that is less than one it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Token(pub u64);

impl Batteries {
    /// Returns the lock with this name, without acquiring it.
    pub fn lock(&self, name: &str) -> Lock {
        Lock(Handle::new(self, Kind::Lock, name))
    }
}

impl Lock {
    /// Acquires the lock, or returns `None` if anybody holds it, the caller included. The lease
    /// begins during this call, so count it from before the call.
    pub async fn try_acquire(&self, lease: Duration) -> Result<Option<Token>, Error> {
        self.0.write(Write::Acquire(micros(lease))).await
    }

    /// Waits until the lock is free, and acquires it. The calls of one [`Batteries`] and its clones
    /// are served in their order. If this is cancelled, the lock may stay held for the lease.
    pub async fn acquire(&self, lease: Duration) -> Result<Token, Error> {
        let attempt = || async {
            if self.holder().await?.is_some() { Ok(None) } else { self.try_acquire(lease).await }
        };
        loop {
            if let Some(token) = self.0.wait_for(Duration::MAX, attempt).await? {
                return Ok(token);
            }
        }
    }

    /// Lets the lease end `lease` from now. Returns `false` if the token no longer holds the lock.
    pub async fn renew(&self, token: Token, lease: Duration) -> Result<bool, Error> {
        self.0.write(Write::Renew(token.0, micros(lease))).await
    }

    /// Releases the lock. Returns `false` if the token no longer holds it.
    pub async fn release(&self, token: Token) -> Result<bool, Error> {
        self.0.write(Write::Release(token.0)).await
    }

    /// Returns the token that holds the lock.
    pub async fn holder(&self) -> Result<Option<Token>, Error> {
        self.0.read(Read::Holder).await
    }
}
