//! Deterministic simulation testing. Runs a cluster of production servers, with the real codec,
//! frame checks and log, on one thread and in virtual time.
//!
//! A seed determines the size of the cluster, and which faults are injected at what intensity:
//! message loss, duplication, delay, reordering and corruption; partitions; pauses; disks that
//! fail, fill up or lose unsynced data; and crashes between any two side effects. Clients send
//! requests throughout. After each *turn* of a node (one iteration of its event loop), the
//! simulator checks the safety properties in Figure 3 of the Raft paper. It also checks every reply
//! against the committed log. Finally the faults stop, and the cluster must recover.
//!
//! In reading order:
//!
//! - the state machine and requests that a user supplies: [`workload`]
//! - the parameters generated from a seed: [`settings`], [`profiles`]
//! - the event loop, faults and scenarios: [`world`], `turns`, `crashes`, `connections`, `faults`,
//!   `lost_disks`, `operator`, `scenarios`, `duplicate_ids`, `small_mtu`, `lifecycle`,
//!   `majority_liveness`, `final_recovery`, `figure8`, `witness`, `sites`, `faulty_minority`
//! - situations that the simulator avoids, or does not count as failures: `exemptions`
//! - the simulated components: `node`, `network`, `clients`, `internal_clients`, `numbered`, [`disk`],
//!   [`recording_machine`]
//! - the invariants: [`checks`], [`logged_membership`], [`durable_state`], [`node_checks`],
//!   [`message_checks`], [`leader_stickiness`], `exactly_once_model`, `write_history`, [`offline_damage`];
//!   `observe` passes events to them
//! - on-disk state machines: `real_files`, `databases`, and the example `journal_machine`
//! - situations that a set of seeds must reach at least once: [`coverage`]
//! - the record of the last events before a failure: [`trace`]
//! - a separate simulation of how empty nodes form a cluster: `bootstrap`

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

mod bandwidth;
mod bit_flips;
pub mod bootstrap;
pub mod checks;
mod client_sessions;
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
pub mod journal_machine;
pub mod leader_stickiness;
mod lifecycle;
pub mod logged_membership;
mod lost_disks;
mod majority_liveness;
pub mod message_checks;
pub mod network;
pub mod node;
pub mod node_checks;
mod observe;
pub mod offline_damage;
mod operator;
mod overload;
pub mod profiles;
mod random;
mod real_files;
pub mod recording_machine;
mod reference_machine;
mod scenarios;
pub mod seeds;
mod sending;
pub mod settings;
pub mod shrink;
mod sites;
mod small_mtu;
pub mod trace;
mod turns;
mod witness;
pub mod workload;
pub mod world;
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

/// The parameters of one simulation run: its seed, its length, and the faults to disable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Seed of the random number generator. The same plan and workload always give the same run.
    pub seed: u64,
    /// Length of the fault-injection phase, as the number of inputs that the servers process. After
    /// that, the faults stop and the cluster must recover.
    pub steps: u64,
    /// Kinds of faults that are never injected in this run.
    pub without: Vec<Kind>,
    /// Number of nodes, at least one. If `None`, it is chosen at random from the seed.
    pub nodes: Option<usize>,
}

/// The report of a failed simulation run.
#[derive(Debug)]
pub struct Failure {
    /// The name of the violated property, and a description of what happened.
    pub violation: Violation,
    /// Number of inputs that the servers had processed when the run failed.
    pub steps: u64,
    /// The cluster and fault settings that were generated from the seed, as debug text.
    #[doc(alias = "settings")]
    pub trouble: String,
    /// The last events before the failure.
    pub trace: Vec<String>,
    /// A description of each node's state at the time of the failure.
    pub nodes: Vec<String>,
}

impl Failure {
    /// Builds a report for a run whose final state is not available, for example after a panic. The
    /// report has no node states, `steps` is the planned number, and the trace is taken from the
    /// events that this thread has recorded.
    pub fn without_final_state<W: Workload>(
        violation: Violation,
        workload: W,
        plan: &Plan,
    ) -> Failure {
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
    /// Creates a plan in which no fault is disabled, and the seed chooses the number of nodes.
    pub fn new(seed: u64, steps: u64) -> Plan {
        Plan { seed, steps, without: Vec::new(), nodes: None }
    }
}

/// Runs one simulation. Runs are deterministic, so the first attempt records no trace; if it fails,
/// the run is repeated with tracing. `workload` must return an equal workload each time.
///
/// # Errors
/// Returns the violated property, with the events that led to it. If the repeated run behaves
/// differently, the violation says that the run is not deterministic.
///
/// # Panics
/// If an assertion in the simulated code fails.
pub fn run<W: Workload>(workload: impl Fn() -> W, plan: &Plan) -> Result<Report, Box<Failure>> {
    World::new(workload(), plan, false).run(plan.steps).map_err(|violation| {
        let mut failure = match run_traced(workload(), plan) {
            Err(failure) => failure,
            Ok(_) => Box::new(Failure::without_final_state(String::new(), workload(), plan)),
        };
        if failure.violation != violation {
            failure.violation = format!(
                "determinism: {violation}; and repeated, the plan did something else: does the \
                 machine use a clock, chance, or the order of a hash map?"
            );
        }
        failure
    })
}

/// Runs one simulation, and records a trace of its last events. If the run panics, [`trace::take`]
/// returns that trace.
///
/// # Errors
/// Returns the violated property, with the events that led to it.
pub fn run_traced<W: Workload>(workload: W, plan: &Plan) -> Result<Report, Box<Failure>> {
    drop(trace::take());
    let mut world = World::new(workload, plan, true);
    world.run(plan.steps).map_err(|violation| {
        let (steps, nodes) = (world.steps(), world.nodes());
        let conditions = format!("{:?}", world.conditions());
        Box::new(Failure { violation, steps, trouble: conditions, trace: trace::take(), nodes })
    })
}
