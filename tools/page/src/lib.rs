//! The live page of a cluster (`docs/page.md`). No key, value or password may ever reach it.
//!
//! In reading order:
//! - `ring`: a bounded list of items in JSON, which readers follow at their own pace;
//! - [`Recorder`]: fills one in each node;
//! - [`Collector`]: gathers those of all nodes into one, in the process that serves the page;
//! - [`serve`]: gives that to browsers that `guard` lets in, and the `document` that draws it, whose
//!   parts are in the folder `assets`.

mod collector;
mod document;
mod guard;
mod recorder;
mod ring;
mod server;

pub use collector::Collector;
pub use recorder::{Recorder, Sight};
pub use server::{Buttons, serve};
