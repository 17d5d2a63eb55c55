//! The work and memory limits of a script run. Each Lua instruction costs one step, and other work
//! has a price in steps. At level 9, memory is also charged in steps. From level 10 on, the patched
//! Lua (the `lua` package) counts work and memory itself. Memory is counted when it is requested,
//! so the count depends on neither garbage collection nor the allocator.

use std::cell::Cell;

/// Maximum number of steps in one run at level 9.
pub const MAX_STEPS: u32 = 1 << 23;

/// The number of bytes that can be copied or allocated for one step.
pub(crate) const BYTES_PER_STEP: usize = 8;

/// The price of moving a value between Lua and Rust.
pub(crate) const VALUE_PRICE: usize = 12;

/// The price of formatting a number that is not an integer.
pub(crate) const FLOAT_PRINT_PRICE: usize = 80;

/// The memory overhead of each element of `KEYS` or `ARGV`: its string header, and its slots in two
/// lists.
const ARGUMENT_OVERHEAD_BYTES: usize = 96;

/// The feature level whose metering rules a run follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rules {
    #[default]
    Level9,
    Level10,
    Level11,
    Level12,
    Level14,
}

/// The steps and memory that a script run may still use.
#[derive(Debug, Default)]
pub struct Budget {
    steps: Cell<i64>,
    /// The limit of memory in bytes; `None` at level 9.
    bytes: Cell<Option<usize>>,
    /// From level 12 on, the size of the host's reply while it is converted.
    reply_bytes: Cell<usize>,
    is_out_of_memory: Cell<bool>,
    rules: Cell<Rules>,
    meter: lua::Meter,
}

/// The error for a run that has exceeded its budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

impl Budget {
    /// Creates a budget for a run by the rules of level 9.
    pub fn new(steps: u32) -> Budget {
        Budget { steps: Cell::new(steps.into()), ..Budget::default() }
    }

    /// Creates a budget for a run by the rules of level 10.
    pub fn for_level_10(steps: u32, bytes: usize) -> Budget {
        Budget {
            bytes: Cell::new(Some(bytes)),
            rules: Cell::new(Rules::Level10),
            ..Budget::new(steps)
        }
    }

    /// Creates a budget for a run by the rules of level 11.
    pub fn for_level_11(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Level11), ..Budget::for_level_10(steps, bytes) }
    }

    /// Creates a budget for a run by the rules of level 12. Its arguments, and the replies of its
    /// host, count towards `bytes`.
    pub fn for_level_12(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Level12), ..Budget::for_level_10(steps, bytes) }
    }

    /// Creates a budget for a run by the rules of level 14.
    pub fn for_level_14(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Level14), ..Budget::for_level_10(steps, bytes) }
    }

    /// Returns the remaining memory in bytes. Only valid during a run.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.bytes().map_or(usize::MAX, |max_bytes| max_bytes.saturating_sub(self.bytes_used()))
    }

    #[inline]
    fn bytes_used(&self) -> usize {
        self.meter.bytes() + self.reply_bytes.get()
    }

    /// Returns the number of remaining steps.
    pub fn steps_left(&self) -> u32 {
        u32::try_from(self.steps.get()).unwrap_or(0)
    }

    /// Deducts `steps`, plus the steps that Lua has counted since the last call. Only valid during
    /// a run.
    ///
    /// # Errors
    /// Fails if the run has exceeded its step or memory limit. All later calls then fail too.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        let counted = self.bytes().map_or(0, |_| self.meter.take_steps());
        self.steps
            .update(|left| left.saturating_sub_unsigned(steps.saturating_add(counted) as u64));
        self.check_buffer(0)
    }

    /// Aborts the run on behalf of the host, without changing the remaining steps.
    ///
    /// # Errors
    /// Always.
    pub fn abort(&self) -> Result<(), Exhausted> {
        self.is_out_of_memory.set(true);
        Err(Exhausted)
    }

    /// Checks that a Rust buffer of this size, and one copy of it, fit in the memory limit.
    #[inline]
    pub(crate) fn check_buffer(&self, buffer: usize) -> Result<(), Exhausted> {
        if self.bytes().is_some_and(|max_bytes| {
            buffer > max_bytes / 2 || self.bytes_used() + 2 * buffer > max_bytes
        }) {
            self.is_out_of_memory.set(true);
        }
        if self.is_exhausted() { Err(Exhausted) } else { Ok(()) }
    }

    /// Checks that `bytes` more bytes fit in the memory limit. Does nothing below level 12.
    #[inline]
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Exhausted> {
        if self.is_strict() && bytes > self.bytes_left() { self.abort() } else { Ok(()) }
    }

    /// Records the size of the host's current reply, which counts as used memory from level 12 on.
    pub(crate) fn set_reply_bytes(&self, bytes: usize) {
        self.reply_bytes.set(if self.is_strict() { bytes } else { 0 });
    }

    /// Returns the meter's configuration for a run with these arguments, or `None` at level 9.
    /// Fails if the arguments alone exceed the memory limit.
    pub(crate) fn run_config(
        &self,
        lists: &[&[&[u8]]],
    ) -> Result<Option<lua::RunConfig>, Exhausted> {
        let sizes =
            lists.iter().copied().flatten().map(|word| ARGUMENT_OVERHEAD_BYTES + word.len());
        let argument_bytes = self.is_strict().then(|| sizes.sum());
        if argument_bytes > self.bytes() {
            self.abort()?;
        }
        let is_direct = self.is_direct();
        Ok(self.bytes().map(|max_bytes| lua::RunConfig {
            max_bytes,
            argument_bytes,
            is_direct,
            is_kept: false,
        }))
    }

    /// Charges for creating, copying or searching a string of this size.
    ///
    /// # Errors
    /// As [`spend`](Budget::spend).
    #[inline]
    pub fn spend_bytes(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend(VALUE_PRICE + bytes / BYTES_PER_STEP)
    }

    /// The limit of memory in bytes; `None` at level 9.
    pub(crate) fn bytes(&self) -> Option<usize> {
        self.bytes.get()
    }

    /// Appends bytes to a Rust buffer, and charges for the work and the memory.
    #[inline]
    pub(crate) fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Exhausted> {
        self.spend_bytes(bytes.len())?;
        self.check_buffer(out.len() + bytes.len())?;
        out.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn rules(&self) -> Rules {
        self.rules.get()
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.rules() >= Rules::Level12
    }

    /// Returns whether Lua calls native functions directly, as it does from level 14 on.
    pub(crate) fn is_direct(&self) -> bool {
        self.rules() >= Rules::Level14
    }

    pub(crate) fn is_out_of_memory(&self) -> bool {
        self.is_out_of_memory.get()
    }

    /// Returns whether the run has exceeded a limit, or was aborted.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        self.steps.get() < 0 || self.is_out_of_memory()
    }

    pub(crate) fn copy_from(&self, other: &Budget) {
        self.steps.set(other.steps.get());
        self.bytes.set(other.bytes());
        self.reply_bytes.set(0);
        self.rules.set(other.rules());
        self.is_out_of_memory.set(other.is_out_of_memory());
    }
}
