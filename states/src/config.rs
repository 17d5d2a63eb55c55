//! Timeouts and size limits of the Raft core. They affect availability and performance, but never
//! safety.

use messages::Level;

use crate::Micros;

/// The timeouts and size limits of one Raft node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Interval between a leader's heartbeats.
    pub heartbeat: Micros,
    /// Minimum election timeout. Each actual timeout is chosen at random from
    /// `[election, 1.5 × election)`.
    pub election: Micros,
    /// Maximum size of the entries in one AppendEntries, in bytes. A single larger entry is sent
    /// alone.
    pub append_bytes: usize,
    /// Maximum number of AppendEntries in flight to one follower.
    pub window_messages: usize,
    /// Limit on the unacknowledged entries in flight to one follower, in bytes. Once it is reached,
    /// the leader sends that follower no more entries until some are acknowledged.
    pub window_bytes: usize,
    /// Maximum size of the entries that are uncommitted or not yet durable on the leader, in bytes.
    /// Proposals beyond it are rejected with `Busy`. Entries that change the membership or node
    /// roles, or that fence a replaced data directory, are exempt.
    pub uncommitted_bytes: usize,
    /// How many bytes of the latest entries that a snapshot covers stay in memory after compaction.
    /// They let a follower that is slightly behind catch up without a snapshot.
    pub kept_bytes: usize,
    /// Log size in bytes above which the leader stops holding back compaction for slow followers.
    /// Those followers get a snapshot instead.
    pub pinned_bytes: usize,
    /// The level (version of the rules for applying entries) with which a new cluster starts. Only
    /// used by a leader whose log is empty.
    pub first_level: Level,
    /// The lowest level at which this node leads. A new leader raises a lower level to this one with
    /// the first entry of its term.
    pub min_level: Level,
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
            min_level: Level::FIRST,
        }
    }
}

impl Config {
    /// Returns whether the node speaks only the plain protocol of level 1, as the nodes in other
    /// languages do. Such a node sends none of the messages and entries of later levels, and its
    /// cluster never leaves level 1.
    pub fn is_plain_protocol(&self) -> bool {
        self.first_level.max(self.min_level) == Level::FIRST
    }
}
