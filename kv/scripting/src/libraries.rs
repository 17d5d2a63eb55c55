//! Caching of function libraries. From level 14 on, a library's top level runs once per Lua state
//! instead of once per call. `build/kept.c` in the `lua` package rolls back any changes that calls
//! make to the values it created.
//!
//! A call must behave the same whether or not the node has already run the top level. The top level
//! therefore runs on its own budget, and the price that a call pays for it depends only on the
//! source.

use mlua::RegistryKey;

use super::{Budget, Definitions};

/// The limits for caching a top level. One that exceeds them runs on every call, at that call's
/// expense.
const MAX_STEPS: u32 = 1 << 23;
const MAX_BYTES: usize = 8 << 20;

/// Each call is charged the top level's steps divided by this number, because a node may have to
/// run the top level first, just as it may have to compile the source.
const PRICE_DIVISOR: u32 = 64;

/// The cached result of running a library's top level.
#[derive(Debug)]
pub struct LoadedLibrary {
    /// A Lua table of the library's functions, keyed by lower-case name.
    pub functions: RegistryKey,
    pub definitions: Definitions,
    /// What each call pays, in steps.
    pub price: usize,
    /// What the top level has taken.
    pub cost: LoadCost,
}

/// What it takes to make a library ready for calls, and to keep it so. It depends only on the
/// source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadCost {
    /// The steps of compiling the source, and of running its top level.
    pub steps: usize,
    /// The memory of the code, and of what the top level creates, garbage included.
    pub bytes: usize,
}

impl LoadCost {
    /// The cost of finding out that a top level is too large to be cached.
    pub(crate) const OF_ATTEMPT: LoadCost = LoadCost { steps: MAX_STEPS as usize, bytes: 0 };

    /// Returns both costs together.
    #[must_use]
    pub fn plus(self, other: LoadCost) -> LoadCost {
        LoadCost { steps: self.steps + other.steps, bytes: self.bytes + other.bytes }
    }
}

/// Returns the budget for running a top level that is to be cached.
pub fn budget() -> Budget {
    Budget::for_level_14(MAX_STEPS, MAX_BYTES)
}

impl LoadedLibrary {
    /// `steps_left` and `bytes_left` are what the top level has left of [`budget`].
    pub fn new(
        functions: RegistryKey,
        definitions: Definitions,
        (steps_left, bytes_left): (u32, usize),
    ) -> LoadedLibrary {
        let steps = MAX_STEPS - steps_left;
        let cost = LoadCost { steps: steps as usize, bytes: MAX_BYTES - bytes_left };
        LoadedLibrary { functions, definitions, price: (steps / PRICE_DIVISOR) as usize, cost }
    }
}
