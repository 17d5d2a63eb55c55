//! Selects the part of the data that an operation covers: keys by pattern, and a point in time.

pub mod keys;
pub mod until;
