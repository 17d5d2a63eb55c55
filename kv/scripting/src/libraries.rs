//! From level 14 on, the top level of a library runs once for each Lua state, not for each call.
//! `build/kept.c` in the package `lua` undoes what calls change in the values that it has made.
//!
//! Whether a node has run it already must not show. So it runs on a budget of its own, and all that
//! a call pays for it depends only on the source.

use mlua::RegistryKey;

use super::{Budget, Definitions};

/// What a top level may take and still be kept. Any other runs for each call, which pays for it.
const MAX_STEPS: u32 = 1 << 23;
const MAX_BYTES: usize = 8 << 20;

/// Each call pays for one in so many steps of the top level, since a node may have to run that
/// first, as it may have to compile the source.
const SHARE: u32 = 64;

/// What the top level of a library has left.
#[derive(Debug)]
pub struct Kept {
    /// A table of its functions by their names in lower case.
    pub functions: RegistryKey,
    pub definitions: Definitions,
    /// What each call pays, in steps.
    pub price: usize,
}

/// Returns the budget on which a top level runs in order to be kept.
pub fn budget() -> Budget {
    Budget::with_shortest_doubles(MAX_STEPS, MAX_BYTES)
}

/// Returns the price for each call, from what the top level has left of [`budget`].
pub fn price(left: &Budget) -> usize {
    ((MAX_STEPS - left.left()) / SHARE) as usize
}
