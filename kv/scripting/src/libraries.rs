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
}

/// Returns the budget for running a top level that is to be cached.
pub fn budget() -> Budget {
    Budget::for_level_14(MAX_STEPS, MAX_BYTES)
}

/// Returns the price per call, given what remains of [`budget`] after the top level has run.
pub fn price(left: &Budget) -> usize {
    ((MAX_STEPS - left.steps_left()) / PRICE_DIVISOR) as usize
}
