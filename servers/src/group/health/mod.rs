//! Whether this node's data can be trusted.
//!
//! Three checks look for faults:
//! - [`digests`]: does the node hold the same data as the others?
//! - `scrub`: are its files still intact?
//! - `handshake`: is its data directory an older copy?
//!
//! `own` keeps the node's verdict on itself, [`vitals`] defines a healthy member, and [`report`] is
//! what the lifecycle is told.

pub mod digests;
pub(super) mod handshake;
pub(super) mod own;
pub mod report;
pub(super) mod scrub;
pub mod vitals;
