//! The probes of a trial, and the comparison of their results.
//!
//! The voters send ever larger probes to each other. A voter's *reach* is the size of the largest
//! probe that a quorum returns in time. For a follower, that quorum excludes the leader.

use std::collections::BTreeMap;

use messages::{Membership, NodeId};
use states::{Micros, Time, quorum};

/// Each probe is this many times as large as the one before.
const GROWTH_FACTOR: u64 = 4;
/// Number of times that probes grow.
const GROWTH_STEPS: u32 = 4;
/// A probe must return within this fraction of the client timeout.
const PROBES_PER_TIMEOUT: u64 = 8;
/// A trial lasts for this fraction of the client timeout.
const TRIALS_PER_TIMEOUT: u64 = 2;
/// Number of trials in a row that the leader must lose. A single trial may coincide with the end of
/// a burst.
const TRIALS_TO_LOSE: u32 = 2;
/// A follower must reach this many times as far as the leader.
const REACH_MARGIN: u64 = 16;
/// A follower must carry this many times the data that the leader has been replicating. The
/// leader's probes wait behind that data, so on equal hosts its reach is poor too.
const REQUIRED_THROUGHPUT_FACTOR: u64 = 4;

/// The state of the probes that one voter sends in one trial.
#[derive(Debug)]
pub struct ProbeState {
    pub trial: u64,
    first_size: u64,
    time_limit: Micros,
    /// For each peer, the size of the probe that is under way, and when it must be back.
    awaited: BTreeMap<NodeId, (u64, Time)>,
    returned: BTreeMap<NodeId, u64>,
}

impl ProbeState {
    /// Begins with a probe of `first_size` bytes for each peer, which the caller sends.
    pub fn new(
        trial: u64,
        peers: &[NodeId],
        (first_size, client_timeout): (u64, Micros),
        now: Time,
    ) -> ProbeState {
        let time_limit = Micros(client_timeout.0 / PROBES_PER_TIMEOUT);
        let awaited = peers.iter().map(|peer| (*peer, (first_size, now + time_limit))).collect();
        ProbeState { trial, first_size, time_limit, awaited, returned: BTreeMap::new() }
    }

    /// Notes a returned probe. Returns the size of the next one for that peer, if there is one.
    pub fn on_echo(&mut self, from: NodeId, size: u64, now: Time) -> Option<u64> {
        self.awaited.get(&from).filter(|(sent, due)| *sent == size && now <= *due)?;
        self.returned.insert(from, size);
        self.awaited.remove(&from);
        let next = Some(size * GROWTH_FACTOR)
            .filter(|it| *it <= self.first_size * GROWTH_FACTOR.pow(GROWTH_STEPS))?;
        self.awaited.insert(from, (next, now + self.time_limit));
        Some(next)
    }

    /// Returns the reach of `own`, the voter that sends the probes.
    pub fn reach(&self, own: NodeId, members: &Membership) -> u64 {
        let returned = |voter| self.returned.get(&voter).copied().unwrap_or(0);
        let has_quorum =
            |size: &u64| quorum::is_quorum(members, |it| it == own || returned(it) >= *size);
        self.returned.values().copied().filter(has_quorum).max().unwrap_or(0)
    }
}

/// A series of consecutive trials that a leader runs.
#[derive(Debug)]
pub struct TrialSeries {
    began: Time,
    /// When the present trial ends.
    pub ends: Time,
    lost_trials: u32,
    /// The reach that each follower has reported in the current trial.
    pub reaches: BTreeMap<NodeId, u64>,
    /// Size of the entries that have been committed since the series began.
    pub committed_bytes: u64,
    /// Size of the largest frame that may have been on a link meanwhile without being committed.
    pub largest_frame: u64,
}

/// The conclusion from a trial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrialConclusion {
    /// No other voter would do much better.
    Stay,
    /// The result is inconclusive, so another trial is needed.
    Repeat,
    /// These voters would do much better.
    GiveWay(Vec<NodeId>),
}

impl TrialSeries {
    pub fn new(now: Time) -> TrialSeries {
        let reaches = BTreeMap::new();
        TrialSeries {
            began: now,
            ends: now,
            lost_trials: 0,
            reaches,
            committed_bytes: 0,
            largest_frame: 0,
        }
    }

    pub fn begin_trial(&mut self, now: Time, client_timeout: Micros) {
        self.ends = now + Micros(client_timeout.0 / TRIALS_PER_TIMEOUT);
        self.reaches.clear();
    }

    /// Ends the present trial. `followers` is the number of nodes that get each entry.
    pub fn end_trial(
        &mut self,
        (own_reach, followers): (u64, usize),
        now: Time,
        client_timeout: Micros,
    ) -> TrialConclusion {
        let probe_times = ((now - self.began).0 * PROBES_PER_TIMEOUT / client_timeout.0).max(1);
        let better_than = |replicated: u64| {
            let sent_per_probe_time = replicated * followers as u64 / probe_times;
            // A probe crosses its link twice.
            let is_better = |reach: u64| {
                reach >= (REACH_MARGIN * own_reach).max(1)
                    && 2 * reach >= REQUIRED_THROUGHPUT_FACTOR * sent_per_probe_time
            };
            Vec::from_iter(self.reaches.iter().filter(|it| is_better(*it.1)).map(|it| *it.0))
        };
        if better_than(self.committed_bytes).is_empty() {
            return TrialConclusion::Stay;
        }
        let certainly_better = better_than(self.committed_bytes + self.largest_frame);
        self.lost_trials += 1;
        match self.lost_trials >= TRIALS_TO_LOSE && !certainly_better.is_empty() {
            true => TrialConclusion::GiveWay(certainly_better),
            false => TrialConclusion::Repeat,
        }
    }
}
