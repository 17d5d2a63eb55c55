//! Moving in from Redis or Valkey, and out again.

mod compare;
mod dangers;
pub mod follow;
mod follow_faults;
mod follow_refusals;
mod link;
mod link_import;
mod out;
mod plan;
mod reader;
pub mod redis;
mod switch;
mod versions;
