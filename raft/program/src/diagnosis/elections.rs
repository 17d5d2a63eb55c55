//! Explains the outcome of an election, from the histories of the nodes that answer. Must never
//! claim more than those histories show.

pub mod sentences;

use std::collections::BTreeSet;

use client::Client;
use client::cluster::Cluster;
use client::history::Account;
use client::info::Info;
use client::status::{ClusterStatus, TroubleStatus};
use messages::NodeKind;

use self::sentences::{ClusterTraits, why_leader, why_no_leader};
use super::link_faults;
use super::survey::{self, NoAnswer, Survey};

/// Tells why the cluster of the node at this address has its leader, or why it has none.
pub fn explain(address: &str) -> anyhow::Result<String> {
    let Answers { status, accounts, traits } = ask(Some(address))?;
    let lines = why_leader(&accounts, &status)
        .unwrap_or_else(|| why_no_leader(&accounts, &status, &traits));
    Ok(lines.join("\n"))
}

/// The members' statuses and election histories.
pub struct Answers {
    /// The newest status, preferably from a node that knows the leader, with the warnings of all
    /// nodes.
    pub status: ClusterStatus,
    pub accounts: Vec<Account>,
    pub traits: ClusterTraits,
}

impl Answers {
    /// Tells why the cluster has no leader, unless it has one.
    pub fn why_no_leader(&self) -> Option<String> {
        let Answers { status, accounts, traits } = self;
        status.leader.is_none().then(|| why_no_leader(accounts, status, traits).join("\n"))
    }
}

/// Asks all members for their status and their history of elections.
pub fn ask(at: Option<&str>) -> anyhow::Result<Answers> {
    let mut cluster = Cluster::new(at)?;
    let first = survey::first_status(&mut cluster)?;
    Ok(ask_members(first, cluster.address()))
}

/// Like [`ask`], for the members of `first`, which came from `address`.
pub fn ask_members(first: ClusterStatus, address: &str) -> Answers {
    let Survey { answers, failures, kinds, .. } = survey::ask(&first, address, history);
    let (mut statuses, mut accounts, mut recovering) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (status, (account, is_recovering)) in answers {
        recovering.extend(is_recovering.then(|| status.node.clone()));
        statuses.push(status);
        accounts.push(account);
    }
    if !statuses.iter().any(|status| status.node == first.node) {
        statuses.push(first);
    }
    let traits = ClusterTraits {
        recovering,
        has_standbys: kinds.values().any(|kind| *kind == NodeKind::Standby),
        transports_differ: link_faults::transports_differ(&statuses),
    };
    let warnings: Vec<TroubleStatus> =
        statuses.iter().flat_map(|status| status.troubles.clone()).chain(failures).collect();
    // Use the status with the highest term, since a former leader's view is obsolete once another
    // has been elected.
    let newest = statuses.into_iter().max_by_key(|status| (status.term, status.leader.is_some()));
    let status = ClusterStatus { troubles: warnings, ..newest.expect("at least the first") };
    Answers { status, accounts, traits }
}

/// Returns a node's history, and whether it is recovering.
fn history(client: &mut Client) -> Result<(Account, bool), NoAnswer> {
    let account: Account = survey::json(client, "RAFT.HISTORY")?;
    let info = Info::ask(client, "raft").ok().flatten();
    let is_recovering = info.and_then(|info| info.number("raft_recovering")) == Some(1);
    Ok((account, is_recovering))
}
