//! All commands of the store, and the lookup by name.
// Most modules define a `COMMANDS` table and its handlers. The `table` module combines these
// tables.

mod bitfield;
mod bits;
pub(crate) mod blocking;
pub(crate) mod bounded_counters;
pub(crate) mod change_feed;
mod channels;
mod collection_helpers;
mod conditional;
pub(crate) mod databases;
mod dump_restore;
mod expiry;
mod field_expiry;
pub mod floats;
mod geo;
mod hashes;
pub mod hyperloglog;
mod keys;
mod lcs;
pub(crate) mod link;
mod lists;
pub(crate) mod prefetch;
mod random_elements;
pub(crate) mod row;
mod scan;
pub(crate) mod scripts;
mod set_operations;
mod sets;
mod sort;
mod sorted_sets;
pub(crate) mod streams;
mod string_ranges;
mod strings;
pub(crate) mod table;
mod users;
mod verbatim_replication;

pub use hyperloglog::registers_of as hyperloglog_registers;
pub use row::arity_allows;
pub use table::keys_of;

pub use crate::protocol::keys::Keys;
