//! Clients send random commands and record what they see, which must be linearizable. A run with
//! too few operations must never pass.

mod record;

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use linearizability::Linearizability;
use linearizability::kv::Command;
use testbed::history::Connection;
use testbed::load::{self, Keys, Load, Mix};

use super::{Run, Workload};
use crate::chaos::runner::REPLY_TIMEOUT;

const CLIENTS: usize = 12;
/// Operations per second of all clients together.
const RATE: u64 = 1_500;
/// Minimum number of acknowledged operations per second. A run with fewer proves nothing.
const MIN_RATE: f64 = 100.0;
/// Maximum number of operations that the history keeps in memory.
const MAX_OPERATIONS: usize = 2_000_000;
/// How long clients continue after the last recovery.
const QUIET: Duration = Duration::from_secs(3);
/// Number of keys in each pipeline of the last reads.
const READ_AT_ONCE: usize = 50;

pub(super) struct Recorder {
    load: Option<Load>,
    stopped: Option<load::Report>,
}

pub(super) fn start(run: &Run) -> Recorder {
    let plan = load::Plan {
        clients: CLIENTS,
        pipeline: 3,
        keys: Keys { prefix: "chaos".into(), groups: 6, fresh_after: 4_000 },
        rate: Some(RATE),
        most: MAX_OPERATIONS,
        patience: run.plan.profile.longest + REPLY_TIMEOUT,
        seed: run.plan.seed,
        ..load::Plan::new(Mix::Everything, "", 1)
    };
    let load = Some(Load::start(&run.history, run.application_addresses(), plan));
    Recorder { load, stopped: None }
}

impl Workload for Recorder {
    fn stop(&mut self, _: &mut Run) -> Result<()> {
        thread::sleep(QUIET);
        self.stopped = self.load.take().map(Load::stop);
        Ok(())
    }

    /// Reads every key that was not yet read for the last time, so that lost writes are noticed.
    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        let (history, address) = (&run.history, &run.operator.addresses[0]);
        let reads = Vec::from_iter(history.keys(b"").into_iter().map(Command::Get));
        let mut connection =
            Connection::open(history, address, REPLY_TIMEOUT).context("the last reads")?;
        for some in reads.chunks(READ_AT_ONCE) {
            let (outcomes, result) = connection.pipeline(some);
            result.context("the last reads")?;
            let refused = outcomes.iter().find(|outcome| !outcome.is_answer());
            ensure!(refused.is_none(), "the last reads: {refused:?}");
        }
        Ok(())
    }

    fn conclude(&mut self, run: &mut Run) -> Result<()> {
        let load = self.load.take().map(Load::stop).or(self.stopped.take()).expect("it has run");
        let checked = run.history.verify().checked;
        println!(
            "history   {load}, in {:.1?}; no write for {:.1?} at most",
            load.time, load.longest_gap
        );
        println!("checked   {} operations on {} keys", checked.operations, checked.keys);
        run.report.acknowledged = load.acknowledged;
        let acknowledged = load.outcomes.get("ok").copied().unwrap_or(0);
        let failures = failures(&checked.verdict, acknowledged, load.time);
        if checked.verdict == Linearizability::Linearizable {
            println!("verdict   linearizable");
        }
        run.report.failures.extend(failures);
        // A later check may still fail, and the directory of a run that passes is deleted anyway.
        record::write_history(&run.plan.directory.join("history.txt"), &run.history.events())
    }
}

/// Returns a sentence if the history is not linearizable or could not be checked, and one if too
/// few operations were acknowledged in this time.
pub fn failures(verdict: &Linearizability, acknowledged: u64, time: Duration) -> Vec<String> {
    let mut failures = match verdict {
        Linearizability::Linearizable => Vec::new(),
        Linearizability::NotLinearizable(why) => vec![format!("not linearizable: {why}")],
        Linearizability::Unknown => vec!["the history is too large to check".into()],
    };
    let rate = acknowledged as f64 / time.as_secs_f64();
    if rate < MIN_RATE {
        failures.push(format!(
            "only {rate:.0} operations a second were acknowledged, {MIN_RATE} at least"
        ));
    }
    failures
}
