//! The reply to `RAFT.TRAFFIC`: who and what kept a node of the store busy in each second. Unlike
//! the record, it names keys and clients. Times are in microseconds.

use serde::{Deserialize, Serialize};

/// Number of seconds that a node remembers.
pub const KEPT_SECONDS: usize = 600;

/// About one second at a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Second {
    /// The time since it ended.
    pub ago: u64,
    /// Its length.
    pub span: u64,
    /// The commands of this node's clients.
    pub commands: u64,
    /// The estimated accesses to keys, by all writes and this node's reads.
    pub accesses: u64,
    /// The key with the most accesses.
    pub key: Option<HotKey>,
    /// The client with the most traffic.
    pub client: Option<BusyClient>,
    /// The slowest command.
    pub slowest: Option<SlowCommand>,
    /// The total time of all slow commands.
    pub slow_time: u64,
    /// The large requests and replies.
    pub large: Option<LargeValues>,
}

/// The requests and replies of 64 KiB or more.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LargeValues {
    /// The bytes of all such requests.
    pub received: u64,
    /// The bytes of all such replies.
    pub sent: u64,
    /// The bytes of the largest.
    pub largest: u64,
    /// Its command.
    pub command: String,
    /// Its first key, like [`HotKey::name`].
    pub key: Option<String>,
    /// Its sender, like [`BusyClient::label`].
    pub client: Option<String>,
}

/// The use of a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HotKey {
    /// Its name, quoted and escaped, unless it is very long or the user may not know it.
    pub name: Option<String>,
    /// Its database.
    pub database: u8,
    /// The estimated accesses.
    pub accesses: u64,
}

/// The traffic of the connections with one host and name. Those that pipeline count separately.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BusyClient {
    /// The number of the client's connections.
    pub connections: u64,
    /// The ID of the busiest.
    pub id: u64,
    /// Its address and quoted name, if the user may list clients.
    pub label: Option<String>,
    /// Their commands.
    pub commands: u64,
    /// The batches in which they came.
    pub batches: u64,
    /// The total time of these batches.
    pub waited: u64,
    /// The bytes received from the client's connections.
    pub received: u64,
    /// The bytes sent to the client's connections.
    pub sent: u64,
}

impl BusyClient {
    /// Returns the mean number of commands in a batch.
    pub fn depth(&self) -> u64 {
        self.commands / self.batches.max(1)
    }

    /// Returns whether its batches are longer than a small transaction.
    pub fn pipelines(&self) -> bool {
        self.depth() >= 8
    }

    /// Adds the traffic of one connection.
    pub fn add(&mut self, more: &BusyClient) {
        self.connections += 1;
        self.commands += more.commands;
        self.batches += more.batches;
        self.waited += more.waited;
        self.received += more.received;
        self.sent += more.sent;
    }
}

/// A command that was slow to execute.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SlowCommand {
    /// Its name.
    pub name: String,
    /// Its duration.
    pub took: u64,
    /// Like [`BusyClient::label`], if it came from a client of this node.
    pub client: Option<String>,
}

/// Returns the reply.
pub fn to_json(seconds: &[Second]) -> String {
    serde_json::to_string(seconds).expect("strings and numbers only")
}
