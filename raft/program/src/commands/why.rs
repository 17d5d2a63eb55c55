//! `raft why-leader` and `raft why-no-leader`: tell in sentences how an election ended, from what
//! the nodes that answer remember. Must never claim more than they say.

mod sentences;

use std::thread;
use std::time::Duration;

use client::cluster::Cluster;
use client::history::Account;
use client::status::{self, ClusterStatus, TroubleStatus};
use client::{Client, Reply};
use console::exit::{self, Failure};
use console::print;

use self::sentences::{why_leader, why_no_leader};
use crate::options;

/// Maximum time to wait for a node. A slower one counts as silent.
const PATIENCE: Duration = Duration::from_secs(1);

/// Runs `raft why-leader`.
pub fn leader(options: options::Why) -> anyhow::Result<()> {
    let (status, accounts) = ask(options.at.as_deref())?;
    let Some(lines) = why_leader(&accounts, &status) else {
        return Err(Failure::new(exit::UNAVAILABLE, "no leader; see `raft why-no-leader`").into());
    };
    lines.iter().try_for_each(print::line)?;
    Ok(())
}

/// Runs `raft why-no-leader`.
pub fn no_leader(options: options::Why) -> anyhow::Result<()> {
    let (status, accounts) = ask(options.at.as_deref())?;
    if let Some(leader) = &status.leader {
        return Ok(print::line(format!("node {leader} leads, in term {}", status.term))?);
    }
    why_no_leader(&accounts, &status).iter().try_for_each(print::line)?;
    Ok(())
}

/// Tells why the cluster of the node at this address has its leader, or why it has none.
pub fn explain(address: &str) -> anyhow::Result<String> {
    let (status, accounts) = ask(Some(address))?;
    let lines = why_leader(&accounts, &status).unwrap_or_else(|| why_no_leader(&accounts, &status));
    Ok(lines.join("\n"))
}

/// Asks all members. Returns the status of one that knows the leader, if any does, with the
/// troubles of all, and what each that answers remembers.
fn ask(at: Option<&str>) -> anyhow::Result<(ClusterStatus, Vec<Account>)> {
    let first = status::ask(&mut Cluster::new(at)?)?;
    let answers: Vec<Option<(ClusterStatus, Account)>> = thread::scope(|scope| {
        let asked: Vec<_> =
            first.members.iter().map(|member| scope.spawn(|| ask_one(&member.address))).collect();
        asked.into_iter().map(|thread| thread.join().ok().flatten()).collect()
    });
    let ours = answers.into_iter().flatten().filter(|(status, _)| status.cluster == first.cluster);
    let (mut statuses, accounts): (Vec<ClusterStatus>, Vec<Account>) = ours.unzip();
    if !statuses.iter().any(|status| status.node == first.node) {
        statuses.push(first);
    }
    let troubles: Vec<TroubleStatus> =
        statuses.iter().flat_map(|status| status.troubles.clone()).collect();
    // What an old leader says is over when another one has been elected.
    let newest = statuses.into_iter().max_by_key(|status| (status.term, status.leader.is_some()));
    Ok((ClusterStatus { troubles, ..newest.expect("at least the first") }, accounts))
}

fn ask_one(address: &str) -> Option<(ClusterStatus, Account)> {
    let mut client = Client::connect(address, PATIENCE).ok()?;
    let mut json = |command: &str| match client.call(&[command]).ok()? {
        Reply::Bulk(json) => Some(json),
        _ => None,
    };
    let status = serde_json::from_slice(&json("RAFT.STATUS")?).ok()?;
    Some((status, serde_json::from_slice(&json("RAFT.HISTORY")?).ok()?))
}
