//! Requests between their arrival and their reply.
//!
//! In reading order:
//! - [`pending`]: the requests that wait, and the stage of each;
//! - `proposals`: passing a request to the rules;
//! - `forward`: forwarding a request to the leader; `long_replies`: its reply, if that needs parts;
//! - `read_index`: reads that run here although another node leads;
//! - `no_ops`: entries that only advance the log time;
//! - `holders`: how many nodes have an entry.

pub(super) mod forward;
pub(super) mod holders;
pub(super) mod long_replies;
pub(super) mod no_ops;
pub mod pending;
pub(super) mod proposals;
pub(super) mod read_index;
