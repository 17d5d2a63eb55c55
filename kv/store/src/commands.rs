//! All commands of the store, and the lookup by name.
// A file below has a table `ROWS` and its handlers; `table` lists these tables. What is public here
// comes from `released`.

mod algebra;
mod bitfield;
mod bits;
pub(crate) mod blocking;
pub(crate) mod bounded_counters;
pub(crate) mod changes;
mod channels;
mod comparisons;
pub(crate) mod databases;
mod draws;
mod effects;
mod elements;
mod expiry;
mod fields;
#[doc(hidden)]
pub mod floats;
mod geo;
mod hashes;
#[doc(hidden)]
pub mod hyperloglog;
mod keys;
mod lcs;
pub(crate) mod link;
mod lists;
mod ranges;
mod released;
pub(crate) mod row;
mod scan;
pub(crate) mod scripts;
mod serialized;
mod sets;
mod sort;
mod sorted_sets;
pub(crate) mod streams;
mod strings;
pub(crate) mod table;
mod users;

#[doc(hidden)]
pub use hyperloglog::registers_of as hyperloglog_registers;
pub use released::{Action, Command, Invalid, all, categories, find, may_share_keys, resolve};
pub use row::takes;
pub use table::keys_of;

pub use crate::protocol::keys::Keys;
