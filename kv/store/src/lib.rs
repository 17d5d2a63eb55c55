//! The key-value store: the state machine that the program `raft` replicates. Commands and queries
//! are lists of arguments ([`arguments`]), replies are RESP ([`reply`]). Nothing may depend on a
//! clock, on random numbers or on the size of a hash table, or the replicas would diverge.
//!
//! The store has layers, and each uses only those before it:
//!
//! 1. `protocol`: requests, replies and errors as bytes;
//! 2. `memory`: the hash table, the tree and the other structures that hold data;
//! 3. `types`: what a key can hold, and the forms of each type in snapshots and in `DUMP`;
//! 4. [`users`], `scripts`, `capacity`, `parameters`, `subscriptions`, `feed`, `link`,
//!    `staged_requests`, `backlog` and `lanes`: the replicated state besides the keys; `events`: what
//!    the store tells its node;
//! 5. `keyspace`: the [`Store`], and the ways to read and change its keys;
//! 6. [`commands`]: a row and a handler for each command;
//! 7. `state_machine`: entries, queries and snapshots;
//! 8. `internals`: access for tests.

mod backlog;
pub mod capacity;
pub mod commands;
pub mod events;
mod feed;
pub mod internals;
mod keyspace;
mod lanes;
pub mod link;
mod memory;
pub mod parameters;
mod protocol;
mod scripts;
mod staged_requests;
mod state_machine;
pub mod subscriptions;
mod types;
pub mod users;

pub use keyspace::meter::OUT_OF_MEMORY;
pub use keyspace::store::{MAX_EXPIRED_PER_ENTRY, Store};
pub use memory::table;
pub use protocol::deferral::Deferral;
pub use protocol::limits::{MAX_REPLY, MAX_VALUE};
pub use protocol::limits::{MAX_REQUEST, MAX_UNSTAGED};
pub use protocol::{arguments, categories, glob, reply, scope};
pub use state_machine::{REVISION, dump, transactions};
pub use state_machine::{
    access_commands, blocking_queries, event_commands, export, lane_commands, memory_commands,
    parameter_commands, rdb_loading, snapshot_scan, staging, subscriber_counts,
};

/// The numbered databases.
pub mod databases {
    pub use crate::commands::databases::{KEYSPACE_QUERY, parse_database_number};
}

/// The rows of the commands, for the server and the tests.
pub mod rows {
    pub use crate::commands::row::{ResolveError, Row};
    pub use crate::commands::scripts::host::EMULATED_COMMANDS;
    pub use crate::commands::table::{all, find, resolve, runnable};
    pub use crate::protocol::key_uses::{KeyFlags, KeyUses, NO_KEY, NO_KEYS, READS, WATCHED, keys};
}
