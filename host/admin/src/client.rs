//! The client side of the `RAFT.*` commands: connecting to a node, finding the leader, changing the
//! members, and swapping the sites.

pub mod dialer;
pub mod leader;
pub mod members;
mod takeover;
