//! The client API of a replicated counter.

use super::handle::Handle;
use super::wire::{Read, Write};
use super::{Batteries, Error, Kind};

/// A replicated `i64` that begins at zero.
#[derive(Clone, Debug)]
pub struct Counter(Handle);

impl Batteries {
    /// Returns the counter with this name.
    pub fn counter(&self, name: &str) -> Counter {
        Counter(Handle::new(self, Kind::Counter, name))
    }
}

impl Counter {
    /// Adds an amount, which may be negative. Returns the new value, or [`Error::Overflow`].
    pub async fn add(&self, amount: i64) -> Result<i64, Error> {
        self.0.write(Write::Add(amount)).await
    }

    /// Sets the counter to `value`, and returns the previous value.
    pub async fn set(&self, value: i64) -> Result<i64, Error> {
        self.0.write(Write::Set(value)).await
    }

    /// Returns the value.
    pub async fn get(&self) -> Result<i64, Error> {
        self.0.read(Read::Number).await
    }
}
