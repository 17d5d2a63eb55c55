//! Runs clusters of production servers, with the real codec, gate and log, on one thread and
//! virtual time.
//!
//! A seed draws the size of the cluster, its faults and how strong they are: loss, duplication,
//! delay, reordering, corruption, partitions, pauses, disks that fail, fill up and lose what was
//! not synced, crashes between any two effects. Clients send requests all the time. After every
//! turn of a node the properties of the paper's Figure 3 are checked, and every reply against what
//! was committed. At the end the faults stop, and the cluster must recover.
//!
//! In reading order:
//!
//! - what a user supplies: [`workload`]
//! - what a seed draws: [`settings`], [`profiles`]
//! - what happens: [`world`], `turns`, `crashes`, `connections`, `faults`, `lost_disks`,
//!   `operator`, `scenarios`, `duplicate_ids`, `small_mtu`, `lifecycle`, `majority_liveness`, `final_recovery`, `figure8`,
//!   `witness`, `sites`, `faulty_minority`
//! - what is avoided or excused: `exemptions`
//! - who takes part: `node`, `network`, `clients`, `internal_clients`, `numbered`, [`disk`], [`recording_machine`]
//! - what is checked: [`checks`], [`logged_membership`], [`durable_state`], [`node_checks`],
//!   [`message_checks`], [`leader_stickiness`], `exactly_once_model`, `write_history`, [`offline_damage`]; `observe` feeds these
//! - state machines on disk: `real_files`, `databases`, and `journal_machine`, which is one
//! - situations that a batch of seeds must reach: [`coverage`]
//! - the last events before a failure: [`trace`]
//! - a world of its own, for the time before there is a cluster: `bootstrap`

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod bandwidth;
mod bit_flips;
#[doc(hidden)]
pub mod bootstrap;
pub mod checks;
mod client_sessions;
#[doc(hidden)]
pub mod clients;
mod closure_workload;
mod connections;
pub mod counters;
pub mod coverage;
mod crashes;
mod databases;
pub mod disk;
mod duplicate_ids;
pub mod durable_state;
mod exactly_once_model;
mod exemptions;
mod faults;
mod faulty_minority;
mod figure8;
mod final_recovery;
mod hanging_disks;
mod internal_clients;
#[doc(hidden)]
pub mod journal_machine;
pub mod leader_stickiness;
mod lifecycle;
pub mod logged_membership;
mod lost_disks;
mod majority_liveness;
pub mod message_checks;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod node;
pub mod node_checks;
mod observe;
pub mod offline_damage;
mod operator;
pub mod profiles;
mod random;
mod real_files;
pub mod recording_machine;
mod reference_machine;
mod scenarios;
pub mod seeds;
pub mod settings;
pub mod shrink;
mod sites;
mod small_mtu;
pub mod trace;
mod turns;
mod witness;
pub mod workload;
pub mod world;
#[doc(hidden)]
pub mod write_history;

pub use clients::Outcomes;
pub use closure_workload::{Generator, Simulation};
pub use disk::{Fate, Room, SimulatedDisk};
pub use random::Chance;
pub use seeds::Seeds;
pub use workload::Workload;
pub use world::{Report, World};

use crate::checks::Violation;
use crate::settings::Kind;

/// One run: its seed, its length, and the faults to leave out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Determines the whole run.
    pub seed: u64,
    /// Number of inputs that the servers take before the faults stop.
    pub steps: u64,
    /// Kinds of faults to leave out.
    pub without: Vec<Kind>,
    /// Number of nodes, at least one. `None`: the seed draws it.
    pub nodes: Option<usize>,
}

/// A plan that failed.
#[derive(Debug)]
pub struct Failure {
    /// The property that did not hold.
    pub violation: Violation,
    /// Number of inputs that the servers had taken.
    pub steps: u64,
    /// The settings that the seed drew.
    #[doc(alias = "settings")]
    pub trouble: String,
    /// The last events.
    pub trace: Vec<String>,
    /// The state of each node at that moment.
    pub nodes: Vec<String>,
}

impl Failure {
    /// A failure of which only the violation is known, as after a panic. The trace is what this
    /// thread has recorded.
    pub fn untold<W: Workload>(violation: Violation, workload: W, plan: &Plan) -> Failure {
        let conditions = format!("{:?}", World::new(workload, plan, false).conditions());
        Failure {
            violation,
            steps: plan.steps,
            trouble: conditions,
            trace: trace::take(),
            nodes: Vec::new(),
        }
    }
}

impl Plan {
    /// A plan with every fault that the seed draws.
    pub fn new(seed: u64, steps: u64) -> Plan {
        Plan { seed, steps, without: Vec::new(), nodes: None }
    }
}

/// Runs a plan. If it fails, it is run again with a trace: a plan always does the same, so that
/// runs that pass need no trace. `workload` must return an equal workload each time.
///
/// # Errors
/// The property that did not hold, and how that happened.
///
/// # Panics
/// If an assert of the program fails.
pub fn run<W: Workload>(workload: impl Fn() -> W, plan: &Plan) -> Result<Report, Box<Failure>> {
    World::new(workload(), plan, false).run(plan.steps).map_err(|violation| {
        let mut again = match run_traced(workload(), plan) {
            Err(again) => again,
            Ok(_) => Box::new(Failure::untold(String::new(), workload(), plan)),
        };
        if again.violation != violation {
            again.violation = format!(
                "determinism: {violation}; and repeated, the plan did something else: does the \
                 machine use a clock, chance, or the order of a hash map?"
            );
        }
        again
    })
}

/// Runs a plan with a trace. After a panic, [`trace::take`] returns it.
///
/// # Errors
/// The property that did not hold, and how that happened.
pub fn run_traced<W: Workload>(workload: W, plan: &Plan) -> Result<Report, Box<Failure>> {
    drop(trace::take());
    let mut world = World::new(workload, plan, true);
    world.run(plan.steps).map_err(|violation| {
        let (steps, nodes) = (world.steps(), world.nodes());
        let conditions = format!("{:?}", world.conditions());
        Box::new(Failure { violation, steps, trouble: conditions, trace: trace::take(), nodes })
    })
}
