//! Queries over the nodes' reports that all forms of the takeover command share.

use std::collections::BTreeSet;

use messages::{ClusterId, NodeKind, site_votes};

use super::{Command, Goal, Host, Role, Step, join_names, request_step};
use crate::{Lineage, Plan, Request, is_witness_useful};

/// The next step, or why the command is [blocked](Step::Blocked).
pub(super) type Decision = Result<Step, String>;

/// A command, together with the current reports of the nodes that answer.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub command: &'a Command,
    /// The nodes that belong to a cluster.
    pub hosts: &'a [Host],
    /// The nodes whose directories are empty.
    pub empty: &'a [Host],
}

impl<'a> View<'a> {
    /// Returns all nodes, including the empty ones.
    pub fn all(self) -> impl Iterator<Item = &'a Host> + Clone {
        self.hosts.iter().chain(self.empty)
    }

    pub fn is_empty(self, name: &str) -> bool {
        self.empty.iter().any(|host| host.name() == name)
    }

    /// Returns the nodes of a cluster.
    pub fn hosts_in(self, cluster: ClusterId) -> impl Iterator<Item = &'a Host> + Clone {
        self.hosts.iter().filter(move |host| host.cluster == cluster)
    }

    /// Returns the nodes of the cluster that is replaced or kept.
    pub fn old_cluster_hosts(self) -> impl Iterator<Item = &'a Host> + Clone {
        self.hosts_in(self.command.cluster)
    }

    pub fn named(self, name: &str) -> Option<&'a Host> {
        self.hosts.iter().find(|host| host.name() == name)
    }

    pub fn is_included(self, name: &str) -> bool {
        !self.command.without.contains(name)
    }

    /// Returns the node that is serving as the leader of `cluster`.
    pub fn serving_leader(self, cluster: ClusterId) -> Option<&'a Host> {
        self.hosts_in(cluster).filter(|it| it.serves && !it.is_stopped()).max_by_key(|it| it.last)
    }

    /// Returns a lineage with the latest mandate that its node will hear from those that answer.
    pub fn informed(self, lineage: &Lineage) -> Lineage {
        lineage.informed_by(self.hosts.iter().filter(|it| it.has_entries()).map(|it| &it.lineage))
    }

    /// Returns whether an operator has kept the old cluster after this successor was planned.
    pub fn is_abandoned(self, successor: &Lineage) -> bool {
        self.informed(successor).successor() == Some(self.command.cluster)
    }

    /// Returns the epoch with which `chosen` outranks every other cluster or plan that a node knows.
    pub fn forced_epoch(self, chosen: ClusterId) -> u64 {
        let known = self.all().flat_map(|host| {
            let planned = host.takeover_state.plan.as_ref().and_then(|plan| plan.mandate);
            let others = planned.into_iter().chain([host.lineage.mandate]);
            let others = others.filter(move |it| it.cluster != chosen).map(|it| it.epoch);
            others.chain([host.takeover_state.withdrawn_epoch])
        });
        known.map(|epoch| epoch.saturating_add(1)).fold(self.command.forced_epoch, u64::max)
    }

    pub fn has_withdrawn(self, name: &str, plan: &Plan) -> bool {
        self.named(name).is_some_and(|host| host.takeover_state.withdrawn.contains(&plan.to))
    }

    /// Returns the plan that has created a cluster, if any node knows it.
    pub fn plan_of(self, cluster: ClusterId) -> Option<&'a Plan> {
        self.hosts
            .iter()
            .filter_map(|it| it.takeover_state.plan.as_ref())
            .find(|plan| plan.to == cluster)
    }

    /// Returns whether a plan's successor can have a majority without the nodes that are left out.
    pub fn is_viable(self, plan: &Plan) -> bool {
        plan.has_majority(|name| self.is_included(name) && !self.has_withdrawn(name, plan))
    }

    /// Returns whether the entries of a node's cluster may be dropped: that cluster was abandoned
    /// in favour of the old one, or has committed nothing and never will.
    pub fn may_discard_entries(self, host: &Host) -> bool {
        let is_dead = |plan: &Plan| !plan.has_majority(|name| !self.has_withdrawn(name, plan));
        self.is_abandoned(&host.lineage) || self.plan_of(host.cluster).is_some_and(is_dead)
    }

    /// Returns whether the host's cluster has no leader, and cannot elect one without the excluded
    /// nodes.
    pub fn is_left_without_majority(self, host: &Host) -> bool {
        let voters = host.with_role(Role::Voter);
        let left = voters.iter().filter(|name| self.is_included(name)).count();
        2 * left <= voters.len() && self.hosts_in(host.cluster).all(|it| it.leader.is_none())
    }

    /// Returns the best-informed node of a cluster that has replaced the old one, and may have
    /// acknowledged writes.
    pub fn successor(self) -> Option<&'a Host> {
        let old = self.command.cluster;
        let is_successor = |host: &&Host| {
            let mut old_hosts = self.old_cluster_hosts();
            host.cluster != old
                && host.has_entries()
                && self.informed(&host.lineage).is_chosen()
                && (host.lineage.predecessors.contains(&old)
                    || old_hosts.any(|it| it.lineage.is_of_same_service(&host.lineage)))
                && (self.is_included(host.name()) || host.leader.is_some())
                && !self.may_discard_entries(host)
        };
        self.hosts.iter().filter(is_successor).max_by_key(|host| (host.serves, host.last))
    }

    /// Fails if a node has stopped for a successor, which may have acknowledged writes.
    pub fn refuse_superseded(self, is_exempt: impl Fn(ClusterId) -> bool) -> Result<(), String> {
        let included = self.old_cluster_hosts().filter(|host| self.is_included(host.name()));
        let stopped = included.filter(|host| host.stopped_for().is_some());
        let mut successors = stopped.filter_map(|host| self.informed(&host.lineage).successor());
        successors.find(|it| !is_exempt(*it)).map(superseded_by).map_or(Ok(()), Err)
    }

    /// Returns the standbys of the old cluster. An older log may lack one that has newer writes.
    pub fn standbys(self) -> BTreeSet<String> {
        let newest = self
            .old_cluster_hosts()
            .filter(|host| !host.groups.is_empty())
            .max_by_key(|it| it.last);
        let group = newest.and_then(|newest| {
            let with = |name: &str| newest.groups.iter().find(|group| group.contains(name));
            with(&self.command.at).or(with(newest.name())).or(newest.groups.first())
        });
        let plans = self.hosts.iter().filter_map(|host| host.takeover_state.plan.as_ref());
        let plans = plans.filter(|it| it.from == self.command.cluster && it.upload.is_none());
        let planned = plans.filter(|it| !self.is_abandoned(&it.lineage()));
        let planned = planned.flat_map(|plan| plan.sites[0].iter());
        group.into_iter().flatten().chain(planned).cloned().collect()
    }

    /// Returns these nodes, except those that are left out or empty. All must answer: a missing one
    /// may have the newest writes, or may have created a successor.
    pub fn require(self, names: &BTreeSet<String>) -> Result<Vec<&'a Host>, String> {
        let find = |name: &String| {
            self.named(name).ok_or_else(|| {
                let role = if self.standbys().contains(name) { "standby" } else { "node" };
                format!(
                    "{role} {name} does not answer, and may have newer data than the others. \
                     Start it, or leave it stopped and add --without {name}"
                )
            })
        };
        let with_data = names.iter().filter(|name| !self.is_empty(name));
        with_data.filter(|name| self.is_included(name)).map(find).collect()
    }

    /// Returns the requests that bring those `hosts` that have entered a failed successor back to
    /// the old cluster.
    pub fn rollback_requests(self, hosts: &[&Host]) -> Result<Option<Step>, String> {
        let old = self.command.cluster;
        let order = |host: &&Host| {
            let (name, cluster, is_void) =
                (host.name(), host.cluster, self.may_discard_entries(host));
            if host.came_from() == Some(old) && (is_void || !host.has_entries()) {
                return Ok((name.to_owned(), Request::Return { cluster, is_void }));
            }
            Err(format!(
                "node {name} belongs to cluster {:016x}, and cannot return to {:016x}. Stop it, \
                 and add --without {name}",
                cluster.0, old.0
            ))
        };
        let away = hosts.iter().filter(|host| host.cluster != old);
        Ok(request_step(away.map(order).collect::<Result<Vec<_>, _>>()?))
    }

    /// Returns whether a host is a witness that would leave the leader's cluster with an even number
    /// of voters. It then waits with an empty directory.
    fn is_spare_witness(self, host: &Host, leader: &Host) -> bool {
        host.kind == NodeKind::Witness
            && host.is_empty
            && !leader.members.contains_key(host.name())
            && !is_witness_useful(leader.with_role(Role::Voter).len())
    }

    /// Returns whether the host `name` should be a voter in the cluster of `target`, which must be
    /// that cluster's best-informed node.
    pub fn votes_in(self, name: &str, target: &Host) -> bool {
        let voters = target.with_role(Role::Voter);
        let by_sites = |it: &Host| site_votes(&it.sites, name, |it| voters.contains(it));
        // A successor from version 0.4.0 or from a restore does not know the sites.
        let is_beside = || {
            let mut groups = self.hosts.iter().flat_map(|host| &host.groups);
            groups.any(|group| group.contains(name) && !group.is_disjoint(&voters))
        };
        match target.members.get(name) {
            Some(Role::Voter) => true,
            Some(Role::Standby) => false,
            _ => self.hosts_in(target.cluster).find_map(by_sites).unwrap_or_else(is_beside),
        }
    }

    /// Waits until the named nodes have the leader's data and their roles, and then returns the
    /// result.
    pub fn await_members(self, leader: &Host, names: &BTreeSet<String>) -> Decision {
        let (to, hosts) = (leader.cluster, &leader.addresses);
        // An empty node's settings may name the old cluster, so it would not join by itself.
        let is_untold = |host: &&Host| {
            let is_told = host.takeover_state.succession.as_ref().is_some_and(|it| it.to == to);
            names.contains(host.name()) && !is_told
        };
        let join = |host: &Host| {
            let (from, votes) = (host.cluster, self.votes_in(host.name(), leader));
            let request = Request::Join { from, to, votes, up_to: None, hosts: hosts.clone() };
            (host.name().to_owned(), request)
        };
        if let Some(step) = request_step(self.empty.iter().filter(is_untold).map(join)) {
            return Ok(step);
        }
        let find = |name: &String| self.all().find(|host| host.name() == name);
        let missing = Vec::from_iter(names.iter().filter(|name| find(name).is_none()));
        let has_arrived = |host: &Host| {
            let role = match leader.members.get(host.name()) {
                _ if host.kind == NodeKind::Witness => Role::Other,
                Some(Role::Other) if self.command.goal.replaces_all() => Role::Other,
                _ if self.votes_in(host.name(), leader) => Role::Voter,
                _ => Role::Standby,
            };
            host.cluster == leader.cluster
                && host.has_entries()
                && host.role() == Some(role)
                && leader.members.get(host.name()) == Some(&role)
        };
        let found = names.iter().filter_map(find);
        let (spare, found): (Vec<_>, Vec<_>) =
            found.partition(|it| self.is_spare_witness(it, leader));
        if let Some(late) = found.into_iter().find(|it| !has_arrived(it)) {
            return Ok(Step::Wait(format!("node {} has received the data", late.name())));
        }
        if !missing.is_empty() && self.command.goal == Goal::Restore {
            return Err(format!(
                "the restored cluster serves, but these nodes do not answer: {}. Start them, and run \
                 `raft recover` if one does not join. Another restore would discard new writes",
                join_names(missing)
            ));
        }
        if let Some(first) = missing.first() {
            return Err(format!(
                "cluster {:016x} is available, but these nodes do not answer: {}. Start them and \
                 repeat the command, or exclude each one, as in --without {first}",
                leader.cluster.0,
                join_names(missing.iter().copied())
            ));
        }
        let mut voters = leader.with_role(Role::Voter);
        let witnesses = self.hosts_in(to).filter(|host| host.kind == NodeKind::Witness);
        voters.extend(witnesses.map(|host| host.name().to_owned()).filter(|it| names.contains(it)));
        let verb = if voters.len() == 1 { "votes" } else { "vote" };
        let waiting = spare.iter().map(|host| {
            format!("; the witness {} joins once an even number of nodes vote", host.name())
        });
        Ok(Step::Done(format!("{} {verb}{}", join_names(&voters), String::from_iter(waiting))))
    }

    /// Waits for an election in this node's cluster, unless too few of its voters answer.
    pub fn await_leader(self, host: &Host) -> Decision {
        let (voters, cluster) = (host.with_role(Role::Voter), host.cluster);
        let runs = |name: &&String| self.hosts_in(cluster).any(|it| it.name() == *name);
        let (running, missing): (Vec<_>, Vec<_>) = voters.iter().partition(runs);
        if running.len() > missing.len() {
            return Ok(Step::Wait(format!("a majority of cluster {:016x} has started", cluster.0)));
        }
        Err(format!(
            "cluster {:016x} has no majority, so it is unavailable. Start {}. If they are \
             permanently lost, run `raft takeover --force` on node {}, with --without for each of \
             them",
            cluster.0,
            join_names(missing),
            host.name()
        ))
    }
}

/// Describes a successor that the command cannot reach.
pub(super) fn superseded_by(successor: ClusterId) -> String {
    format!(
        "cluster {:016x} has superseded this one, but does not answer. If it is shut down \
         permanently, see --resume",
        successor.0
    )
}
