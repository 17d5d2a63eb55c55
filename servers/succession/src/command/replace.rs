//! `raft restore --cluster` and `raft recover`. Every data node gets the state before any node
//! stops, and all stop before any enters the successor. No node ever returns to the old cluster:
//! since each data node has the whole state, a successor that fails is simply replaced in turn.

use std::collections::BTreeSet;

use messages::{ClusterId, NodeKind};

use super::liveness::followed_leader;
use super::view::{Decision, View};
use super::{Goal, HeldState, Host, Role, Step, check_memory, join_names, request_step, roles};
use crate::{Claim, Plan, Request, RestoreFacts, Upload};

impl<'a> View<'a> {
    pub(super) fn replace(self) -> Decision {
        if let Some(plan) = self.plan_in_progress()
            && let Some(step) = self.complete(plan)?
        {
            return Ok(step);
        }
        let is_recovery = self.command.goal == Goal::Recover;
        if is_recovery && let Some(step) = self.await_loss_of_leader()? {
            return Ok(step);
        }
        let newest = self.newest()?;
        let first = self.all().find(|host| host.name() == self.command.at);
        let mut names =
            first.map_or_else(|| [self.command.at.clone()].into(), |it| it.listed.clone());
        names.extend(newest.iter().flat_map(|host| host.members.keys().cloned()));
        names.retain(|name| self.is_included(name));
        // A silent host may have the newest writes, or go on serving the old data.
        if let Some(name) = names.iter().find(|name| self.all().all(|host| host.name() != *name)) {
            return Ok(Step::Unanswered(format!(
                "node {name} does not answer. Start it, with an empty data directory if its disk is \
                 lost. If the host is lost for good, keep it off, and add --without {name}"
            )));
        }
        let hosts = self.participants(&names, newest)?;
        if !is_recovery && self.command.source.is_none() {
            return Ok(Step::Read(nodes_with_users(&hosts, newest)));
        }
        let source = match (&self.command.source, newest) {
            (Some(source), _) if !is_recovery => source,
            (Some(source), Some(it)) if source.read_at == Some((it.cluster, it.last)) => source,
            (_, Some(newest)) => return Ok(Step::Read(nodes_to_replay(&hosts, newest))),
            (_, None) => {
                return Err("no host that answers has any data. Restore a backup with `raft \
                     restore SOURCE --cluster`"
                    .to_owned());
            }
        };
        let plan = self.plan_upload(source, &hosts, newest)?;
        let has_state = |host: &Host| host.uploads.iter().flatten().any(|it| *it == source.state);
        let lacks_state = |host: &&&Host| host.kind.holds_data() && !has_state(host);
        let lacking = Vec::from_iter(hosts.iter().filter(lacks_state).copied());
        self.check_uploads(&hosts, &lacking, source)?;
        if !lacking.is_empty() {
            let names = lacking.iter().map(|host| host.name().to_owned()).collect();
            return Ok(Step::Upload(Box::new(plan), names));
        }
        let prepare = |host: &&Host| {
            let own = Plan { from: host.cluster, ..plan.clone() };
            (host.name().to_owned(), Request::Prepare(own))
        };
        if let Some(step) =
            request_step(hosts.iter().filter(|it| !it.is_prepared_for(&plan)).map(prepare))
        {
            return Ok(step);
        }
        // Only now can no leader of an old cluster advance a log any more.
        if let Some(busy) = hosts.iter().find(|host| !host.is_settled) {
            return Ok(Step::Wait(format!("node {} has stopped following", busy.name())));
        }
        Ok(Step::Order(self.enter_requests(&plan)))
    }

