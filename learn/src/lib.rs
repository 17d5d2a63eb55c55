//! The engine of the page that teaches Raft. It drives `states` with the cluster and the script
//! language of the rules' tests, and runs natively and as WebAssembly.
//!
//! A *schedule* is the first blocks of a script, followed by the learner's moves. Each block and
//! each move is a *step*. The same schedule always gives the same [`View`].
//!
//! - [`player`]: plays schedules;
//! - [`moves`]: what the learner may do;
//! - [`explain`]: what happened, in sentences, and by which rule;
//! - `safety`: the properties of the paper's Figure 3;
//! - [`clients`]: writes and reads, and what became of them;
//! - [`view`]: what the page draws.

pub mod clients;
pub mod explain;
pub mod moves;
pub mod player;
mod safety;
pub mod view;
#[cfg(target_family = "wasm")]
mod web;

pub use player::Player;
pub use view::View;
