//! Estimates how long a write will take, from how long commands of its kind took on this node. The
//! estimates decide only when a write enters the log, so they may differ between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use states::{Micros, Time};

use crate::machine::StateMachine;

/// Reads the clock by which entries are timed. It comes from the driver, so that a simulation can
/// supply virtual time.
pub type Stopwatch = Arc<dyn Fn() -> Time + Send + Sync>;

/// Number of command kinds at which all estimates are dropped. Scripts with inlined arguments never
/// repeat, so the table would otherwise grow without bound.
const MAX_KINDS: usize = 4096;
/// The weight of an existing estimate, in commands, when new measurements are averaged into it.
const ESTIMATE_WEIGHT: u64 = 7;
/// Maximum number of writes of unknown kinds that share one budget.
const MAX_UNKNOWN_WINDOW: u64 = 1024;
/// How long `unknown_window` keeps its size after a write of an unknown kind last had to wait.
const UNKNOWN_WINDOW_LIFETIME: Micros = Micros(2_000_000);
/// The heaviest light and medium writes take these fractions of a budget.
const LIGHT_PER_BUDGET: u64 = 128;
const MEDIUM_PER_BUDGET: u64 = 4;

/// Commands below this size are of one size class. Each further class holds four times the size.
pub(crate) const SMALL_COMMAND_BYTES: usize = 4096;

/// Returns the kind under which a command is timed: the machine's kind, divided by size. Otherwise
/// large values would raise the estimate of small ones, which would then queue behind them.
pub(crate) fn kind_of(machine: &impl StateMachine, command: &[u8]) -> u64 {
    let size_class = (command.len() / SMALL_COMMAND_BYTES).checked_ilog(4).map_or(0, |it| it + 1);
    // Machines may number their kinds from 0, so the class goes into the high bits.
    machine.scheduling().command_kind(command) ^ (u64::from(size_class) << 56)
}

/// A class of writes by cost. Writes compete for admission only within their lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Ordinary commands.
    Light,
    /// Writes that are as quick to apply, but take longer to replicate.
    Large,
    /// Long pipelines, and commands that take milliseconds.
    Medium,
    /// Writes of which only a few fit into a budget.
    Heavy,
    /// Writes with a kind of command that has not run yet.
    Unknown,
    /// Like `Unknown`, for writes that run a script.
    UnknownScript,
}

impl Lane {
    /// All lanes, in the order of their numbers.
    pub const ALL: [Lane; 6] =
        [Lane::Light, Lane::Large, Lane::Medium, Lane::Heavy, Lane::Unknown, Lane::UnknownScript];

    /// The lanes of writes that have no estimate.
    pub const UNKNOWN: [Lane; 2] = [Lane::Unknown, Lane::UnknownScript];
}

/// The estimated cost of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteCost {
    /// The lane in which the write competes for admission.
    pub lane: Lane,
    /// The estimated time to apply the write, in nanoseconds.
    pub nanos: u64,
}

impl WriteCost {
    /// The estimate on a server that does not measure costs.
    pub const NONE: WriteCost = WriteCost { lane: Lane::Light, nanos: 0 };
}

/// The measured cost of each kind of command. Times are in nanoseconds.
pub(crate) struct Costs {
    stopwatch: Stopwatch,
    budget: u64,
    by_kind: BTreeMap<u64, u64>,
    /// The runs of equal kinds in the entry that is being recorded, each with its length.
    runs: Vec<(u64, u64)>,
    /// Number of writes of unknown kinds that share one budget. As in TCP's slow start, it grows
    /// only while such writes wait, and only as far as a budget holds the last one.
    unknown_window: u64,
    has_waiting_unknown: bool,
    unknown_waited_at: Time,
}

impl Costs {
    pub fn new(stopwatch: Stopwatch, budget: Micros) -> Costs {
        Costs {
            stopwatch,
            budget: budget.0 * 1_000,
            by_kind: BTreeMap::new(),
            runs: Vec::new(),
            unknown_window: 1,
            has_waiting_unknown: false,
            unknown_waited_at: Time(0),
        }
    }