    /// Returns a plan whose successor exists, if this command is to complete it. A repeated restore
    /// begins anew, since that successor may have taken writes.
    fn plan_in_progress(self) -> Option<&'a Plan> {
        let is_replaced = |host: &Host| self.hosts.iter().any(|other| replaces(other, host));
        let entered =
            self.hosts.iter().filter(|it| self.is_included(it.name()) && !is_replaced(it));
        let plans = entered.filter_map(|host| {
            let plan = host.takeover_state.plan.as_ref();
            plan.filter(|plan| plan.to == host.cluster && plan.upload.is_some())
        });
        let is_wanted = |plan: &&Plan| {
            self.command.goal == Goal::Recover || self.command.planned == Some(plan.to)
        };
        plans.filter(is_wanted).max_by_key(|plan| plan.lineage().mandate)
    }

    /// Returns the requests with which the nodes that have accepted a plan enter its successor. A
    /// node of the old cluster goes first, so that it decides a race with `--cancel`.
    fn enter_requests(self, plan: &Plan) -> Vec<(String, Request)> {
        let prepared = self.all().filter(|it| self.is_included(it.name()) && it.has_accepted(plan));
        let mut prepared = Vec::from_iter(prepared);
        prepared.sort_by_key(|host| (host.is_empty, !host.kind.holds_data()));
        let enter = |host: &Host| Request::Enter { from: host.cluster, to: plan.to };
        prepared.into_iter().map(|host| (host.name().to_owned(), enter(host))).collect()
    }

    /// Returns the next step for a successor that exists, unless that is to be replaced in turn.
    fn complete(self, plan: &Plan) -> Result<Option<Step>, String> {
        if let Some(step) = request_step(self.enter_requests(plan)) {
            return Ok(Some(step));
        }
        let is_own = self.command.planned == Some(plan.to);
        if let Some(leader) = self.serving_leader(plan.to) {
            let is_repeated = plan.continues_log() && !self.command.is_partial;
            let is_wanted = is_own || is_repeated || !self.command.requested_nodes.is_empty();
            return is_wanted.then(|| self.await_all_members(leader)).transpose();
        }
        let is_new = is_own || self.hosts_in(plan.to).all(|host| !host.has_entries());
        let runs = |name: &str| self.hosts_in(plan.to).any(|host| host.name() == name);
        if is_new && plan.has_majority(runs) {
            return Ok(Some(Step::Wait(format!("cluster {:016x} has a leader", plan.to.0))));
        }
        if is_own {
            let missing = plan.voters.iter().map(|voter| &voter.name).filter(|name| !runs(name));
            return Err(format!(
                "the new cluster has no majority, since it lacks {}. Start them, and repeat the \
                 command. If they are lost, add --without for each",
                join_names(missing)
            ));
        }
        Ok(None)
    }

    /// Returns the result once all members that are not left out have the leader's data.
    fn await_all_members(self, leader: &Host) -> Decision {
        let mut names = BTreeSet::from_iter(leader.members.keys().cloned());
        names.retain(|name| self.is_included(name));
        self.await_members(leader, &names)
    }

    /// Fails if a cluster serves. Waits for nodes that have not yet noticed that their leader is
    /// gone.
    fn await_loss_of_leader(self) -> Result<Option<Step>, String> {
        let running = self.hosts.iter().filter(|host| !host.is_stopped());
        let keeps_majority = |leader: &Host| {
            let mut voters = leader.with_role(Role::Voter);
            let witnesses = self.all().filter(|host| host.kind == NodeKind::Witness);
            voters.extend(witnesses.map(|host| host.name().to_owned()));
            // The leader may have readmitted an emptied node, which cannot catch up without a
            // majority.
            let is_lost = |name: &str| self.all().any(|it| it.name() == name && !it.has_log());
            let left = voters.iter().filter(|name| self.is_included(name) && !is_lost(name));
            2 * left.count() > voters.len()
        };
        if let Some(leader) = running.clone().find(|host| host.serves && keeps_majority(host)) {
            return Err(format!(
                "node {} leads a majority, so there is nothing to recover. A node that has lost its \
                 disk rejoins by itself",
                leader.name()
            ));
        }
        let wait = |(name, _)| Step::Wait(format!("node {name} is no longer the leader"));
        Ok(followed_leader(running).map(wait))
    }

    /// Returns the node with the newest log of the cluster that is replaced, if any node has a log.
    fn newest(self) -> Result<Option<&'a Host>, String> {
        let with_log = self.hosts.iter().filter(|it| self.is_included(it.name()) && it.has_log());
        let is_replaced = |host: &&Host| with_log.clone().any(|other| replaces(other, host));
        let current = with_log.clone().filter(|host| !is_replaced(host));
        let Some(first) = current.clone().find(|it| it.serves).or(current.clone().next()) else {
            return Ok(None);
        };
        if self.command.goal == Goal::Recover {
            if let Some(other) = current.clone().find(|host| host.cluster != first.cluster) {
                return Err(format!(
                    "node {} belongs to cluster {:016x}, but node {} to {:016x}. Stop the nodes \
                     of the wrong cluster, and add --without for each",
                    first.name(),
                    first.cluster.0,
                    other.name(),
                    other.cluster.0
                ));
            }
            if let Some(successor) = current.clone().find_map(Host::stopped_for) {
                return Err(format!(
                    "cluster {:016x} has superseded this one, and has newer data. Start its nodes; \
                     if they are all lost, run `raft takeover --resume` first",
                    successor.0
                ));
            }
        }
        let own = current.filter(|host| host.cluster == first.cluster);
        Ok(own.max_by_key(|host| (host.last, host.is_intact, host.kind.holds_data())))
    }

    /// Returns the named nodes, except those that were removed from the cluster.
    fn participants(
        self,
        names: &BTreeSet<String>,
        newest: Option<&Host>,
    ) -> Result<Vec<&'a Host>, String> {
        let (first, mut hosts) = (&self.command.at, Vec::new());
        for host in names.iter().filter_map(|name| self.all().find(|host| host.name() == name)) {
            let name = host.name();
            let is_member = newest.is_some_and(|newest| newest.members.contains_key(name));
            if !is_member && !host.listed.contains(first) && !host.is_empty {
                return Err(format!(
                    "node {name} is no member, and its list lacks node {first}, so it may belong to \
                     another service. Add --without {name}"
                ));
            }
            let was_removed = newest.is_some_and(|it| it.cluster == host.cluster) && !is_member;
            if !(was_removed && host.has_log()) {
                hosts.push(host);
            }
        }
        Ok(hosts)
    }

    /// Returns the participants that the first node's list lacks, if no list connects them with those
    /// that it has. Only a leftover directory has then led to them, which may be production's.
    fn strangers(self, hosts: &[&Host]) -> BTreeSet<String> {
        let first = self.all().find(|host| host.name() == self.command.at);
        let is_listed = |host: &&Host| {
            first.is_none_or(|it| it.name() == host.name() || it.listed.contains(host.name()))
        };
        let (listed, others): (Vec<&Host>, Vec<&Host>) = hosts.iter().copied().partition(is_listed);
        let knows = |one: &Host, other: &Host| one.listed.contains(other.name());
        let is_connected = |it: &&Host| listed.iter().any(|own| knows(own, it) || knows(it, own));
        let has_list = first.is_some_and(|it| !it.listed.is_empty());
        match self.command.goal != Goal::Recover && has_list && !others.iter().any(is_connected) {
            true => others.iter().map(|host| host.name().to_owned()).collect(),
            false => BTreeSet::new(),
        }
    }

    /// Refuses participants that cannot take the state, or whose clocks would expire it.
    fn check_uploads(
        self,
        hosts: &[&Host],
        lacking: &[&Host],
        source: &HeldState,
    ) -> Result<(), String> {
        if let Some(host) = hosts.iter().find(|host| host.uploads.is_none()) {
            return Err(format!(
                "node {} cannot be sent a state, since it runs an embedded application. See \
                 \"Restore host by host\" in docs/disasters.md",
                host.name()
            ));
        }
        // A node that has the recovered log runs that state already.
        let grows = |host: &Host| source.read_at != Some((host.cluster, host.last));
        for host in hosts.iter().filter(|host| host.kind.holds_data() && grows(host)) {
            let (name, capacity) = (host.name(), host.capacity.unwrap_or(u64::MAX));
            check_memory(&format!("node {name}"), capacity, source.needed_capacity)
                .map_err(|why| format!("{why}, or add --without {name}"))?;
        }
        // Each node needs space for the upload, and for the snapshot that is made from it.
        self.check_disks(lacking, 2 * source.size)?;
        self.check_clocks(hosts)
    }

    /// Returns the plan that this command has begun to prepare if it still fits, or else a new one.
    fn plan_upload(
        self,
        source: &HeldState,
        hosts: &[&Host],
        newest: Option<&Host>,
    ) -> Result<Plan, String> {
        let roles = roles::assign(hosts, newest, source)?;
        let informed = newest.or(hosts.first().copied());
        let addresses = informed.iter().flat_map(|host| &host.addresses).chain(&source.old_hosts);
        let is_left_out =
            |address: &&String| hosts.iter().all(|host| host.contact.client != **address);
        let witnesses = hosts.iter().filter(|host| host.kind == NodeKind::Witness);
        let upload = Upload {
            state: source.state,
            is_recovery: source.read_at.is_some(),
            archive: source.archive.clone(),
            learners: roles.learners,
            witnesses: witnesses.map(|host| host.name().to_owned()).collect(),
            old_hosts: addresses.filter(|it| !it.is_empty()).filter(is_left_out).cloned().collect(),
        };
        let others = hosts.iter().copied().filter(|host| !host.is_empty);
        let directories = newest.into_iter().chain(others).map(|it| self.informed(&it.lineage));
        let strangers = self.strangers(hosts);
        let claim = Claim::of_restore(RestoreFacts {
            directories: &Vec::from_iter(directories),
            omitted: &(&self.command.without | &strangers),
            names_omitted: strangers.is_empty(),
            superseded: source.superseded.as_ref(),
            clock: self.forced_epoch(self.command.planned.unwrap_or_default()),
        })?;
        let mut replaced = claim.predecessors.clone();
        replaced.extend(hosts.iter().flat_map(|host| &host.takeover_state.withdrawn));
        let accepted = hosts
            .iter()
            .filter_map(|host| Some(host.takeover_state.accepted_plan(host.cluster)?.to));
        let left = Vec::from_iter(hosts.iter().map(|host| host.cluster));
        let plan = |kept: Option<ClusterId>| {
            let given_up = accepted.clone().filter(|to| Some(*to) != kept);
            let plan = Plan {
                from: ClusterId::default(),
                to: ClusterId::default(),
                mandate: Some(claim.mandate(ClusterId::default())),
                last: source.last,
                voters: roles.voters.clone(),
                replaces: replaced.iter().copied().chain(given_up).collect(),
                sites: roles.sites.clone(),
                upload: Some(upload.clone()),
            };
            plan.with_ids(&left)
        };
        let same =
            Some(plan(self.command.planned)).filter(|it| Some(it.to) == self.command.planned);
        Ok(same.unwrap_or_else(|| plan(None)))
    }
}

/// Returns whether the cluster of `host` has taken the place of that of `other`.
fn replaces(host: &Host, other: &Host) -> bool {
    host.lineage.replaces(&other.lineage)
}

/// Returns the nodes that can tell the users of the cluster that is replaced.
fn nodes_with_users(hosts: &[&Host], newest: Option<&Host>) -> Vec<String> {
    let is_current = |host: &Host| newest.is_some_and(|it| it.cluster == host.cluster);
    let asked = hosts.iter().filter(|it| is_current(it) && it.has_log() && it.uploads.is_some());
    asked.map(|host| host.name().to_owned()).collect()
}

/// Returns the nodes whose files are needed to replay the newest log. A witness has no state, and a
/// node that has failed a check is compared with the others.
fn nodes_to_replay(hosts: &[&Host], newest: &Host) -> Vec<String> {
    if newest.kind.holds_data() && newest.is_intact {
        return vec![newest.name().to_owned()];
    }
    let others = hosts.iter().filter(|host| host.cluster == newest.cluster && host.has_log());
    others.map(|host| host.name().to_owned()).collect()
}
