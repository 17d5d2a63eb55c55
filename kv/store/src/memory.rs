//! The in-memory data structures. Each one can either be copied for a snapshot while it changes, or
//! is rebuilt from the others.

pub mod collection;
pub mod deadline;
pub mod element;
pub mod expiring_fields;
pub mod hasher;
pub mod short_string;
pub mod sorted_map;
pub mod stream;
pub mod table;
pub mod thin_bytes;
