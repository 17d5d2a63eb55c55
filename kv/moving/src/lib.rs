//! Moves data in from Redis or Valkey, and out again. All of it runs outside the state machine, so
//! a new version of their formats needs no level.

mod access;
mod accounts;
pub mod compare;
mod exceptions;
pub mod files;
pub mod follow;
pub mod link;
pub mod plan;
mod quoting;
pub mod rehearsal;
mod renamed;
pub mod server;
mod survey;
pub mod switch;
mod talk;
