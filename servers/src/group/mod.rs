//! One Raft group on one node. Synchronous: no threads, sockets, clocks or files. A driver passes
//! in events and the time, and does what the outbox says.
//!
//! In reading order:
//! - [`api`]: batches of requests and their outcomes;
//! - [`server`]: holds the state object and the tables below, and does what they return. No table
//!   knows the server;
//! - [`requests`]: requests that wait; `proposals`: passing them to the rules; `forward`:
//!   forwarding them to the leader; `read_index`: reads that run here although another node leads;
//!   `answers`: long replies to forwarded requests;
//! - [`applier`]: applies committed entries to the state machine and returns outcomes to their
//!   requests; [`sessions`]: commands that take effect exactly once;
//! - `due`: no-op entries when only time passes; [`orders`]: handing the leadership over, changing
//!   the members and raising the level; [`levels`]: why the level was not raised; `slow_disk`: when
//!   another node is to lead;
//! - [`snapshots`]: when to take one, receiving and sending;
//! - [`health`]: whether this node holds the same data as the others; `rereading`: when its files
//!   are read again; `holders`: how many nodes have an entry; [`report`]: what the lifecycle is told;
//! - [`outbox`]: the work that a turn leaves to the driver; `peers`: what frames told about the
//!   other nodes; `introductions`: nodes remember each other's starts; [`status`]: the server's
//!   view of itself and its peers; [`trace`]: a log line for each input and message.

mod answers;
pub mod api;
pub mod applier;
mod due;
mod forward;
pub mod health;
mod holders;
mod introductions;
pub mod levels;
pub mod orders;
pub mod outbox;
pub mod overtime;
mod peers;
mod preference;
mod proposals;
mod read_index;
mod replay;
pub mod report;
pub mod requests;
mod rereading;
pub mod server;
pub mod sessions;
mod settings;
mod slow_disk;
pub mod snapshots;
pub mod trace;

pub use server::status;
