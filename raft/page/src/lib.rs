//! The live page of a cluster (`docs/page.md`). No key, value or password may ever reach it.
//!
//! In reading order:
//! - [`Collector`]: gathers the [records](admin::server::record) of all nodes, in the process that serves
//!   the page;
//! - [`serve`]: gives that to browsers that `origin_check` lets in, and the `document` that draws it, whose
//!   parts are in the directory `assets`.

mod collector;
mod document;
mod origin_check;
mod server;

pub use collector::{Collector, RecordJudge};
pub use server::{ButtonHandler, serve};
