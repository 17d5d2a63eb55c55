//! `raft takeover --cancel` and `--resume`, which both keep the old cluster. No node rejoins it
//! before all nodes that answer have given up the takeover, so that a concurrent `--force` either
//! completes first or cannot complete.

use std::collections::BTreeSet;

use super::view::{Decision, View};
use super::{Goal, Host, Role, Step, join_names, request_step};
use crate::lifecycle::takeover::Request;

impl View<'_> {
    pub(super) fn undo(self) -> Decision {
        let cluster = self.command.cluster;
        if let Some(successor) = self.successor() {
            return Err(format!(
                "cluster {:016x} has superseded this one, and is running at {}. To discard its \
                 writes, shut all its nodes down, and use --resume",
                successor.cluster.0, successor.contact.client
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
        // A node may have withdrawn from the plan that has created this very cluster.
        let given_up = old
            .clone()
            .flat_map(|it| it.takeover_state.withdrawn.iter().copied().chain(it.stopped_for()));
        let abandoned = BTreeSet::from_iter(given_up.filter(|other| *other != cluster));
        let is_unfinished =
            old.clone().any(Host::is_stopped) || !self.command.requested_nodes.is_empty();
        let is_due = |host: &&Host| {
            let knows =
                abandoned.iter().all(|it| host.takeover_state.abandoned.contains(&(cluster, *it)));
            host.is_stopped() || (is_unfinished && !knows)
        };
        let resume = |host: &Host| {
            (host.name().to_owned(), Request::Resume { cluster, abandoned: abandoned.clone() })
        };
        // The stopped nodes come last, so that a repeated command finds something left to do.
        let (stopped, running): (Vec<_>, Vec<_>) =
            old.filter(is_due).partition(|it| it.is_stopped());
        if let Some(step) = request_step(running.into_iter().chain(stopped).map(resume)) {
            return Ok(step);
        }
        match self.command.goal {
            Goal::Resume if !is_unfinished && self.abandoned().is_empty() => {
                self.refuse_unseen_successor()?;
                self.refuse_silent_voters()?;
                self.await_service()
            }
            Goal::Resume => self.await_service(),
            _ => Ok(Step::Done(
                "none of the participating nodes is stopped for a takeover".to_owned(),
            )),
        }
    }

    /// Fails if silent standbys may hold a successor that no node knows, and so none can abandon.
    fn refuse_unseen_successor(self) -> Result<(), String> {
        let mut silent = self.standbys();
        silent.retain(|name| self.is_included(name) && self.named(name).is_none());
        if silent.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no node of this cluster has seen a successor, so there is none to abandon. If {} have \
             taken over, they will stop this cluster when they start. To keep this cluster, move \
             their data directories away first",
            join_names(&silent)
        ))
    }

    /// Fails if a silent voter may have stopped for a successor. It would pass that on when it
    /// starts.
    fn refuse_silent_voters(self) -> Result<(), String> {
        let newest = self.old_cluster_hosts().max_by_key(|host| host.last);
        let mut silent = newest.map(|host| host.with_role(Role::Voter)).unwrap_or_default();
        silent.retain(|name| self.is_included(name) && self.named(name).is_none());
        if silent.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no running node has seen a successor, but these voters do not answer, and may have: {}. \
             Start them, and repeat the command; or empty their data directories, and add --without \
             for each",
            join_names(&silent)
        ))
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
