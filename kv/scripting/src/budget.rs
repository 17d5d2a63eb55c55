//! The limits of a run. An instruction is a step; other work has prices in steps. At level 9 memory
//! has a price in steps, too. From level 10 on Lua itself counts work and memory (the package
//! `lua`). Memory counts when it is asked for, so neither garbage nor the allocator has a say.

use std::cell::Cell;

/// Maximum number of steps in one run at level 9.
pub const MAX_STEPS: u32 = 1 << 23;

/// Number of bytes that are copied or allocated for one step.
pub(crate) const BYTES_A_STEP: usize = 8;

/// The price of moving a value between Lua and Rust.
pub(crate) const VALUE: usize = 12;

/// The price of printing a number that is no integer.
pub(crate) const FRACTION: usize = 80;

/// Bytes that one of `KEYS` or `ARGV` takes besides its own: as a string, and in two lists.
const OF_ARGUMENT: usize = 96;

/// The level whose rules a run follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rules {
    #[default]
    Ninth,
    Tenth,
    Eleventh,
    Twelfth,
    Fourteenth,
}

/// What a run has left.
#[derive(Debug, Default)]
pub struct Budget {
    steps: Cell<i64>,
    /// The limit of memory in bytes; `None` at level 9.
    bytes: Cell<Option<usize>>,
    /// From level 12 on, the size of the host's reply while it is converted.
    of_reply: Cell<usize>,
    lacks_memory: Cell<bool>,
    rules: Cell<Rules>,
    meter: lua::Meter,
}

/// A run has asked for more than it had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted;

impl Budget {
    /// Creates a budget for a run by the rules of level 9.
    pub fn new(steps: u32) -> Budget {
        Budget { steps: Cell::new(steps.into()), ..Budget::default() }
    }

    /// Creates a budget for a run by the rules of level 10.
    pub fn metered(steps: u32, bytes: usize) -> Budget {
        Budget {
            bytes: Cell::new(Some(bytes)),
            rules: Cell::new(Rules::Tenth),
            ..Budget::new(steps)
        }
    }

    /// Creates a budget for a run by the rules of level 11.
    pub fn with_shortcuts(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Eleventh), ..Budget::metered(steps, bytes) }
    }

    /// Creates a budget for a run by the rules of level 12. Its arguments, and the replies of its
    /// host, count towards `bytes`.
    pub fn strict(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Twelfth), ..Budget::metered(steps, bytes) }
    }

    /// Creates a budget for a run by the rules of level 14.
    pub fn with_shortest_doubles(steps: u32, bytes: usize) -> Budget {
        Budget { rules: Cell::new(Rules::Fourteenth), ..Budget::metered(steps, bytes) }
    }

    /// Returns the memory that is left, in bytes. Only during a run.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.bytes().map_or(usize::MAX, |most| most.saturating_sub(self.used()))
    }

    #[inline]
    fn used(&self) -> usize {
        self.meter.bytes() + self.of_reply.get()
    }

    /// Number of steps that are left.
    pub fn left(&self) -> u32 {
        u32::try_from(self.steps.get()).unwrap_or(0)
    }

    /// Takes steps, and those that Lua has counted. Only during a run.
    ///
    /// # Errors
    /// If too few are left or the run has too much memory, and ever after.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        let counted = self.bytes().map_or(0, |_| self.meter.take_steps());
        self.steps
            .update(|left| left.saturating_sub_unsigned(steps.saturating_add(counted) as u64));
        self.hold(0)
    }

    /// Ends the run for a reason of the host's, and leaves the steps as they are.
    ///
    /// # Errors
    /// Always.
    pub fn end(&self) -> Result<(), Exhausted> {
        self.lacks_memory.set(true);
        Err(Exhausted)
    }

    /// Checks that there is memory for a buffer outside of Lua, and for a copy of it.
    #[inline]
    pub(crate) fn hold(&self, buffer: usize) -> Result<(), Exhausted> {
        if self.bytes().is_some_and(|most| buffer > most / 2 || self.used() + 2 * buffer > most) {
            self.lacks_memory.set(true);
        }
        if self.is_exhausted() { Err(Exhausted) } else { Ok(()) }
    }

    /// Checks that there is memory for so many more bytes, from level 12 on.
    #[inline]
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Exhausted> {
        if self.is_strict() && bytes > self.bytes_left() { self.end() } else { Ok(()) }
    }

    /// Counts a reply of the host in place of the last one, from level 12 on.
    pub(crate) fn hold_reply(&self, bytes: usize) {
        self.of_reply.set(if self.is_strict() { bytes } else { 0 });
    }

    /// Returns the memory for a run with these arguments, if they fit; `None` at level 9.
    pub(crate) fn memory_for(&self, lists: &[&[&[u8]]]) -> Result<Option<lua::Memory>, Exhausted> {
        let sizes = lists.iter().copied().flatten().map(|word| OF_ARGUMENT + word.len());
        let of_arguments = self.is_strict().then(|| sizes.sum());
        if of_arguments > self.bytes() {
            self.end()?;
        }
        let is_direct = self.is_direct();
        Ok(self.bytes().map(|most| lua::Memory { most, of_arguments, is_direct, is_kept: false }))
    }

    /// Pays for the bytes of a string that is made, copied or searched.
    ///
    /// # Errors
    /// As [`spend`](Budget::spend).
    #[inline]
    pub fn spend_bytes(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend(VALUE + bytes / BYTES_A_STEP)
    }

    /// The limit of memory in bytes; `None` at level 9.
    pub(crate) fn bytes(&self) -> Option<usize> {
        self.bytes.get()
    }

    /// Appends bytes to a buffer outside of Lua.
    #[inline]
    pub(crate) fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Exhausted> {
        self.spend_bytes(bytes.len())?;
        self.hold(out.len() + bytes.len())?;
        out.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn rules(&self) -> Rules {
        self.rules.get()
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.rules() >= Rules::Twelfth
    }

    /// Returns whether Lua calls native functions directly, as it does from level 14 on.
    pub(crate) fn is_direct(&self) -> bool {
        self.rules() >= Rules::Fourteenth
    }

    pub(crate) fn lacks_memory(&self) -> bool {
        self.lacks_memory.get()
    }

    #[inline]
    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps.get() < 0 || self.lacks_memory()
    }

    pub(crate) fn adopt(&self, other: &Budget) {
        self.steps.set(other.steps.get());
        self.bytes.set(other.bytes());
        self.of_reply.set(0);
        self.rules.set(other.rules());
        self.lacks_memory.set(other.lacks_memory());
    }
}
