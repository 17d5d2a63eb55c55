//! One process: threads, timers and the queue for requests around a group's server.
//!
//! In reading order:
//! - [`start`]: opens the data directory and starts the threads; [`server_setup`] makes the server;
//! - [`mailbox`]: the queue for clients' batches. `request_batching` lets small ones share a batch,
//!   and `request_gate` refuses them while the node may not serve;
//! - [`driver`]: the event loop. [`turn`] is the part that the simulator shares, and `driver_io`
//!   the part with real sockets and disks. `alarm` is its timer, `busy_polling` says when it does
//!   not sleep, and `shutdown` how it stops;
//! - [`keep_alive`]: the thread that sends keep-alive messages while the event loop is busy;
//! - `admin`: requests other than batches; [`committed`]: entries for archives; [`applied_feed`]:
//!   applied commands for subscribers.

mod admin;
pub mod alarm;
pub mod applied_feed;
pub mod busy_polling;
pub mod committed;
pub mod driver;
mod driver_io;
pub mod joint_commands;
pub mod keep_alive;
pub mod mailbox;
pub mod request_batching;
mod request_gate;
pub mod server_setup;
mod shutdown;
pub mod start;
pub mod turn;
