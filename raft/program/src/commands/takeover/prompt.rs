//! What the operator is told before the nodes get their requests.

use std::collections::BTreeSet;

use backup::selection::until::time;
use messages::ClusterId;
use servers::lifecycle::takeover::command::{Host, agreed_clock};
use servers::lifecycle::takeover::{Plan, Request};
use servers::os::clock;
use states::WallTime;

use super::hosts::Hosts;

/// What an operator has to agree to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consent {
    /// These nodes form a new cluster.
    Successor(BTreeSet<String>),
    /// This node gives up its files for this cluster.
    Join(String, ClusterId),
    /// An unfinished takeover or a successor is given up.
    GiveUp,
}

/// Returns what these requests need consent for, each with the lines that explain it.
pub fn explain(orders: &[(String, Request)], hosts: &Hosts) -> Vec<(Consent, Vec<String>)> {
    let facts = hosts.facts();
    let explain = |(name, request): &(String, Request)| {
        let host = facts.iter().find(|host| host.name() == name)?;
        let successor =
            |plan: &Plan| (Consent::Successor(plan.names()), of_plan(plan, hosts, &facts));
        Some(match request {
            Request::Prepare(plan) => successor(plan),
            Request::Enter { from, .. } => successor(host.marks.accepted(*from)?),
            Request::Join { from, to, votes, .. } => {
                let part = if *votes { "voter" } else { "standby" };
                let line = format!(
                    "node {name} quarantines its files of cluster {:016x}, and joins cluster \
                     {:016x} as a {part}",
                    from.0, to.0
                );
                (Consent::Join(name.clone(), *to), vec![line])
            }
            Request::Return { .. } | Request::Withdraw { .. } | Request::Resume { .. } => {
                let line = "the nodes abandon the earlier takeover, and keep or restore the data \
                     that they had before it\nif that takeover's new cluster is running on \
                     unreachable hosts, it acknowledges writes until it reaches these nodes, and \
                     those writes are lost";
                (Consent::GiveUp, vec![line.to_owned()])
            }
        })
    };
    orders.iter().filter_map(explain).collect()
}

fn of_plan(plan: &Plan, hosts: &Hosts, facts: &[Host]) -> Vec<String> {
    let names = plan.names();
    let taking_part = Vec::from_iter(facts.iter().filter(|host| names.contains(host.name())));
    let written = |host: &Host| hosts.named(host.name()).map_or(0, |it| it.state.written_us);
    let old = Vec::from_iter(taking_part.iter().filter(|host| host.cluster == plan.from));
    let mut lines = Vec::from_iter(old.iter().map(|host| describe(host, written(host))));
    lines.push(format!(
        "a new cluster of {} starts from the data of node {}; later writes are lost",
        list(&names),
        plan.voters[0].name
    ));
    if let Some(since) = old.iter().map(|host| written(host)).max() {
        let ahead = agreed_clock(taking_part.iter().map(|host| host.clock_ahead));
        let jump = clock::wall().0.saturating_add_signed(ahead).saturating_sub(since) / 1_000_000;
        lines.push(format!(
            "the cluster's time jumps forward by {jump} s, and keys with a shorter TTL expire"
        ));
    }
    let left_out = BTreeSet::from_iter(plan.sites[0].difference(&names).cloned());
    if !left_out.is_empty() {
        lines.push(format!(
            "left out: {}. Writes that only they have are lost, even if WAIT has confirmed them. \
             Keep them shut down: if they also take over, two clusters acknowledge writes until \
             they reach each other",
            list(&left_out)
        ));
    }
    let is_unknown = |name: &&String| {
        plan.sites.iter().all(|site| !site.contains(*name))
            && facts.iter().all(|host| host.name() != *name && !host.members.contains_key(*name))
    };
    let listed = taking_part.iter().flat_map(|host| &host.listed);
    let unknown = BTreeSet::from_iter(listed.filter(is_unknown).cloned());
    if !unknown.is_empty() {
        lines.push(format!(
            "listed, but unreachable and not in any of these logs: {}. If one of them was recently \
             added as a standby, it may have newer writes: start it first",
            list(&unknown)
        ));
    }
    lines.push(
        "the old voters keep serving until they reach the new cluster, and stop only if they have \
         a cluster.secret: keep them shut down, or keep clients away from them"
            .to_owned(),
    );
    lines
}

fn describe(host: &Host, written: u64) -> String {
    let ago = clock::wall().0.saturating_sub(written) / 1_000_000;
    let doubt = if host.is_intact { "" } else { ", but its data or files have failed a check" };
    let (name, written, last) = (host.name(), time(WallTime(written)), host.last);
    let (index, term) = (last.index.0, last.term.0);
    format!("node {name} has the writes up to {written}, {ago} s ago (entry {index}@{term}){doubt}")
}

fn list(names: &BTreeSet<String>) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
}
