//! Finds the serving clusters that a restored cluster would stop, although the restore does not
//! replace them. Their nodes cannot always tell a copy from a successor, so the restore must refuse.

use std::collections::BTreeSet;

use backup::output::with_unchanged_note;
use console::exit::{self, Failure};
use console::text;
use messages::{ClusterId, Supersession};
use servers::lifecycle::takeover::command::Host;
use servers::lifecycle::takeover::{Plan, RunningNodeFacts, Summary};

use super::hosts::{Answer, Hosts};

/// Fails if a restore host by host would stop a bystander among `hosts`. The restored cluster gets
/// the entries `inherited`, and runs at the addresses `listed`. `own` is the cluster of the data
/// directory.
pub fn refuse_by_host(
    inherited: &BTreeSet<Supersession>,
    hosts: &Hosts,
    listed: &BTreeSet<String>,
    own: Option<ClusterId>,
) -> Result<(), Failure> {
    // Every listed host must be restored. If a cluster still has a leader elsewhere after that, the
    // restore of the last host sees it.
    let is_replaced = |host: &Host| {
        let nodes = hosts.answers.iter();
        let nodes =
            nodes.filter(|node| node.host(None).is_some_and(|it| it.cluster == host.cluster));
        let mut addresses = nodes.flat_map(Answer::known_addresses);
        addresses.any(|(name, at)| host.leader.as_deref() == Some(name) && listed.contains(at))
            || (listed.is_empty() && own == Some(host.cluster))
    };
    let superseded = inherited.iter().map(|it| it.old).collect();
    refuse(&superseded, inherited, &hosts.answers, is_replaced)
}

/// Fails if the plan of `raft restore --cluster` would stop a bystander among `hosts`, or at the
/// addresses that they or the source have `recorded`.
pub fn refuse_plan(plan: &Plan, hosts: &Hosts, recorded: &BTreeSet<String>) -> Result<(), Failure> {
    let Some(upload) = &plan.upload else { return Ok(()) };
    let mut addresses = recorded.clone();
    for state in hosts.states() {
        addresses.extend(state.addresses());
    }
    addresses.retain(|address| hosts.answers.iter().all(|node| node.address != *address));
    let others = Hosts::at(&Vec::from_iter(addresses));
    let replaced = Supersession::not_inherited(&plan.replaces, &upload.inherited);
    let nodes = hosts.answers.iter().chain(&others.answers);
    refuse(&plan.replaces, &upload.inherited, nodes, |host| replaced.contains(&host.cluster))
}

fn refuse<'a>(
    superseded: &BTreeSet<ClusterId>,
    inherited: &BTreeSet<Supersession>,
    nodes: impl IntoIterator<Item = &'a Answer>,
    is_replaced: impl Fn(&Host) -> bool,
) -> Result<(), Failure> {
    for node in nodes {
        let Some(host) = node.host(None) else { continue };
        let serves = host.leader.is_some() && host.takeover_state.stop_of(host.cluster).is_none();
        if !serves || is_replaced(&host) || !would_stop(&host, superseded, inherited) {
            continue;
        }
        let why = match superseded.contains(&host.cluster) {
            true => "since it was superseded earlier",
            false => "since it would take the restored cluster for a rival",
        };
        let text = format!(
            "cluster {:016x} is serving, with node {} at {}, and the restored cluster would stop \
             it, {why}. To keep it, use `raft import` instead, or restore on other hosts with \
             another secret. To stop it, add --supersede",
            host.cluster.0,
            host.name(),
            node.address
        );
        return Err(with_unchanged_note(Failure::new(exit::FAILED, text::plain(&text))));
    }
    Ok(())
}

/// Returns whether the node would stop on meeting a restored cluster with these sets. It presumes
/// that the node has no leader then, as after a restart, so that it yields to any rival.
fn would_stop(
    host: &Host,
    superseded: &BTreeSet<ClusterId>,
    inherited: &BTreeSet<Supersession>,
) -> bool {
    let summary = &Summary::default();
    let own = RunningNodeFacts {
        cluster: host.cluster,
        superseded: &host.superseded,
        inherited: &host.inherited,
        voters: 0,
        has_leader: false,
        summary,
    };
    let restored = RunningNodeFacts {
        // Its ID is not chosen yet, and will differ from all others.
        cluster: ClusterId::default(),
        superseded,
        inherited,
        has_leader: true,
        ..own
    };
    host.takeover_state.after_round(own, &[restored]).successor_of(host.cluster).is_some()
}
