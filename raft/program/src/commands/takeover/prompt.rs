//! Explains the steps of a takeover to the operator, before the requests are sent to the nodes.

use std::collections::BTreeSet;

use backup::selection::until::time;
use messages::{ClusterId, LogPosition, NodeKind};
use servers::os::clock;
use states::WallTime;
use succession::command::{Goal, Host, agreed_clock};
use succession::{Plan, Request};

use super::hosts::Hosts;
use super::replacement::Replacement;

/// What an operator has to agree to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consent {
    /// These nodes form a new cluster.
    Successor(BTreeSet<String>),
    /// These nodes form a new cluster with this state.
    Replacement(BTreeSet<String>, u64),
    /// This node quarantines its files, and joins this cluster.
    Join(String, ClusterId),
    /// This empty node joins. The operator is asked only if there was no earlier confirmation.
    JoinEmpty(String),
    /// An unfinished takeover, or a successor cluster, is abandoned.
    Abandon,
    /// The old cluster is chosen again.
    Resume,
}

/// Returns what these requests need consent for, each with the lines that explain it.
pub fn explain(
    orders: &[(String, Request)],
    hosts: &Hosts,
    replacement: Option<&Replacement>,
    goal: Goal,
) -> Vec<(Consent, Vec<String>)> {
    let facts = hosts.facts();
    let explain = |(name, request): &(String, Request)| {
        let host = facts.iter().find(|host| host.name() == name)?;
        let successor = |plan: &Plan| explain_plan(plan, hosts, replacement);
        Some(match request {
            Request::Prepare(plan) => successor(plan),
            Request::Enter { from, .. } => successor(host.takeover_state.accepted_plan(*from)?),
            Request::Yield { .. } => return None,
            Request::Join { to, .. } if host.is_empty => {
                let line = format!("node {name} is empty, and joins cluster {:016x}", to.0);
                (Consent::JoinEmpty(name.clone()), vec![line])
            }
            Request::Join { from, to, votes, .. } => {
                let part = match host.kind {
                    NodeKind::Witness => "its witness",
                    _ if *votes => "a voter",
                    _ => "a standby",
                };
                let mut lines = vec![format!(
                    "node {name} gives up the data of cluster {:016x} for that of cluster {:016x}, \
                     and joins it as {part}. Its old files stay in aside-N",
                    from.0, to.0
                )];
                let newest = facts.iter().filter(|it| it.cluster == *to).max_by_key(|it| it.last);
                lines.push(format!("    given up: {}", describe(host, hosts)));
                lines.extend(newest.map(|it| {
                    format!("    kept: {}, at {}", describe(it, hosts), it.contact.client)
                }));
                (Consent::Join(name.clone(), *to), lines)
            }
            Request::Resume { cluster, .. } if goal == Goal::Resume => {
                let line = format!(
                    "cluster {:016x} is chosen to serve. Any cluster that has replaced it stops when \
                     it hears of that. Until then it may acknowledge writes, which are lost",
                    cluster.0
                );
                (Consent::Resume, vec![describe(host, hosts), line])
            }
            Request::Return { .. } | Request::Withdraw { .. } | Request::Resume { .. } => {
                let line = "the nodes abandon the earlier takeover, and keep or restore the data \
                     that they had before it\nif that takeover's new cluster is running on \
                     unreachable hosts, it acknowledges writes until it reaches these nodes, and \
                     those writes are lost";
                (Consent::Abandon, vec![line.to_owned()])
            }
        })
    };
    orders.iter().filter_map(explain).collect()
}

/// Returns what a plan needs consent for, with the lines that explain it.
pub fn explain_plan(
    plan: &Plan,
    hosts: &Hosts,
    replacement: Option<&Replacement>,
) -> (Consent, Vec<String>) {
    let Some(upload) = &plan.upload else {
        return (Consent::Successor(plan.names()), explain_takeover(plan, hosts, &hosts.facts()));
    };
    let mut lines = match replacement.filter(|it| it.source.state == upload.state) {
        Some(replacement) => explain_replacement(plan, hosts, replacement),
        None => vec!["an interrupted restore or recovery is completed".to_owned()],
    };
    let voters = BTreeSet::from_iter(plan.voters.iter().map(|voter| voter.name.clone()));
    let standbys = &plan.names() & &plan.sites[1];
    let learners = &(&plan.names() - &voters) - &standbys;
    let roles = [("voters", voters), ("standbys", standbys), ("learners", learners)];
    let roles = roles.iter().filter(|(_, names)| !names.is_empty());
    let roles = Vec::from_iter(roles.map(|(role, names)| format!("{role}: {}", list(names))));
    lines.push(format!("the new cluster has the {}", roles.join("; ")));
    if !upload.old_hosts.is_empty() {
        lines.push(format!(
            "left out: the old nodes at {}. Keep them shut down: they stop when they reach the new \
             cluster, but only if it has a cluster.secret or peer TLS",
            list(&upload.old_hosts)
        ));
    }
    (Consent::Replacement(plan.names(), upload.state), lines)
}

