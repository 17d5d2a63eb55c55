//! The inputs of a diagnosis. All times are in microseconds.

use std::time::Duration;

use admin::protocol::health::Health;
use admin::protocol::report::Kinds;
use admin::protocol::traffic::Second;
use admin::server::record::{Felt, Host};
use client::status::{ClusterStatus, TroubleStatus};
use messages::NodeKind;
use serde::Deserialize;

use super::redact_warnings;

pub const MILLISECOND: u64 = 1_000;
pub const SECOND: u64 = 1_000_000;

pub struct Evidence {
    /// The maximum age of the measurements.
    pub period: Duration,
    /// The leader's status, or the newest status if no leader has answered.
    pub status: ClusterStatus,
    /// The members that have answered.
    pub nodes: Vec<ExaminedNode>,
    /// The errors of the members that did not answer, excluding those that were merely silent.
    pub failures: Vec<TroubleStatus>,
    /// The verdict on the cluster, if its leader has answered.
    pub health: Option<Health>,
    pub kinds: Kinds,
    pub why_no_leader: Option<String>,
}

impl Evidence {
    /// Removes everything that may reveal a key or a client.
    pub fn redact(&mut self) {
        redact_warnings(&mut self.status.troubles);
        for node in &mut self.nodes {
            redact_warnings(&mut node.status.troubles);
            for Second { key, client, slowest, large, .. } in &mut node.measured.seconds {
                key.iter_mut().for_each(|it| it.name = None);
                client.iter_mut().for_each(|it| it.label = None);
                slowest.iter_mut().for_each(|it| it.client = None);
                large.iter_mut().for_each(|it| (it.key, it.client) = (None, None));
            }
        }
    }

    /// Returns whether a member has not answered, not even with an error.
    pub fn is_silent(&self, name: &str) -> bool {
        !self.nodes.iter().any(|it| it.name() == name)
            && !self.failures.iter().any(|it| it.node == name)
    }

    pub fn kind_of(&self, name: &str) -> NodeKind {
        self.kinds.get(name).copied().unwrap_or_default()
    }

    pub fn has_witness(&self) -> bool {
        self.kinds.values().any(|kind| *kind == NodeKind::Witness)
    }

    /// Returns the voters that can become the leader.
    pub fn candidates(&self) -> impl Iterator<Item = &str> {
        let voters = self.status.members.iter().filter(|it| it.voter).map(|it| &*it.name);
        voters.filter(|name| self.kind_of(name) == NodeKind::Data)
    }

    /// Iterates over the frames of all nodes.
    pub fn frames(&self) -> impl Iterator<Item = &Frame> + Clone {
        self.nodes.iter().flat_map(|node| &node.measured.frames)
    }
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

/// A node's recent measurements, newest first.
#[derive(Default)]
pub struct Measurements {
    pub frames: Vec<Frame>,
    pub seconds: Vec<Second>,
    /// The error with which the node refused a request for measurements, if any.
    pub refusal: Option<String>,
}

/// One second of a node's record.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Frame {
    pub at: u64,
    #[serde(skip)]
    pub ago: u64,
    pub stand: LeadershipState,
    pub links: Vec<Link>,
    /// For a node that is not the leader: the time until it campaigns, and its election timeout.
    pub timer: Option<[u64; 2]>,
    pub heartbeat: Option<u64>,
    pub felt: Felt,
    pub stages: Stages,
    pub host: Host,
    /// The time that the node's event loop spent working.
    pub busy: u64,
}

impl Frame {
    pub fn min_round_trip(&self, peer: &str) -> Option<u64> {
        self.links.iter().find(|link| link.name == peer)?.least
    }

    /// Scales an amount to one second. A stall makes a frame longer.
    pub fn per_second(&self, amount: u64) -> u64 {
        per_second(amount, self.felt.span)
    }

    /// Returns how long a stage took, excluding any pause of the whole process.
    pub fn time_without_pause(&self, stage: &StageHistogram) -> u64 {
        stage.longest_lower_bound().saturating_sub(self.host.pause * 3 / 2)
    }
}

pub fn per_second(amount: u64, span: u64) -> u64 {
    amount.saturating_mul(SECOND) / span.max(SECOND)
}

#[derive(Default, Deserialize)]
pub struct LeadershipState {
    pub term: u64,
    pub leader: Option<String>,
}

#[derive(Default, Deserialize)]
pub struct Link {
    pub name: String,
    /// The time since the peer's last message, if there was one.
    pub heard: Option<u64>,
    /// Why the peer cannot be reached.
    pub failure: Option<String>,
    /// The shortest round trip in this frame.
    pub least: Option<u64>,
    /// The shortest round trip since the node started.
    pub distance: Option<u64>,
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

    /// Returns a lower bound on the longest recorded time.
    pub fn longest_lower_bound(&self) -> u64 {
        self.mean().map_or(0, |mean| mean.max(2u64.saturating_pow(self.counts.len() as u32) / 4))
    }
}

/// Returns the median element by `key`.
pub fn median<T>(mut all: Vec<T>, key: impl Fn(&T) -> u64) -> Option<T> {
    all.sort_by_key(key);
    let middle = all.len() / 2;
    all.into_iter().nth(middle)
}

/// Formats a duration.
pub fn format_micros(micros: u64) -> String {
    match micros {
        ..10_000 => format!("{:.2} ms", micros as f64 / 1e3),
        10_000..SECOND => format!("{} ms", micros / MILLISECOND),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}
