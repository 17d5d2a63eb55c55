//! Leadership transfers, membership changes and upgrades.
//!
//! [`requests`] passes these to the rules, and waits for their results. Most come from an operator.
//! A server also asks by itself: [`levels`] raises the level of a new cluster, and `preference` and
//! `slow_disk` let a better node lead.

pub mod levels;
pub(super) mod preference;
pub mod requests;
pub(super) mod slow_disk;
