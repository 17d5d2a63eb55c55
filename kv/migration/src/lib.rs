//! Migrates data from Redis or Valkey into a cluster, and back. All of it runs outside the state
//! machine, so supporting a new version of their formats needs no new level.

mod access_comparison;
mod acl_translation;
pub mod compare;
pub mod dry_run_store;
pub mod files;
pub mod follow;
mod incompatibilities;
mod inventory;
pub mod link;
pub mod plan;
mod quoting;
mod renamed_commands;
mod requests;
pub mod source_server;
pub mod switch;

pub use self::inventory::may_ask_password;
