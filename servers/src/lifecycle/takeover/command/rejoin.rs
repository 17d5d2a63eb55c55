//! `raft takeover --rejoin`.

use std::collections::BTreeSet;

use messages::ClusterId;

use super::view::{Decision, View};
use super::{Host, Role, Step, request_step};
use crate::lifecycle::takeover::Request;

/// Returns whether the cluster of `host` has replaced the cluster of `other`.
pub(super) fn replaces(host: &Host, other: &Host) -> bool {
    let abandons =
        |it: &Host, cluster| it.takeover_state.abandoned.contains(&(it.cluster, cluster));
    let abandoned = other.takeover_state.abandoned_for(other.cluster).collect();
    other.stopped_for() == Some(host.cluster)
        || (host.supersedes(other.cluster, &abandoned) && !abandons(other, host.cluster))
        || (abandons(host, other.cluster) && !abandons(other, host.cluster))
}

/// Returns the cluster that the other nodes are to join. It must have a leader to admit them.
pub(super) fn target(hosts: &[Host]) -> Result<ClusterId, String> {
    let active = hosts.iter().filter(|host| host.has_entries() && host.stopped_for().is_none());
    let is_replaced = |host: &&Host| active.clone().any(|other| replaces(other, host));
    let has_replaced = |host: &&Host| {
        !host.superseded.is_empty()
            || host.takeover_state.abandoned_for(host.cluster).next().is_some()
    };
    let winners = active.clone().filter(|host| !is_replaced(host)).filter(has_replaced);
    let serving = BTreeSet::from_iter(winners.clone().filter(|it| it.serves).map(|it| it.cluster));
    match (Vec::from_iter(serving).as_slice(), winners.clone().next()) {
        ([only], _) => Ok(*only),
        ([one, other, ..], _) => Err(format!(
            "both cluster {:016x} and cluster {:016x} are serving clients. Stop the nodes of the \
             one that you do not want",
            one.0, other.0
        )),
        ([], Some(host)) => Err(format!(
            "cluster {:016x} has no leader, so no node can join it. Start most of its voters; or \
             shut all of them down, and see --resume",
            host.cluster.0
        )),
        ([], None) => {
            Err("no node of a successor cluster responds at any member's address".to_owned())
        }
    }
}

impl View<'_> {
    pub(super) fn rejoin(self) -> Decision {
        let to = self.command.cluster;
        let Some(leader) = self.serving_leader(to) else {
            return Ok(Step::Wait(format!("cluster {:016x} has elected a leader", to.0)));
        };
        let is_left = |host: &&Host| {
            host.cluster != to
                && self.is_included(host.name())
                && host.role() != Some(Role::Other)
                && (host.role().is_some() || !host.has_entries())
                && self.hosts_in(to).any(|it| replaces(it, host))
        };
        let left = self.hosts.iter().filter(is_left);
        if let Some(name) = left.clone().find(|host| host.is_outdated).map(Host::name) {
            return Err(format!(
                "node {name} runs a version that is too old for cluster {:016x}. Restart it with \
                 this version, or add --without {name}",
                to.0
            ));
        }
        let join = |host: &Host| {
            let (from, votes) = (host.cluster, self.votes_in(host.name(), leader));
            let hosts = leader.addresses.clone();
            (host.name().to_owned(), Request::Join { from, to, votes, up_to: None, hosts })
        };
        if let Some(step) = request_step(left.map(join)) {
            return Ok(step);
        }
        // A host that is neither listed nor a member any more is not expected back.
        let is_expected = |name: &&String| self.hosts.iter().any(|it| it.listed.contains(*name));
        let sites = self.hosts_in(to).flat_map(|host| &host.sites).flatten().filter(is_expected);
        let mut names = BTreeSet::from_iter(sites.cloned());
        if names.is_empty() && leader.groups.is_empty() {
            names.clone_from(&leader.listed);
        }
        names.extend(leader.with_role(Role::Standby));
        names.retain(|name| {
            self.is_included(name)
                && leader.members.get(name).is_none_or(|role| *role == Role::Standby)
                && self.all().all(|host| host.name() != name || host.kind.holds_data())
                && self.named(name).is_none_or(|host| host.role() != Some(Role::Other))
        });
        names.extend(self.command.requested_nodes.iter().cloned());
        if let Some(stranger) =
            names.iter().filter_map(|it| self.named(it)).find(|it| it.cluster != to)
        {
            let name = stranger.name();
            return Err(format!(
                "node {name} is not a voter or standby of a cluster that this one has replaced. \
                 Add --without {name}, and start it with an empty data directory"
            ));
        }
        if names.is_empty() {
            if let Some(witness) = self.all().find(|it| it.cluster != to && !it.kind.holds_data()) {
                return Err(format!(
                    "node {} is a witness, which cannot rejoin with its files. Start it with an \
                     empty data directory",
                    witness.name()
                ));
            }
            return Err(
                "no node of a superseded cluster responds; specify one with --at".to_owned()
            );
        }
        self.await_members(leader, &names)
    }
}
