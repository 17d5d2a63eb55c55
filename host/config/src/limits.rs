//! Limited resources of a node: the amount in use, the limit, the configuration key that sets it,
//! and what happens when it is reached. Every limit stated here must be one that the code enforces.

use std::path::Path;
use std::time::Duration;

use console::units;
use serde::{Deserialize, Serialize};
use servers::group::api::{Filled, Status};

/// Number of snapshots that are kept: the newest, and one to fall back on.
const SNAPSHOTS: u64 = 2;

/// A limited resource of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// Name of the resource, of letters and `_`.
    pub name: String,
    /// The amount in use; `None` if it could not be determined in time.
    pub used: Option<u64>,
    /// The maximum amount; `None` if a time is the limit.
    pub limit: Option<u64>,
    /// Unit of both amounts: `bytes`, or the objects that are counted.
    pub unit: String,
    /// The amount in use in another unit, such as `41 entries`.
    pub also: Option<String>,
    /// The configuration key that sets the limit; `None` if the limit is fixed.
    pub key: Option<String>,
    /// Consequence of reaching the limit.
    pub then: String,
}

/// Size and number of a node's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// Size of the log's segments in bytes, including those prepared ahead of need.
    pub log: u64,
    /// Number of the log's segments.
    pub segments: u64,
    /// Number of complete snapshots.
    pub snapshots: u64,
}

impl Files {
    /// Examines the files of a data directory.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn of(directory: &Path) -> std::io::Result<Files> {
        let mut files = Files::default();
        for file in directory.read_dir()? {
            let file = file?;
            let name = file.file_name();
            let name = name.to_string_lossy();
            if name.ends_with(".log") {
                // A file that was removed meanwhile takes no space.
                files.log += file.metadata().map_or(0, |about| about.len());
                files.segments += 1;
            } else if name.ends_with(".snap") {
                files.snapshots += 1;
            }
        }
        Ok(files)
    }
}

/// Resources of the server for clients, and their limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clients {
    /// Number of connections, and its maximum.
    pub connected: Filled,
    /// Size of the replies that clients have not read yet, in bytes.
    pub unsent: u64,
    /// Time after which a client that does not read its replies is disconnected.
    pub stall: Duration,
}

/// Returns all limits of a node, in the order in which they are shown. `segment` is the size of a
/// file of the log.
pub fn limits(status: &Status, files: Option<Files>, segment: u64, clients: Clients) -> Vec<Limit> {
    let stall = units::duration_text(clients.stall);
    let disconnected = format!("a client that reads nothing for {stall} is disconnected");
    let mut limits = of_node(status, files, segment);
    limits.extend([
        Limit { limit: None, ..bytes("replies_not_taken", filled(clients.unsent, 0)) }
            .by("client.stall", &disconnected),
        counted("clients", "clients", Some(clients.connected.used), clients.connected.limit)
            .by("client.max_clients", "refused: ERR max number of clients reached"),
    ]);
    limits
}

/// Returns the limits of a node without a server for clients.
pub fn of_node(status: &Status, files: Option<Files>, segment: u64) -> Vec<Limit> {
    let usage = &status.usage;
    let entries = Some(plural(usage.log_entries, "entry", "entries"));
    let segments = files.map(|files| plural(files.segments, "segment", "segments"));
    let newest = status.snapshot.map(|newest| units::rounded_size(newest.bytes));
    let newest = newest.map(|size| format!("the newest {size}"));
    // The log grows by up to `since_snapshot` from the older snapshot to the newest, again until
    // the next one begins, and again while that is written. Segments are removed and prepared as a
    // whole: one more at either end, and one ahead of need.
    let log_on_disk = 3 * usage.since_snapshot.limit + 3 * segment;
    vec![
        bytes("log_since_snapshot", usage.since_snapshot)
            .by("storage.snapshot", "a snapshot is taken"),
        bytes("log_in_memory", usage.log)
            .and(entries)
            .by("storage.snapshot", "followers that lag behind are served from the disk"),
        Limit {
            used: files.map(|files| files.log),
            ..bytes("log_on_disk", filled(0, log_on_disk))
        }
        .and(segments)
        .by("storage.snapshot", "covered segments are removed, unless a follower needs them"),
        counted("snapshots", "files", files.map(|files| files.snapshots), SNAPSHOTS)
            .and(newest)
            .then("the oldest is removed"),
        counted("sessions", "sessions", Some(usage.sessions.used), usage.sessions.limit)
            .then("the session unused for the longest time ends"),
        bytes("session_answers", usage.answers)
            .then("the session unused for the longest time ends"),
        bytes("waiting_requests", usage.waiting).by("client.max_waiting", "refused: TRYAGAIN"),
        bytes("uncommitted_writes", usage.uncommitted)
            .by("raft.max_uncommitted", "refused: TRYAGAIN"),
        bytes("in_flight_to_a_follower", usage.in_flight)
            .by("raft.max_in_flight", "no more is sent until it replies"),
    ]
}

fn plural(count: u64, one: &str, more: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { more })
}

fn filled(used: u64, limit: u64) -> Filled {
    Filled { used, limit }
}

fn bytes(name: &str, filled: Filled) -> Limit {
    counted(name, "bytes", Some(filled.used), filled.limit)
}

fn counted(name: &str, unit: &str, used: Option<u64>, limit: u64) -> Limit {
    let (name, unit) = (name.to_owned(), unit.to_owned());
    Limit { name, used, limit: Some(limit), unit, also: None, key: None, then: String::new() }
}

impl Limit {
    fn and(self, also: Option<String>) -> Limit {
        Limit { also, ..self }
    }

    fn by(self, key: &str, then: &str) -> Limit {
        Limit { key: Some(key.to_owned()), ..self.then(then) }
    }

    fn then(self, then: &str) -> Limit {
        Limit { then: then.to_owned(), ..self }
    }

    /// Formats the amount in use.
    pub fn used_text(&self) -> String {
        let used = self.used.map_or("?".to_owned(), |used| self.text(used));
        match &self.also {
            Some(also) => format!("{used}, {also}"),
            None => used,
        }
    }

    /// Formats the limit.
    pub fn limit_text(&self) -> String {
        self.limit.map_or("-".to_owned(), |limit| self.text(limit))
    }

    fn text(&self, amount: u64) -> String {
        if self.unit == "bytes" { units::rounded_size(amount) } else { amount.to_string() }
    }
}
