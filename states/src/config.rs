//! Settings of the Raft rules. Safety depends on none of them.

use messages::Level;

use crate::Micros;

/// Settings of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Time between two heartbeats of a leader.
    pub heartbeat: Micros,
    /// Minimum election timeout. Each timeout is drawn from `[election, 1.5 × election)`.
    pub election: Micros,
    /// Maximum size of the entries in one AppendEntries, in bytes. A single larger entry is sent
    /// alone.
    pub append_bytes: usize,
    /// Maximum number of AppendEntries in flight to one follower.
    pub window_messages: usize,
    /// Size of the entries in flight to one follower, in bytes, from which on no more are sent to
    /// it.
    pub window_bytes: usize,
    /// Maximum size of the entries that are uncommitted or not yet durable on the leader, in bytes.
    /// Proposals beyond it are answered with `Busy`. Members, roles and fences are exempt.
    pub uncommitted_bytes: usize,
    /// Size of the entries that stay in memory although a snapshot covers them, in bytes. They
    /// spare followers that are a little behind a snapshot.
    pub kept_bytes: usize,
    /// Size of the log, in bytes, above which it keeps no entries for a slow follower.
    /// The follower gets a snapshot instead.
    pub pinned_bytes: usize,
    /// Level at which the cluster's first leader begins the log.
    pub first_level: Level,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            heartbeat: Micros(50_000),
            election: Micros(300_000),
            append_bytes: 1 << 20,
            window_messages: 16,
            window_bytes: 4 << 20,
            uncommitted_bytes: 64 << 20,
            kept_bytes: 4 << 20,
            pinned_bytes: 64 << 20,
            first_level: Level::FIRST,
        }
    }
}
