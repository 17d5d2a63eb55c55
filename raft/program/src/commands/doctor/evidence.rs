//! All that a diagnosis may depend on. Times are in microseconds.

use std::time::Duration;

use admin::archives::ArchiveStatus;
use admin::traffic::Second;
use client::status::{ClusterStatus, TroubleStatus};
use serde::Deserialize;

pub const MILLISECOND: u64 = 1_000;
pub const SECOND: u64 = 1_000_000;

pub struct Evidence {
    /// How far the measurements reach back, at most.
    pub period: Duration,
    /// The leader's status, or else the newest.
    pub status: ClusterStatus,
    /// The members that have answered.
    pub nodes: Vec<ExaminedNode>,
    /// Why others have not, unless they are silent.
    pub failures: Vec<TroubleStatus>,
    pub why_no_leader: Option<String>,
}

pub struct ExaminedNode {
    pub status: ClusterStatus,
    pub measured: Measurements,
}

impl ExaminedNode {
    pub fn name(&self) -> &str {
        &self.status.node
    }
}

/// Newest first.
#[derive(Default)]
pub struct Measurements {
    pub frames: Vec<Frame>,
    pub seconds: Vec<Second>,
    /// The error with which the node has refused some of them.
    pub refusal: Option<String>,
    pub archives: Vec<ArchiveStatus>,
}

/// One second of a node's record.
#[derive(Default, Deserialize)]
pub struct Frame {
    pub at: u64,
    #[serde(skip)]
    pub ago: u64,
    pub stand: Stand,
    pub links: Vec<Link>,
    pub stages: Stages,
    /// How long the node has worked, and how long it has waited for a processor. These overlap.
    pub busy: u64,
    pub starved: u64,
}

#[derive(Default, Deserialize)]
pub struct Stand {
    pub leader: Option<String>,
}

#[derive(Deserialize)]
pub struct Link {
    pub name: String,
    /// The shortest round trip.
    pub least: Option<u64>,
}

#[derive(Default, Deserialize)]
pub struct Stages {
    pub queue: StageHistogram,
    pub sync: StageHistogram,
    pub replication: StageHistogram,
    pub apply: StageHistogram,
}

/// A histogram whose bounds are the powers of two.
#[derive(Default, Deserialize)]
pub struct StageHistogram {
    pub sum: u64,
    pub counts: Vec<u64>,
}

impl StageHistogram {
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn mean(&self) -> Option<u64> {
        self.sum.checked_div(self.count())
    }

    /// Returns a time that the longest has exceeded.
    pub fn longest(&self) -> u64 {
        2u64.saturating_pow(self.counts.len() as u32) / 4
    }
}

/// Formats a duration.
pub fn time(micros: u64) -> String {
    match micros {
        ..10_000 => format!("{:.2} ms", micros as f64 / 1e3),
        10_000..SECOND => format!("{} ms", micros / MILLISECOND),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}
