//! Members come, go and are replaced while clients write: how long each change takes, how long no
//! write is answered meanwhile, and whether an answered write is lost. All changes are made by the
//! commands that operators use.
//!
//! Writes are due at fixed times, and each counts up one of many keys. So that reads are checked as
//! well, a few more clients send all kinds of commands.

mod members;
mod report;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use benchmark::fill;
use client::{Client, Reply};
use testbed::history::History;
use testbed::load::{self, Keys, Load, Mix};
use testbed::{Builder, Cluster};

use crate::chaos;
use crate::cluster_options::TIMEOUT;

use members::Members;

pub use report::{Report, Step};

/// Number of nodes at first, and at the end.
pub const NODES: u16 = 3;
/// Number of nodes that join: two for a while, and one for each of the first nodes.
const JOIN: u16 = 2 + NODES;
/// Size of the values that fill the cluster, in bytes.
const SIZE: usize = 64;
/// Prefix of the keys that are counted up.
const COUNTED: &str = "writes";
/// Number of clients that count.
const CLIENTS: usize = 32;
/// Operations per second of the clients that send all kinds of commands.
const OTHERS: u64 = 200;
/// How long clients write before the first change.
const BEFORE: Duration = Duration::from_secs(2);

/// Settings of a run.
#[derive(Debug)]
pub struct Plan {
    /// The cluster to start, of [`NODES`] nodes.
    pub cluster: Builder,
    /// Number of writes that are due each second.
    pub writes: u64,
    /// Number of keys that the cluster holds before the first change.
    pub keys: u64,
    /// Whether the leader is killed during each replacement.
    pub kills: bool,
}

/// Runs a cluster as planned, and passes each step to `tell` when it is done. The nodes never
/// outlive the calling thread, however it ends.
///
/// # Errors
/// If the cluster cannot be created or filled. All other failures are in the report.
pub fn run(plan: &Plan, tell: &mut dyn FnMut(&Step)) -> Result<Report> {
    let mut cluster = plan.cluster.clone().room(JOIN).start()?;
    if plan.keys > 0 {
        tell(&fill(&mut cluster, plan.keys)?);
    }
    let (history, addresses) = (History::new(), cluster.addresses_to_come());
    let writes = Load::start(&history, addresses.clone(), writes(plan.writes));
    let others = Load::start(&history, addresses, others());
    let mut longest_pause = Duration::ZERO;
    let mut tell = |step: Step| {
        longest_pause = longest_pause.max(step.pause.unwrap_or_default());
        tell(&step);
    };
    let mut members =
        Members { cluster: &mut cluster, writes: &writes, kills: plan.kills, tell: &mut tell };
    let changed = members.change(BEFORE);
    longest_pause = longest_pause.max(writes.take_longest_gap());
    let (writes, others) = (writes.stop(), others.stop());
    let sums = changed.and_then(|()| {
        cluster.wait_until_all_follow()?;
        chaos::read_everything(&cluster.members()[0], &history)?;
        cluster.members().iter().map(|address| sum(address)).collect()
    });
    let findings = history.verify();
    let mut report =
        Report { writes, others, longest_pause, sums: Vec::new(), findings, failures: Vec::new() };
    match sums {
        Ok(sums) => report.sums = sums,
        Err(error) => report.failures.push(format!("{error:#}")),
    }
    report.check();
    Ok(report)
}

fn writes(rate: u64) -> load::Plan {
    let keys = Keys { prefix: COUNTED.into(), groups: 32, fresh_after: 8_000 };
    let (rate, steady) = (Some(rate), true);
    load::Plan {
        clients: CLIENTS,
        pipeline: 8,
        keys,
        rate,
        steady,
        ..load::Plan::new(Mix::Increments, "", 1)
    }
}

fn others() -> load::Plan {
    let keys = Keys { prefix: "others".into(), groups: 6, fresh_after: 1_000 };
    let rate = Some(OTHERS);
    load::Plan { clients: 4, pipeline: 3, keys, rate, ..load::Plan::new(Mix::Everything, "", 1) }
}

/// Gives the cluster this many keys.
fn fill(cluster: &mut Cluster, keys: u64) -> Result<Step> {
    let start = Instant::now();
    let (leader, ..) = cluster.wait_for_leader(start)?;
    let value = "v".repeat(SIZE);
    let commands = (0..keys).map(|key| vec!["SET".into(), format!("filled:{key}"), value.clone()]);
    fill::all(cluster.node(leader).address.parse()?, SIZE, commands, |_| ())?;
    cluster.wait_until_all_follow()?;
    let what = format!("{keys} keys written");
    Ok(Step { what, took: start.elapsed(), pause: None, refused: None })
}

/// Returns the sum of all keys that were counted up, as read through this node.
fn sum(address: &str) -> Result<i64> {
    let mut client = Client::connect(address, TIMEOUT)?;
    let mut ask = |words: &[Vec<u8>]| match client.call(words) {
        Ok(Reply::Array(values)) => Ok(values),
        other => Err(anyhow!("{address}: the final values were answered by {other:?}")),
    };
    let text = |reply| match reply {
        Reply::Bulk(text) => Ok(text),
        other => bail!("{address}: a counted key holds {other:?}"),
    };
    let keys = ask(&[b"KEYS".into(), format!("{COUNTED}:*").into_bytes()])?;
    let keys = keys.into_iter().map(text).collect::<Result<Vec<_>>>()?;
    let values = ask(&[vec![b"MGET".into()], keys].concat())?;
    let number = |value| String::from_utf8(text(value)?)?.parse::<i64>().context("a counted key");
    values.into_iter().map(number).sum()
}
