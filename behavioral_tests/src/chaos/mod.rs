//! Runs a cluster of real processes under real faults, and checks what its clients saw.
//!
//! - `cluster`: the nodes, their faults, and how each may end;
//! - `availability`: whether a healthy majority serves;
//! - `strace`, `small_disk`, `damage`, [`clock`]: faults of disks and clocks;
//! - [`kinds`], [`needs`]: the names of faults, and what they need of the machine;
//! - [`options`]: the choice of faults on a command line;
//! - `report`: the result of a run; `record`: its history as a text file.

mod availability;
pub mod clock;
mod cluster;
mod damage;
pub mod kinds;
pub mod needs;
pub mod options;
mod record;
mod report;
mod small_disk;
pub mod strace;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use linearizability::kv::Command;
use testbed::Builder;
use testbed::faults::{FaultTarget, FaultTiming, Faults};
use testbed::history::{Connection, History, Outcome};
use testbed::load::{self, Keys, Load, Mix};

pub(crate) use cluster::{FaultyCluster, Processes};
pub(crate) use small_disk::is_retained;

use availability::Availability;
pub use cluster::Ends;
pub use report::Report;

/// Segments are small, so that a disk is soon full, and the log often continues in a new file.
const SETTINGS: [(&str, &str); 1] = [("RAFT_STORAGE_SEGMENT", "1MiB")];
/// Number of clients.
const CLIENTS: usize = 12;
/// Operations per second of all clients together.
const RATE: u64 = 1_500;
/// Maximum number of operations that the history keeps in memory.
const MOST: usize = 2_000_000;
/// Maximum time to wait for an answer, in addition to the longest pause of a node.
const TIMEOUT: Duration = Duration::from_secs(7);
/// Maximum time after the last fault until all nodes serve clients again.
const RETURN: Duration = Duration::from_secs(20);
/// How long clients continue once all nodes serve them again.
const QUIET: Duration = Duration::from_secs(3);
/// Pause between two requests to a node that does not serve clients yet.
const PAUSE: Duration = Duration::from_millis(50);
/// Number of keys in each pipeline of the last reads.
const READ_AT_ONCE: usize = 50;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The cluster to start. Its data goes to `directory`.
    pub cluster: Builder,
    /// Directory for everything that the run leaves.
    pub directory: PathBuf,
    /// Seed from which faults and commands are drawn.
    pub seed: u64,
    /// How long there are faults.
    pub time: Duration,
    /// Longest duration of one fault.
    pub longest: Duration,
    /// Leaders' lease for reads.
    pub lease: Duration,
    /// Kinds of faults to leave out.
    pub without: BTreeSet<&'static str>,
}

/// Runs a cluster as planned and checks what its clients saw. Leaves a list of the faults in the
/// directory, and the history if anything failed. The nodes never outlive the calling thread,
/// however it ends.
///
/// # Errors
/// If the cluster cannot be created or never has a leader, or the history cannot be written. All
/// other failures are in the report.
pub fn run(plan: &Plan) -> Result<Report> {
    let further = kinds::FURTHER.into_iter().filter(|kind| !plan.without.contains(kind));
    let builder = plan.cluster.clone().directory(&plan.directory).links().settings(&SETTINGS);
    let history = History::new();
    let directory = plan.directory.clone();
    let mut cluster =
        FaultyCluster::start(&builder, directory, further.collect(), plan.lease, &history)?;
    let addresses = cluster.addresses();
    let load = Load::start(&history, addresses.clone(), load_plan(plan));
    let pace = FaultTiming {
        lasts: FaultTiming::default().lasts.start..plan.longest,
        ..FaultTiming::default()
    };
    let mut faults = Faults::new(plan.seed, pace).without(plan.without.clone());
    cluster.availability = Some(Availability::start(addresses.clone()));
    let harmed = harm(plan, &mut cluster, &mut faults);
    let longest_stall = cluster.availability.take().map(|it| it.longest_stall).unwrap_or_default();
    let returned = harmed.and_then(|()| await_return(&addresses, &mut cluster, &history));
    if returned.is_ok() {
        thread::sleep(QUIET);
    }
    let load = load.stop();
    let read = returned.and_then(|back| read_everything(&addresses[0], &history).map(|()| back));
    let ends = cluster.ends();
    let ended = cluster.end();
    let findings = history.verify();
    let mut failures = Vec::new();
    let back = read.map_err(|error| failures.push(format!("{error:#}"))).ok();
    failures.extend(ended.err().map(|error| format!("{error:#}")));
    let faults = faults.counts().clone();
    let mut report = Report { load, faults, ends, longest_stall, back, findings, failures };
    report.check();
    if !report.failures.is_empty() {
        record::write_history(&plan.directory.join("history.txt"), &history.events())?;
    }
    Ok(report)
}

fn load_plan(plan: &Plan) -> load::Plan {
    let keys = Keys { prefix: "chaos".into(), groups: 6, fresh_after: 4_000 };
    load::Plan {
        clients: CLIENTS,
        pipeline: 3,
        keys,
        rate: Some(RATE),
        most: MOST,
        patience: plan.longest + TIMEOUT,
        seed: plan.seed,
        ..load::Plan::new(Mix::Everything, "", 1)
    }
}

/// Causes faults until the time is over, and writes each with its time to a file.
fn harm(plan: &Plan, cluster: &mut FaultyCluster, faults: &mut Faults) -> Result<()> {
    let path = plan.directory.join("faults.txt");
    let mut file = File::create(&path).with_context(|| path.display().to_string())?;
    let mut written = Ok(());
    let harmed = faults.run(cluster, plan.time, &mut |text| {
        if written.is_ok() {
            written = writeln!(file, "{text}");
        }
    });
    written.with_context(|| path.display().to_string())?;
    harmed
}

/// Waits until every loss is repaired, and then until each node has accepted a write. Returns how
/// long the latter took.
pub(crate) fn await_return(
    addresses: &[String],
    cluster: &mut FaultyCluster,
    history: &Arc<History>,
) -> Result<Duration> {
    while cluster.has_loss() {
        cluster.check()?;
        thread::sleep(PAUSE);
    }
    let start = Instant::now();
    for (address, number) in addresses.iter().zip(1..) {
        while !takes_write(history, address) {
            cluster.check()?;
            let late = start.elapsed() > RETURN;
            ensure!(!late, "node {number} does not serve {RETURN:?} after all was healed");
            thread::sleep(PAUSE);
        }
    }
    Ok(start.elapsed())
}

fn takes_write(history: &Arc<History>, address: &str) -> bool {
    let Ok(mut connection) = Connection::open(history, address, TIMEOUT) else { return false };
    let (outcomes, _) = connection.pipeline(&[Command::Incr(b"returns".to_vec())]);
    outcomes.iter().all(Outcome::is_answer)
}

/// Reads every key that was not yet read for the last time, so that lost writes are noticed.
///
/// # Errors
/// If a read is not answered.
fn read_everything(address: &str, history: &Arc<History>) -> Result<()> {
    let reads: Vec<Command> = history.keys(b"").into_iter().map(Command::Get).collect();
    let mut connection = Connection::open(history, address, TIMEOUT).context("the last reads")?;
    for some in reads.chunks(READ_AT_ONCE) {
        let (outcomes, result) = connection.pipeline(some);
        result.context("the last reads")?;
        let refused = outcomes.iter().find(|outcome| !outcome.is_answer());
        ensure!(refused.is_none(), "the last reads: {refused:?}");
    }
    Ok(())
}