fn explain_replacement(plan: &Plan, hosts: &Hosts, replacement: &Replacement) -> Vec<String> {
    let (facts, names) = (hosts.facts(), plan.names());
    let taking_part = Vec::from_iter(facts.iter().filter(|host| names.contains(host.name())));
    let mut lines = Vec::from_iter(taking_part.iter().map(|host| describe(host, hosts)));
    let (moment, from) = (time(replacement.moment), replacement.source.cluster);
    let is_related = |host: &&Host| host.lineage.clusters().any(|known| known == from);
    lines.push(match taking_part.iter().find(|host| !host.is_empty) {
        _ if plan.continues_log() => format!(
            "the new cluster has the writes up to {moment}. Acknowledged writes that only the lost \
             disks had are lost"
        ),
        None => format!("the new cluster has the writes up to {moment}; any later ones are lost"),
        Some(_) if taking_part.iter().any(is_related) => format!(
            "the cluster goes back to {moment}: all later writes are lost, including those that \
             clients make from now until the switch"
        ),
        Some(host) => format!(
            "all data of cluster {:016x} is lost, and replaced by that of another cluster up to \
             {moment}",
            host.cluster.0
        ),
    });
    if !plan.continues_log() {
        let old = taking_part.iter().filter(|host| !host.is_empty).map(|host| host.cluster);
        let source = (from, plan.lineage().predecessors.contains(&from));
        let stops_source = replacement.source.superseded.is_some();
        lines.push(describe_effect(&old.collect(), source, stops_source));
    }
    lines.extend(replacement.users.as_ref().map(|users| users.text.to_owned()));
    lines.push(
        "keys whose TTL has passed since then expire. Each node keeps its old files in aside-N"
            .to_owned(),
    );
    lines
}

/// Says which clusters a restore stops. `replaced` are those of the data directories. The source's
/// cluster comes with whether the restored one continues its service.
pub fn describe_effect(
    replaced: &BTreeSet<ClusterId>,
    (source, continues): (ClusterId, bool),
    supersedes: bool,
) -> String {
    let ids = list(&replaced.iter().map(|it| format!("{:016x}", it.0)).collect());
    let of_source = match source {
        ClusterId(0) => String::new(), // a file of Redis
        ClusterId(id) => format!(
            ". If the source's cluster {id:016x} runs elsewhere, both will serve; --supersede would stop it"
        ),
    };
    match (supersedes, replaced.is_empty()) {
        (true, _) => format!(
            "cluster {:016x} will stop, and so will any that has replaced it, wherever they hear of the restored one",
            source.0
        ),
        (false, true) => format!("this is a copy, so no cluster will stop{of_source}"),
        (false, false) if continues => {
            format!("cluster {ids} will stop, and the restored one takes its place")
        }
        (false, false) => format!("cluster {ids} will stop, but no other{of_source}"),
    }
}

/// Returns the time of a node's last entry, in microseconds since 1970.
fn last_write_time(host: &Host, hosts: &Hosts) -> u64 {
    hosts.named(host.name()).and_then(|answer| answer.state()).map_or(0, |state| state.written_us)
}

fn explain_takeover(plan: &Plan, hosts: &Hosts, facts: &[Host]) -> Vec<String> {
    let names = plan.names();
    let taking_part = Vec::from_iter(facts.iter().filter(|host| names.contains(host.name())));
    let old = Vec::from_iter(taking_part.iter().filter(|host| host.cluster == plan.from));
    let mut lines = Vec::from_iter(old.iter().map(|host| describe(host, hosts)));
    let others = facts.iter().filter(|it| it.cluster == plan.from && !names.contains(it.name()));
    lines.extend(others.map(|host| describe(host, hosts) + ", and does not take part"));
    lines.push(format!(
        "a new cluster of {} starts from the data of node {}; later writes are lost",
        list(&names),
        plan.voters[0].name
    ));
    if let Some(since) = old.iter().map(|host| last_write_time(host, hosts)).max() {
        let ahead = agreed_clock(taking_part.iter().map(|host| host.clock_ahead));
        let jump = clock::wall().0.saturating_add_signed(ahead).saturating_sub(since) / 1_000_000;
        lines.push(format!(
            "the cluster's time jumps forward by {jump} s, and keys with a shorter TTL expire"
        ));
    }
    let empty = facts.iter().filter(|host| host.is_empty && plan.sites[0].contains(host.name()));
    lines.extend(empty.clone().map(|host| describe(host, hosts) + ", and joins it afterwards"));
    let empty = BTreeSet::from_iter(empty.map(|host| host.name().to_owned()));
    let left_out = &(&plan.sites[0] - &names) - &empty;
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
        format!("cluster {:016x} will stop. Its voters keep serving until they reach the new cluster, and stop only if they have \
         a cluster.secret or peer TLS: keep them shut down, or keep clients away from them", plan.from.0),
    );
    lines
}

fn describe(host: &Host, hosts: &Hosts) -> String {
    if host.is_empty || host.last == LogPosition::ZERO {
        return format!("node {} is empty", host.name());
    }
    let written = last_write_time(host, hosts);
    let ago = clock::wall().0.saturating_sub(written) / 1_000_000;
    let doubt = if host.is_intact { "" } else { ", but its data or files have failed a check" };
    let (name, written, last) = (host.name(), time(WallTime(written)), host.last);
    let (index, term) = (last.index.0, last.term.0);
    format!("node {name} has the writes up to {written}, {ago} s ago (entry {index}@{term}){doubt}")
}

fn list(names: &BTreeSet<String>) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
}
