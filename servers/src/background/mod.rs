//! Work that takes too long for the node's thread: snapshots, reading the log, and checks of the data.
//!
//! The [`worker`] performs the server's tasks on a thread of its own. [`pace`] decides how much it
//! rests, and `throttle` balances it against the clients. For backups, [`held`] keeps a snapshot in
//! place, and `diskless` makes one from memory.

pub(crate) mod diskless;
pub mod held;
pub mod pace;
pub(crate) mod throttle;
pub mod worker;
