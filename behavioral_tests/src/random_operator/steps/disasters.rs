//! The commands of docs/disasters.md, which run once, on any host.

use anyhow::{Result, ensure};

use crate::random_operator::commands::CommandOutcome;
use crate::random_operator::deployment::{Deployment, Host, HostId, Role, Standing};

const TEMPORARY_SECRET: &str = "7c1e9b3d5a2f48e6b0d4c8a1f3e75d92";

/// Returns the option with which a recovery goes on, if it has stopped because of the archive. That
/// may have a write that was under way when the disks were lost.
pub(super) fn until_to_ignore_archive(outcome: &CommandOutcome) -> Option<String> {
    let is_refused = !outcome.is_success() && outcome.text.contains("the archive ");
    let entry = outcome.word_after("add --until ").filter(|_| is_refused)?;
    Some(format!(" --until {entry}"))
}

impl Deployment<'_> {
    /// "Restore". The cluster serves, has lost its majority, or has lost all disks.
    pub(super) fn restore_cluster(&mut self) -> Result<()> {
        let mut backup = self.choose_backup()?;
        // A backup of an earlier cluster may record other roles, and the plan then shows those.
        let keeps_roles = backup.cluster == self.cluster;
        let mut loses_all = false;
        if self.chance(0.4) {
            let survivor = self.choose_survivor()?;
            self.lose_majority(survivor)?;
        } else if self.chance(0.3) && self.uses_list() {
            self.wipe(&self.members())?;
            // Empty nodes know no cluster that they could stop, so the lost site leaves the list.
            self.retire(&self.lost_hosts())?;
            loses_all = true;
        }
        let lost_archiver = self.archiver.take_if(|_| loses_all).map(|archiver| archiver.host);
        let (mut source, host) = (backup.source.clone(), self.start_all_members()?);
        let flags = format!(" --cluster --yes{}", self.flags_without(&self.lost_hosts()));
        self.maybe_interrupt(host, &format!("restore {source}{flags}"), &self.members())?;
        let outcome = self.run_restore(host, &backup, &mut source, &flags)?;
        let is_announced = ["are lost", "is lost"].iter().any(|it| outcome.text.contains(it));
        ensure!(is_announced, outcome.error("does not say which writes are lost"));
        if !keeps_roles || loses_all {
            self.adopt_announced_roles(&outcome)?;
        }
        self.await_new_cluster()?;
        self.check_printed_voters(&outcome)?;
        if !keeps_roles {
            // The cluster that knew the site of these hosts may be forgotten, but they must stop.
            self.check_lost_hosts_stop()?;
            self.retire(&self.lost_hosts())?;
        }
        if !loses_all {
            // The users stay as they were, so the current password must work without any repair.
            backup.password.clone_from(&self.credentials.password);
        }
        self.finish_restore(&backup, &[])?;
        lost_archiver.map_or(Ok(()), |host| self.start_archiver(host))
    }

    /// "Recover".
    pub(super) fn recover_cluster(&mut self) -> Result<()> {
        let confirmed = self.confirm_writes()?;
        let survivor = self.choose_survivor()?;
        self.lose_majority(survivor)?;
        self.application.stop();
        let host = self.start_all_members()?;
        let line = format!("recover --yes{}", self.flags_without(&self.lost_hosts()));
        self.maybe_interrupt(host, &line, &self.members())?;
        let mut outcome = self.persist_with_advice(host, &line)?;
        if let Some(until) = until_to_ignore_archive(&outcome) {
            outcome = self.persist_with_advice(host, &format!("{line}{until}"))?;
        }
        let outcome = self.check_advice(outcome)?.success()?;
        self.await_new_cluster()?;
        self.check_printed_voters(&outcome)?;
        self.resume_with(&self.application.ledger().at_least(confirmed))?;
        self.pin_new_id(self.members())
    }

    /// Like [`persist`](Self::persist), but also follows the advice of two refusals that the history
    /// explains. A removed host is demanded as long as this host's node lists it. In an open
    /// cluster, a node that was readmitted after a lost disk cannot know that there are no users.
    pub(super) fn persist_with_advice(
        &mut self,
        host: HostId,
        line: &str,
    ) -> Result<CommandOutcome> {
        let (mut line, mut protected) = (line.to_owned(), Vec::new());
        let outcome = loop {
            let outcome = self.repeat_while(host, &line, |this, outcome| {
                // A leader needs an election timeout to notice that it has lost its majority.
                (outcome.is_temporary() || outcome.text.contains("leads a majority"))
                    && this.removed_host_in(outcome, host).is_none()
                    && this.node_without_login_in(outcome).is_none()
            })?;
            if let Some(removed) = self.removed_host_in(&outcome, host) {
                let flag = self.flags_without(&[removed]);
                ensure!(!line.contains(&flag), outcome.error("asks for a node that is left out"));
                line += &flag;
            } else if let Some(node) = self.node_without_login_in(&outcome) {
                ensure!(!protected.contains(&node), outcome.error("cannot log in as it advises"));
                protected.push(node);
                self.stop(node)?;
                self[node]
                    .node
                    .settings
                    .insert("RAFT_CLUSTER_SECOND_SECRET", TEMPORARY_SECRET.into());
                self[host].node.settings.insert("RAFT_CLUSTER_SECRET", TEMPORARY_SECRET.into());
                self.start(node)?;
            } else {
                break outcome;
            }
        };
        if !protected.is_empty() {
            self.write_all_settings()?;
        }
        for node in protected {
            self.stop(node)?;
            self.start(node)?;
        }
        Ok(outcome)
    }

    /// Returns the former member that a refusal asks for, if the node of `host` still lists it.
    fn removed_host_in(&self, outcome: &CommandOutcome, host: HostId) -> Option<HostId> {
        let name = outcome.word_after("keep it off, and add --without ")?;
        let mut listed = self[host].list_in_use.iter().copied();
        listed.find(|it| self[*it].standing == Standing::Retired && self.name(*it) == name)
    }

    /// Returns the member of an open cluster that has refused a command for want of a login.
    fn node_without_login_in(&self, outcome: &CommandOutcome) -> Option<HostId> {
        let is_refused = self.credentials.secret.is_none()
            && outcome.text.contains("restart it with a new RAFT_CLUSTER_SECOND_SECRET");
        let name = outcome.word_after("--without ").filter(|_| is_refused)?;
        self.members_where(|host| host.node.name == name).pop()
    }

    /// Starts the nodes, and returns the host on which the operator works.
    fn start_all_members(&mut self) -> Result<HostId> {
        self.expects_outage = true;
        self.write_all_settings()?;
        for host in self.shuffled(self.members()) {
            self.bring_up(host)?;
            self[host].has_lost_disk = false;
        }
        self.any_host()
    }

    /// Gives each data node the role that the command's plan has shown.
    fn adopt_announced_roles(&mut self, outcome: &CommandOutcome) -> Result<()> {
        let line = outcome.text.lines().find_map(|line| line.split_once("has the voters:"));
        let (_, roles) = line.ok_or_else(|| outcome.error("does not say who will vote"))?;
        let voters = self.names_in(roles.split(';').next().unwrap_or(roles));
        for host in self.members_where(Host::has_data) {
            let votes = voters.contains(&self.name(host));
            self[host].role = if votes { Role::Voter } else { Role::Standby };
        }
        Ok(())
    }
}
