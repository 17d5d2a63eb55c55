//! `raft takeover --cancel` and `--resume`, which both keep the old cluster. No node rejoins it
//! before all nodes that answer have given up the takeover, so that a concurrent `--force` either
//! completes first or cannot complete.

use std::collections::BTreeSet;

use messages::Mandate;

use super::view::{Decision, View, superseded_by};
use super::{Goal, Host, Role, Step, join_names, request_step};
use crate::Request;
use crate::lineage::resuming_epoch;

impl View<'_> {
    pub(super) fn undo(self) -> Decision {
        let cluster = self.command.cluster;
        if let Some(successor) = self.successor() {
            return Err(format!(
                "cluster {:016x} has superseded this one, and its node {} is running. To discard \
                 its writes, shut all its nodes down, and use --resume",
                successor.cluster.0,
                successor.name()
            ));
        }
        let mut names = self.command.requested_nodes.clone();
        let accepted =
            self.old_cluster_hosts().filter_map(|host| host.takeover_state.accepted_plan(cluster));
        for plan in accepted.filter(|plan| plan.upload.is_some()) {
            if let Some(entered) = self.hosts_in(plan.to).next() {
                return Err(format!(
                    "node {} has entered the new cluster already. To complete that, run `raft \
                     recover`",
                    entered.name()
                ));
            }
            names.extend(plan.names());
        }
        if self.command.goal == Goal::Cancel {
            names.extend(self.standbys());
            self.refuse_superseded(|_| false)?;
        }
        self.require(&names)?;
        let included = self.hosts.iter().filter(|host| self.is_included(host.name()));
        let away = included.clone().filter(|host| {
            host.came_from() == Some(cluster)
                && (!host.has_entries() || self.may_discard_entries(host))
        });
        if let Some(step) = self.rollback_requests(&Vec::from_iter(away))? {
            return Ok(step);
        }
        let old = included.filter(|host| host.cluster == cluster);
        let withdraw = |host: &Host| {
            let to = host.takeover_state.accepted_plan(cluster)?.to;
            Some((host.name().to_owned(), Request::Withdraw { from: cluster, to }))
        };
        if let Some(step) = request_step(old.clone().filter_map(withdraw)) {
            return Ok(step);
        }
        let latest = old.clone().map(|host| self.informed(&host.lineage).mandate).max();
        let latest = latest.ok_or("none of the cluster's nodes responds")?;
        let is_unfinished =
            old.clone().any(Host::is_stopped) || !self.command.requested_nodes.is_empty();
        // A plain `--cancel` has heard from every participant, so it need not outrank anybody.
        let is_choice = self.command.goal == Goal::Resume
            || (is_unfinished && !self.command.without.is_empty());
        let epoch = resuming_epoch(self.forced_epoch(cluster));
        let mandate = if is_choice { Mandate { epoch, cluster, ..latest } } else { latest };
        if mandate.cluster != cluster {
            return Err(superseded_by(mandate.cluster));
        }
        let is_due =
            |host: &&Host| host.is_stopped() || (is_choice && host.lineage.mandate < mandate);
        if let Some(host) = old.clone().filter(is_due).find(|host| host.lacks_mandates) {
            let name = host.name();
            return Err(format!(
                "node {name} runs a version that is too old for this. Restart it with this \
                 version, or add --without {name}"
            ));
        }
        let resume = |host: &Host| (host.name().to_owned(), Request::Resume { cluster, mandate });
        // The stopped nodes come last, so that a repeated command finds something left to do.
        let (stopped, running): (Vec<_>, Vec<_>) =
            old.filter(is_due).partition(|it| it.is_stopped());
        if let Some(step) = request_step(running.into_iter().chain(stopped).map(resume)) {
            return Ok(step);
        }
        match self.command.goal {
            Goal::Resume => self.await_service(),
            _ => Ok(Step::Done(
                "none of the participating nodes is stopped for a takeover".to_owned(),
            )),
        }
    }

    fn await_service(self) -> Decision {
        let cluster = self.command.cluster;
        if let Some(leader) = self.serving_leader(cluster) {
            return self.await_members(leader, &BTreeSet::new());
        }
        let newest = self
            .old_cluster_hosts()
            .max_by_key(|host| host.last)
            .ok_or("none of the cluster's nodes responds")?;
        let voters = newest.with_role(Role::Voter);
        let runs = |name: &&String| {
            self.old_cluster_hosts().any(|it| it.name() == *name && !it.is_stopped())
        };
        let (running, missing): (Vec<_>, Vec<_>) = voters.iter().partition(runs);
        // With a witness, half of the data nodes may be a majority.
        if running.len() < missing.len() {
            return Err(format!(
                "cluster {:016x} is allowed to resume, but has no majority. Start {}, and repeat \
                 the command",
                cluster.0,
                join_names(missing)
            ));
        }
        Ok(Step::Wait(format!("cluster {:016x} has elected a leader", cluster.0)))
    }
}
