//! The workloads, each with its own checks. A few only observe the cluster.

mod audit;
mod backups;
mod bystanders;
mod cache;
pub(super) mod counters;
pub mod counts;
pub(super) mod growth;
mod heavy;
pub mod history;
mod jobs;
pub(super) mod ledger;
mod streams;

use anyhow::Result;

use super::faults::Round;
use super::runner::Run;
use super::{availability, by_name};

const NAMES: [(&str, Kind); 13] = [
    ("growth", Kind::Growth),
    ("history", Kind::History),
    ("availability", Kind::Availability),
    ("counts", Kind::Counts),
    ("sessions", Kind::Sessions),
    ("bystanders", Kind::Bystanders),
    ("heavy", Kind::Heavy),
    ("counters", Kind::Counters),
    ("cache", Kind::Cache),
    ("streams", Kind::Streams),
    ("jobs", Kind::Jobs),
    ("audit", Kind::Audit),
    ("backups", Kind::Backups),
];

/// A workload. Those of a run start, and are checked, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Measurements of memory, descriptors and disk, none of which may grow steadily.
    Growth,
    /// Random commands, whose history must be linearizable.
    History,
    /// Writes through each node, which may not stall while a healthy majority is connected.
    Availability,
    /// Concurrent increments of one key, of which no acknowledged one may be lost.
    Counts,
    /// The same in sessions, where each outcome must become known.
    Sessions,
    /// Clients of the nodes that a fault does not affect, which may notice nothing but a pause.
    Bystanders,
    /// Random pairs of heavy loads, which must not harm a light client.
    Heavy,
    /// Counters with one writer each, of which every reply is known in advance.
    Counters,
    /// A cache under eviction.
    Cache,
    /// A stream with consumer groups.
    Streams,
    /// A job queue with BullMQ.
    Jobs,
    /// `raft verify`, a search of the logs for alarms, and a comparison of the nodes' data.
    Audit,
    /// Backups and an archive, which are restored.
    Backups,
}

impl Kind {
    /// Returns the workload with this name.
    ///
    /// # Errors
    /// Lists the names, if this is none of them.
    pub fn named(name: &str) -> Result<Kind, String> {
        by_name(&NAMES, name)
    }

    /// Returns the settings that the workload needs on all nodes.
    pub(super) fn settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Kind::Growth => &[("RAFT_STORAGE_RETENTION_SIZE", growth::RETENTION)],
            // Small enough that the loads reach the limits of the data and of the clients' buffers.
            Kind::Heavy => &[("RAFT_MEMORY", "512MiB")],
            Kind::Cache => &[("RAFT_MAXMEMORY", "4MiB"), ("RAFT_MAXMEMORY_POLICY", "volatile-lru")],
            _ => &[],
        }
    }

    /// Starts the workload. Returns nothing if its threads make all checks by themselves.
    pub(super) fn start(self, run: &mut Run) -> Result<Option<Box<dyn Workload>>> {
        Ok(Some(match self {
            Kind::Growth => Box::new(growth::start(run)),
            Kind::History => Box::new(history::start(run)),
            Kind::Availability => Box::new(availability::Check::default()),
            Kind::Counts => Box::new(counts::start(run, false)),
            Kind::Sessions => Box::new(counts::start(run, true)),
            Kind::Bystanders => Box::new(bystanders::Bystanders::default()),
            Kind::Heavy => Box::new(heavy::start(run)?),
            Kind::Counters => Box::new(counters::start(run)),
            Kind::Jobs => Box::new(jobs::start(run)?),
            Kind::Audit => Box::new(audit::Audit),
            Kind::Backups => Box::new(backups::start(run)),
            Kind::Cache | Kind::Streams => {
                let start = if self == Kind::Cache { cache::start } else { streams::start };
                let addresses = run.application_addresses();
                return start(&mut run.threads, &addresses).map(|()| None);
            }
        }))
    }
}

/// The moments at which the runner calls a workload, in their order. An error ends the run.
pub(super) trait Workload {
    /// The fault of this round is about to begin.
    fn begin_round(&mut self, _: &mut Run, _: &Round) -> Result<()> {
        Ok(())
    }

    /// The cluster has reacted to the fault. Returns a note for the round's line of output.
    fn end_round(&mut self, _: &mut Run, _: &Round) -> Result<Option<String>> {
        Ok(None)
    }

    /// All nodes serve clients again.
    fn check_recovery(&mut self, _: &mut Run) -> Result<()> {
        Ok(())
    }

    /// The last round is over, and the workload must stop writing.
    fn stop(&mut self, _: &mut Run) -> Result<()> {
        Ok(())
    }

    /// All workloads have stopped, and the cluster is healthy.
    fn check_data(&mut self, _: &mut Run) -> Result<()> {
        Ok(())
    }

    /// The run ends. This is also called after a failure, when the cluster may not serve.
    fn conclude(&mut self, _: &mut Run) -> Result<()> {
        Ok(())
    }
}