    pub fn now(&self) -> Time {
        (self.stopwatch)()
    }

    /// Estimates a write with commands of these kinds. If they are `of_several_clients`, the
    /// heaviest one decides the lane, and otherwise their sum.
    pub fn estimate(
        &self,
        kinds: impl Iterator<Item = u64>,
        of_several_clients: bool,
    ) -> WriteCost {
        let (mut sum, mut heaviest, mut last) = (0, 0, None);
        for kind in kinds {
            let known = last.filter(|(before, _)| *before == kind).map(|(_, cost)| cost);
            let Some(cost) = known.or_else(|| self.by_kind.get(&kind).copied()) else {
                return WriteCost {
                    lane: Lane::Unknown,
                    nanos: self.budget.div_ceil(self.unknown_window),
                };
            };
            (sum, heaviest, last) = (sum + cost, heaviest.max(cost), Some((kind, cost)));
        }
        WriteCost {
            lane: self.lane_of(if of_several_clients { heaviest } else { sum }),
            nanos: sum,
        }
    }

    /// Returns whether an entry that took this long counts as light.
    pub fn is_light(&self, took: Micros) -> bool {
        self.lane_of(took.0 * 1_000) == Lane::Light
    }

    fn lane_of(&self, nanos: u64) -> Lane {
        match nanos {
            _ if nanos <= self.budget / LIGHT_PER_BUDGET => Lane::Light,
            _ if nanos <= self.budget / MEDIUM_PER_BUDGET => Lane::Medium,
            _ => Lane::Heavy,
        }
    }

    /// Learns from an entry with commands of these kinds. They share its time in proportion to
    /// their estimates, because timing each would cost more than most commands.
    pub fn record(&mut self, kinds: impl Iterator<Item = u64>, took: Micros) {
        let mut runs = std::mem::take(&mut self.runs);
        for kind in kinds {
            match runs.last_mut() {
                Some((last, count)) if *last == kind => *count += 1,
                _ => runs.push((kind, 1)),
            }
        }
        let took = took.0 * 1_000;
        if let [(kind, count)] = runs[..] {
            self.update(kind, count, took / count);
        } else {
            let weight = |kind| self.by_kind.get(&kind).map_or(self.budget, |it| (*it).max(1));
            let weighted = Vec::from_iter(runs.iter().map(|run| (*run, weight(run.0) as f64)));
            let total: f64 = weighted.iter().map(|((_, count), it)| *count as f64 * it).sum();
            for ((kind, count), weight) in weighted {
                self.update(kind, count, (took as f64 * weight / total) as u64);
            }
        }
        runs.clear();
        self.runs = runs;
    }

    fn update(&mut self, kind: u64, count: u64, each: u64) {
        if let Some(cost) = self.by_kind.get_mut(&kind) {
            *cost = (*cost * ESTIMATE_WEIGHT + each * count) / (ESTIMATE_WEIGHT + count);
            return;
        }
        if self.by_kind.len() == MAX_KINDS {
            self.by_kind.clear();
        }
        self.by_kind.insert(kind, each);
        let most = match self.lane_of(each) {
            Lane::Light => MAX_UNKNOWN_WINDOW,
            _ => (self.budget / each).max(1),
        };
        self.unknown_window = most.min(self.unknown_window + u64::from(self.has_waiting_unknown));
    }

    /// Records whether writes of unknown kinds are waiting for admission. If none has waited for a
    /// while, resets `unknown_window`.
    pub fn set_waiting_unknown(&mut self, has_waiting: bool, now: Time) {
        if now > self.unknown_waited_at + UNKNOWN_WINDOW_LIFETIME {
            self.unknown_window = 1;
        }
        self.has_waiting_unknown = has_waiting;
        if has_waiting {
            self.unknown_waited_at = now;
        }
    }
}
