//! Clients increment one key. Afterwards, no acknowledged increment may be missing. In sessions, the
//! outcome of each increment must become known; without sessions, none is sent twice. All replies
//! stay in memory, so this is a workload for minutes.

mod checks;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use client::{Client, Reply};
use linearizability::kv;
use testbed::history::History;
use testbed::load::{self, Load, Mix};

pub use checks::{out_of_bounds, violations};

use super::{Round, Run, Workload};
use crate::chaos::faults::Fault;
use crate::chaos::kinds::DISK_FULL;
use crate::cluster_options::TIMEOUT;

const CLIENTS: usize = 8;
/// Number of increments that must be acknowledged after each recovery.
const PER_ROUND: u64 = 400;
/// Permitted outcomes of an increment, and of the messages of a session.
const USUAL: [&str; 10] = [
    "ok",
    "UNCERTAIN",
    "CLUSTERDOWN",
    "LOADING",
    "TRYAGAIN",
    "no answer",
    "not sent",
    "not applied",
    "lost",
    "repeated",
];

pub(super) struct Counts {
    name: &'static str,
    uses_sessions: bool,
    history: Arc<History>,
    load: Option<Load>,
    outcomes: BTreeMap<String, u64>,
}

pub(super) fn start(run: &Run, sessions: bool) -> Counts {
    let (name, history) = (if sessions { "sessions" } else { "counts" }, History::new());
    let plan =
        load::Plan { clients: CLIENTS, sessions, ..load::Plan::new(Mix::Increments, name, 1) };
    let load = Some(Load::start(&history, run.cluster.addresses(), plan));
    Counts { name, uses_sessions: sessions, history, load, outcomes: BTreeMap::new() }
}

impl Counts {
    fn await_increments(&self, run: &mut Run, increments: u64) -> Result<()> {
        let load = self.load.as_ref().expect("it runs until the last round is over");
        load.wait_for(load.report().acknowledged + increments, run.cluster.inner())
    }
}

impl Workload for Counts {
    /// The clients must make progress before a killed leader returns.
    fn end_round(&mut self, run: &mut Run, round: &Round) -> Result<Option<String>> {
        if round.fault == Fault::KillLeader {
            self.await_increments(run, PER_ROUND / 4)?;
        }
        Ok(None)
    }

    fn check_recovery(&mut self, run: &mut Run) -> Result<()> {
        self.await_increments(run, PER_ROUND)
    }

    fn stop(&mut self, run: &mut Run) -> Result<()> {
        let Some(load) = self.load.take().map(Load::stop) else { return Ok(()) };
        run.say(&format!("{}: {load}", self.name));
        self.outcomes = load.outcomes;
        let disks_fill = run.plan.profile.random_kinds().contains(DISK_FULL);
        let is_usual = |word: &str| USUAL.contains(&word) || (disks_fill && word == "OOM");
        let wrong = self.outcomes.keys().find(|word| !is_usual(word));
        ensure!(wrong.is_none(), "{}: an increment was answered with {wrong:?}", self.name);
        Ok(())
    }

    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        let count = |word| self.outcomes.get(word).copied().unwrap_or(0);
        let replies = self.history.events().into_iter().filter_map(|it| it.operation.replies);
        let answers = Vec::from_iter(replies.flatten().filter_map(|reply| match reply {
            kv::Reply::Integer(answer) => Some(answer),
            _ => None,
        }));
        ensure!(answers.len() as u64 == count("ok"), "{}: a reply was no number", self.name);
        let key = self.history.keys(b"").pop_first().context("nothing was counted")?;
        let finals = run.operator.addresses.iter().map(|address| read(address, &key));
        let finals = finals.collect::<Result<Vec<_>>>()?;
        let (uncertain, was_interrupted) = if self.uses_sessions {
            (0, count("lost") > 0 && count("repeated") > 0)
        } else {
            let uncertain = count("UNCERTAIN") + count("no answer");
            (uncertain, uncertain > 0)
        };
        let violations = violations(&answers, uncertain, &finals);
        ensure!(violations.is_empty(), "{}: {}", self.name, violations.join("; "));
        let killed_all = run.report.faults.contains_key(Fault::KillAll.name());
        ensure!(was_interrupted || !killed_all, "{}: the kills interrupted no client", self.name);
        Ok(())
    }

    fn conclude(&mut self, run: &mut Run) -> Result<()> {
        self.stop(run)
    }
}

/// Returns the value of a counter, as read through one node.
pub(super) fn read(address: &str, key: &[u8]) -> Result<i64> {
    match Client::connect(address, TIMEOUT)?.call(&[b"GET", key])? {
        Reply::Bulk(value) => Ok(String::from_utf8(value)?.parse()?),
        Reply::Nil => Ok(0),
        other => bail!("{address} answers GET {} with {other:?}", key.escape_ascii()),
    }
}
