//! What both systems write. Writes are numbered from 1.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

const KEYS: i64 = 10_000;
const VALUE_BYTES: usize = 64;

/// How often openraft takes a snapshot. Ours does after 16 MiB of log, which is sooner.
pub const SNAPSHOT_ENTRIES: u64 = 250_000;

/// How many writes a node has applied, and the sum of their numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Totals {
    pub count: i64,
    pub sum: i64,
}

impl Totals {
    pub fn after(count: i64) -> Totals {
        Totals { count, sum: (1..=count).sum() }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Put {
    number: i64,
    value: String,
}

impl Put {
    pub fn new(number: i64) -> Put {
        Put { number, value: "x".repeat(VALUE_BYTES) }
    }
}

impl fmt::Display for Put {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "write {}", self.number)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Map {
    values: BTreeMap<i64, String>,
    pub totals: Totals,
}

impl Map {
    pub fn put(&mut self, Put { number, value }: Put) {
        self.values.insert(number % KEYS, value);
        self.totals.count += 1;
        self.totals.sum += number;
    }
}
