//! `raft takeover --rejoin`.

use std::collections::BTreeSet;

use messages::{ClusterId, NodeKind};

use super::view::{Decision, View};
use super::{Host, Role, Step, request_step};
use crate::Request;

/// Returns the cluster that the other nodes are to join. It must have a leader to admit them.
pub(super) fn target(hosts: &[Host]) -> Result<ClusterId, String> {
    let heard = hosts.iter().filter(|host| host.has_entries());
    let lineages = heard.clone().map(|host| &host.lineage);
    let winners = heard.filter(|host| host.lineage.informed_by(lineages.clone()).is_chosen());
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
                && (host.role() != Some(Role::Other) || host.kind == NodeKind::Witness)
                && (host.role().is_some() || !host.has_entries())
                && self.informed(&host.lineage).successor() == Some(to)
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
        // A repeated command reports the witness that an earlier one has told to join.
        let is_told =
            |it: &&Host| it.takeover_state.succession.as_ref().is_some_and(|it| it.to == to);
        let witnesses = self.empty.iter().filter(is_told).filter(|it| it.kind == NodeKind::Witness);
        names.extend(witnesses.map(|it| it.name().to_owned()).filter(|it| self.is_included(it)));
        if names.is_empty() {
            return Err(
                "no node of a superseded cluster responds; specify one with --at".to_owned()
            );
        }
        self.await_members(leader, &names)
    }
}
