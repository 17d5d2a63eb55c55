//! `raft takeover --force`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use messages::{ClusterId, LogPosition, Mandate, Sites};

use super::liveness::followed_leader;
use super::view::{Decision, View};
use super::{Host, Role, Step, agreed_clock, request_step};
use crate::lineage::founding_epoch;
use crate::{Plan, Request};

/// How far the new voters' clocks may be ahead of most other clocks, in microseconds. It is well
/// above the error of reading a clock over the network.
const CLOCK_TOLERANCE: i64 = 5_000_000;

impl View<'_> {
    pub(super) fn force(self) -> Decision {
        if let Some(successor) = self.successor() {
            return self.finish(successor);
        }
        let following = self.old_cluster_hosts().filter(|it| it.stopped_for().is_none());
        if let Some((leader, follower)) = followed_leader(following) {
            return Err(format!(
                "node {leader} is still the leader, as node {follower} reports. Use `raft \
                 takeover` without --force, or stop the voters"
            ));
        }
        if let Some(founder) = self.founder() {
            return self.finish(founder);
        }
        // With --without, the operator has vouched that the successor's hosts are off.
        if self.command.without.is_empty() {
            self.refuse_superseded(|successor| self.is_planned(successor))?;
        }
        let site = self.site()?;
        let hosts = self.require(&site)?;
        self.check(&hosts)?;
        if let Some(step) = self.rollback_requests(&hosts)? {
            return Ok(step);
        }
        self.refuse_survivors(&hosts)?;
        let (plan, from) = (self.plan(site, &hosts)?, self.command.cluster);
        let is_unprepared = |it: &&&Host| !it.is_prepared_for(&plan);
        let prepare = |host: &&Host| (host.name().to_owned(), Request::Prepare(plan.clone()));
        if let Some(step) = request_step(hosts.iter().filter(is_unprepared).map(prepare)) {
            return Ok(step);
        }
        // Only now can no leader of the old cluster advance a log any more.
        if let Some(busy) = hosts.iter().find(|host| !host.is_settled) {
            return Ok(Step::Wait(format!("node {} has stopped following", busy.name())));
        }
        Ok(Step::Order(vec![(plan.voters[0].name.clone(), Request::Enter { from, to: plan.to })]))
    }

    /// Returns a node that has created a successor which the others can still complete.
    fn founder(&self) -> Option<&Host> {
        self.hosts.iter().find(|host| {
            let plan = host.takeover_state.plan.as_ref().filter(|plan| plan.to == host.cluster);
            plan.is_some_and(|plan| {
                plan.from == self.command.cluster
                    && plan.is_founded_by(host.name())
                    && host.came_from().is_some()
                    && self.is_included(host.name())
                    && self.is_viable(plan)
                    && !self.may_discard_entries(host)
                    && !host.is_stopped()
            })
        })
    }

    /// Returns whether a node that answers has accepted the plan for `successor`. If all standbys
    /// answer, their reports then show what has become of that successor.
    fn is_planned(self, successor: ClusterId) -> bool {
        let has_accepted = |host: &Host| host.takeover_state.withdrawn.contains(&successor);
        self.plan_of(successor).is_some() || self.hosts.iter().any(has_accepted)
    }

    /// Returns the nodes that may take over: the standbys, or else what is left of a successor.
    fn site(self) -> Result<BTreeSet<String>, String> {
        let standbys = self.standbys();
        if !standbys.is_empty() {
            return Ok(standbys);
        }
        match self.old_cluster_hosts().max_by_key(|host| host.last) {
            Some(newest) if newest.lineage.is_chosen() && self.is_left_without_majority(newest) => {
                Ok(newest.with_role(Role::Voter))
            }
            _ => Err("there is nothing to take over: the responding nodes know of no standby. \
                 Specify one with --at, or see `raft recover --help`"
                .to_owned()),
        }
    }

    /// Refuses participants with which the takeover would fail or do harm.
    fn check(self, hosts: &[&Host]) -> Result<(), String> {
        let size = hosts.iter().map(|host| host.size).max();
        let size = size.ok_or("no standby with data is left; see `raft recover --help`")?;
        if let Some(name) = hosts.iter().find(|host| host.is_outdated).map(|host| host.name()) {
            return Err(format!(
                "node {name} runs a version that is too old for this takeover. Restart it with this \
                 version, or add --without {name}"
            ));
        }
        self.check_disks(hosts, size)?;
        self.check_clocks(hosts)
    }

    /// Refuses participants that have less than `size` bytes of free disk space.
    pub(super) fn check_disks(self, hosts: &[&Host], size: u64) -> Result<(), String> {
        match hosts.iter().find_map(|host| Some((host.name(), host.free.filter(|it| *it < size)?)))
        {
            Some((name, free)) => Err(format!(
                "node {name} has {} MiB of free disk space, and needs {} MiB in addition to its \
                 old data. Free some space, or add --without {name}",
                free >> 20,
                size.div_ceil(1 << 20)
            )),
            None => Ok(()),
        }
    }

    /// Refuses participants whose clocks would let keys expire early.
    pub(super) fn check_clocks(self, hosts: &[&Host]) -> Result<(), String> {
        let others = agreed_clock(self.all().map(|host| host.clock_ahead).chain([0]));
        let ahead = agreed_clock(hosts.iter().map(|host| host.clock_ahead)).saturating_sub(others);
        match hosts.iter().max_by_key(|host| host.clock_ahead) {
            Some(host) if ahead > CLOCK_TOLERANCE => Err(format!(
                "the clock of node {} is {} s ahead of most other clocks, including this host's, \
                 so keys would expire early. Set the clocks first",
                host.name(),
                host.clock_ahead.saturating_sub(others) / 1_000_000
            )),
            _ => Ok(()),
        }
    }

    /// Returns the plan that these nodes have begun to accept if it still fits, or else a new one.
    fn plan(self, site: BTreeSet<String>, hosts: &[&Host]) -> Result<Plan, String> {
        let from = self.command.cluster;
        let newest = hosts.iter().max_by_key(|it| (it.last, it.is_intact, Reverse(it.name())));
        let founder = newest.filter(|host| host.is_intact).ok_or_else(|| {
            let name = newest.map_or("", |host| host.name());
            format!(
                "node {name} has the newest writes, but its data or files have failed a check. Add \
                 --without {name} to continue without those writes, or see `raft recover --help`"
            )
        })?;
        let others = hosts.iter().filter(|host| host.name() != founder.name());
        let voters =
            Vec::from_iter([founder].into_iter().chain(others).map(|it| it.contact.clone()));
        let accepted =
            Vec::from_iter(hosts.iter().filter_map(|host| host.takeover_state.accepted_plan(from)));
        let mut attempts = BTreeSet::from_iter(founder.takeover_state.abandoned_for(from));
        attempts.extend(accepted.iter().map(|plan| plan.to));
        let mut given_up = BTreeSet::<ClusterId>::new();
        for host in hosts {
            given_up
                .extend(host.takeover_state.withdrawn.iter().copied().chain(host.stopped_for()));
        }
        attempts.extend(&given_up);
        let fits = |plan: &&&Plan| {
            plan.upload.is_none()
                && plan.last == founder.last
                && plan.voters.iter().map(|it| &it.name).eq(voters.iter().map(|it| &it.name))
                && !given_up.contains(&plan.to)
                && attempts.iter().all(|it| *it == plan.to || plan.replaces.contains(it))
        };
        let plan = accepted.iter().find(fits).copied().cloned().unwrap_or_else(|| {
            let (last, sites) = (founder.last, sites(site, founder));
            let (to, replaces, mandate, upload) = (ClusterId::default(), attempts, None, None);
            Plan { from, to, mandate, last, voters, replaces, sites, upload }.with_ids(&[from])
        });
        let service = self.informed(&founder.lineage).mandate.service;
        let epoch = founding_epoch(self.forced_epoch(plan.to));
        let mandate = Mandate { epoch, cluster: plan.to, service };
        Ok(Plan { mandate: Some(mandate), ..plan })
    }

    /// Completes the successor cluster. `known` is the node that knows most about it.
    fn finish(self, known: &Host) -> Decision {
        let (from, to) = (self.command.cluster, known.cluster);
        let mut names = known.with_role(Role::Voter);
        names.extend(self.standbys().into_iter().filter(|name| self.votes_in(name, known)));
        // A node that was told to join reports nothing while it replaces its directory.
        names.extend(self.command.requested_nodes.iter().cloned());
        names.retain(|name| self.is_included(name));
        let outside =
            names.iter().filter_map(|name| self.named(name)).filter(|it| it.cluster != to);
        let outside = Vec::from_iter(outside);
        let is_prepared = |it: &&&Host| {
            it.takeover_state
                .accepted_plan(it.cluster)
                .is_some_and(|plan| plan.to == to && it.last <= plan.last)
        };
        let enter = |host: &&Host| (host.name().to_owned(), Request::Enter { from, to });
        if let Some(step) = request_step(outside.iter().filter(is_prepared).map(enter)) {
            return Ok(step);
        }
        let Some(leader) = self.serving_leader(to) else { return self.await_leader(known) };
        if let Some(step) = self.rollback_requests(&outside)? {
            return Ok(step);
        }
        let began = self.last_inherited_position(to);
        let join = |host: &&Host| {
            let name = host.name();
            if began.is_none_or(|began| host.last > began) {
                return Err(format!(
                    "cluster {:016x} has superseded this one, but node {name} may have writes that \
                     it lacks. To keep those, stop that cluster's nodes, and repeat the command \
                     with --without for each. To discard them, run `raft takeover --rejoin`",
                    to.0
                ));
            }
            let (up_to, hosts) = (began, leader.addresses.clone());
            Ok((name.to_owned(), Request::Join { from, to, votes: true, up_to, hosts }))
        };
        match request_step(outside.iter().map(join).collect::<Result<Vec<_>, _>>()?) {
            Some(step) => Ok(step),
            None => self.await_members(leader, &names),
        }
    }

    /// Returns the last entry of the old cluster that a successor is known to have.
    fn last_inherited_position(self, successor: ClusterId) -> Option<LogPosition> {
        let from = self.command.cluster;
        match self.plan_of(successor) {
            Some(plan) => (plan.from == from).then_some(plan.last),
            // A takeover state that 0.4.0 wrote has no plan, and its first voter is the founder.
            None => {
                let moves = self
                    .hosts_in(successor)
                    .filter_map(|host| host.takeover_state.succession.as_ref());
                moves.filter(|it| it.from == from && it.votes).filter_map(|it| it.left_at).max()
            }
        }
    }
}

/// Returns the site that takes over, and the other one.
fn sites(own: BTreeSet<String>, founder: &Host) -> Sites {
    let members = founder.members.iter().filter(|(_, role)| **role != Role::Other);
    let other = members.map(|(name, _)| name.clone()).filter(|name| !own.contains(name)).collect();
    [own, other]
}
