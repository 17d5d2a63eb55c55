//! One process: threads, timers and the queue for requests around a group's server.
//!
//! In reading order:
//! - [`checks`]: which settings a node accepts;
//! - [`creation`]: creates a cluster's data folders; `founding`: lets empty nodes agree on that;
//!   [`start`]: opens a folder and starts the threads;
//! - [`mailbox`]: takes clients' requests, and those of `admin`; [`held`]: snapshots that they
//!   read; [`committed`]: entries for archives; [`feed`]: applied commands for subscribers;
//! - [`directory`]: the other nodes; [`gate`]: checks their frames; [`presence`]: which are down;
//! - [`turn`]: the order in which every driver runs a server; [`driver`]: the driver of real nodes,
//!   `edges`: its sockets and disk, [`clock`]: its clocks, `alarm`: its timer, `polling`: when it
//!   does not sleep, `ending`: its end;
//!   [`snapshot_thread`]: reads and writes snapshots beside it, at a [`pace`] that `throttle` sets;
//! - `notices` and [`troubles`]: log lines for people; [`history`]: what the node remembers of
//!   elections; [`observer`]: what it shows to those who watch.

pub mod addresses;
mod admin;
mod alarm;
pub mod checks;
pub mod clock;
pub mod committed;
pub mod creation;
pub mod directory;
mod diskless;
pub mod driver;
mod edges;
mod ending;
pub mod feed;
#[doc(hidden)]
pub mod founding;
pub mod gate;
pub mod held;
pub mod history;
pub mod mailbox;
mod notices;
pub mod observer;
pub mod pace;
mod polling;
pub mod presence;
mod serving;
mod sharing;
pub mod snapshot_thread;
pub mod stand_in;
pub mod start;
pub mod survivor;
mod throttle;
pub mod troubles;
pub mod turn;
