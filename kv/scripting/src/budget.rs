//! The limit of a run, in steps. An instruction is a step; other work and memory have prices in
//! steps. Memory is paid for when it is asked for, so neither garbage nor the allocator has a say.

use std::cell::Cell;

/// Maximum number of steps in one run.
pub const MAX_STEPS: u32 = 1 << 23;

/// Number of bytes that are copied or allocated for one step.
pub(crate) const BYTES_A_STEP: usize = 8;

/// The price of moving a value between Lua and Rust.
pub(crate) const VALUE: usize = 12;

/// The price of printing a number that is no integer.
pub(crate) const FRACTION: usize = 80;

/// The steps that a run has left.
#[derive(Debug, Default)]
pub struct Budget(Cell<i64>);

/// A run has asked for more steps than it had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

impl Budget {
    /// Creates a budget of `steps` steps.
    pub fn new(steps: u32) -> Budget {
        Budget(Cell::new(steps.into()))
    }

    /// Number of steps that are left.
    pub fn left(&self) -> u32 {
        u32::try_from(self.0.get()).unwrap_or(0)
    }

    /// Takes steps.
    ///
    /// # Errors
    /// If too few are left, and ever after.
    pub fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        let left = self.0.get().saturating_sub_unsigned(steps as u64);
        self.0.set(left);
        if left < 0 { Err(Exhausted) } else { Ok(()) }
    }

    /// Pays for the bytes of a string that is made, copied or searched.
    ///
    /// # Errors
    /// As [`spend`](Budget::spend).
    pub fn spend_bytes(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend(VALUE + bytes / BYTES_A_STEP)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.0.get() < 0
    }

    pub(crate) fn adopt(&self, other: &Budget) {
        self.0.set(other.0.get());
    }
}
