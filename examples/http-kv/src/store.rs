//! The replicated state: a map whose keys can expire.

use std::collections::BTreeMap;
use std::time::SystemTime;

use raft::{Application, At, MemoryMachine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Store(BTreeMap<String, Entry>);

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    value: String,
    expires: Option<SystemTime>,
}

impl Entry {
    fn has_expired(&self, now: SystemTime) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

/// Commands carry their times, because `apply` must not read a clock.
#[derive(Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String, expires: Option<SystemTime> },
    Delete { key: String },
    Expire { key: String, now: SystemTime },
}

impl Command {
    pub fn key(&self) -> &str {
        let (Self::Put { key, .. } | Self::Delete { key } | Self::Expire { key, .. }) = self;
        key
    }
}

#[derive(Serialize, Deserialize)]
pub enum Query {
    Value { key: String },
    ExpiredKeys { now: SystemTime },
}

impl Application for Store {
    type Command = Command;
    /// Whether a value was replaced or removed.
    type Reply = bool;
    type Query = Query;
    type Answer = Vec<String>;
}

impl MemoryMachine for Store {
    fn apply(&mut self, _: At, command: Command) -> bool {
        match command {
            Command::Put { key, value, expires } => self.0.insert(key, Entry { value, expires }),
            Command::Delete { key } => self.0.remove(&key),
            // The key may have been written again since the leader found it expired.
            Command::Expire { key, now } => match self.0.get(&key) {
                Some(entry) if entry.has_expired(now) => self.0.remove(&key),
                _ => None,
            },
        }
        .is_some()
    }

    fn query(&self, query: Query) -> Vec<String> {
        match query {
            Query::Value { key } => Vec::from_iter(self.0.get(&key).map(|it| it.value.clone())),
            Query::ExpiredKeys { now } => {
                let expired = self.0.iter().filter(|(_, entry)| entry.has_expired(now));
                expired.map(|(key, _)| key.clone()).take(1000).collect()
            }
        }
    }
}
