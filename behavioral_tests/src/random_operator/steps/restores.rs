//! The restores and the recovery of docs/disasters.md, which go from host to host.

use anyhow::{Result, anyhow, ensure};
use rand::seq::IndexedRandom;

use super::Backup;
use super::disasters::until_to_ignore_archive;
use crate::random_operator::commands::CommandOutcome;
use crate::random_operator::deployment::{Deployment, Host, HostId, Role, Standing};

/// Returns whether each listed host votes after a restore. `listed` has their names and
/// `RAFT_STANDBY`, and `recorded` the members of the backup and whether they voted.
fn votes_after_restore(listed: &[(String, bool)], recorded: &[(String, bool)]) -> Vec<bool> {
    let voted = |name: &String| recorded.iter().find(|it| it.0 == *name).map(|it| it.1);
    let has_voter = listed.iter().any(|(name, _)| voted(name) == Some(true));
    let second_site_votes = listed.iter().any(|(name, it)| *it && voted(name) == Some(true));
    let votes = |(name, is_standby): &(String, bool)| {
        voted(name).filter(|_| has_voter).unwrap_or(!is_standby || second_site_votes)
    };
    listed.iter().map(votes).collect()
}

impl Deployment<'_> {
    /// Chooses what to restore, and stops the application.
    pub(super) fn choose_backup(&mut self) -> Result<Backup> {
        if self.archives() && self.chance(0.4) {
            return self.whole_archive();
        }
        let backup = match self.backups.choose(&mut self.random).cloned() {
            Some(earlier) if self.chance(0.6) => earlier,
            _ => self.any_host().and_then(|host| self.back_up_on(host))?,
        };
        self.application.stop();
        Ok(backup)
    }

    /// "Restore", on the present hosts. Their disks may all be lost, which also ends the archiver.
    pub(super) fn restore_in_place(&mut self) -> Result<()> {
        let backup = self.choose_backup()?;
        let mut lost_archiver = None;
        let supersedes = self.chance(0.3) && self.uses_list() && backup.cluster == self.cluster;
        if self.chance(0.2) {
            self.wipe(&self.members())?;
            if !supersedes {
                // This is a copy, which stops nobody.
                self.retire(&self.lost_hosts())?;
            }
            lost_archiver = self.archiver.take().map(|archiver| archiver.host);
        }
        self.restore(&backup, supersedes)?;
        let Some(host) = lost_archiver else { return Ok(()) };
        if backup.source == self.place() {
            self.wait_for("the status does not say that the archive has ended", |this| {
                let outcome = this.run_quietly(host, "status")?;
                ensure!(outcome.text.contains("cannot restore the latest writes"), "{outcome}");
                Ok(())
            })?;
        }
        self.start_archiver(host)
    }

    /// "Restore", on new hosts after all old ones are lost.
    pub(super) fn restore_on_new_hosts(&mut self) -> Result<()> {
        let backup = self.choose_backup()?;
        let old = self.replace_all_hosts()?;
        self.kill(&old)?;
        if self.uses_list() {
            return self.restore(&backup, false);
        }
        let (created, members) = (self.new_path("restored"), self.member_list(&self.members()));
        self.run_restore(
            old[0],
            &backup,
            &mut backup.source.clone(),
            &format!(" {created} --members {members}"),
        )?;
        self.start_created(&created, &backup)
    }

    /// Starts the cluster whose files `raft restore` or `raft recover` has created.
    fn start_created(&mut self, created: &str, backup: &Backup) -> Result<()> {
        self.expects_outage = true;
        self.distribute(created, &self.members())?;
        self.start_in_any_order(self.members())?;
        self.await_new_cluster()?;
        self.resume_from(backup)
    }

    /// A restore with `--supersede` on new hosts, which must stop the old ones, and a lost site that
    /// returns afterwards. The backup may be of an earlier cluster.
    pub(super) fn supersede_from_new_hosts(&mut self) -> Result<()> {
        let (host, earlier) = (self.any_host()?, self.backups.choose(&mut self.random).cloned());
        let mut backup = self.back_up_on(host)?;
        self.application.stop();
        let (lost, old) = (self.lost_hosts(), self.replace_all_hosts()?);
        if let Some(mut earlier) = earlier {
            let addresses = Vec::from_iter(old.iter().map(|host| self.address(*host)));
            earlier.source += &format!(" --old-members {}", addresses.join(","));
            self.write_all_settings()?;
            let host = self.members_where(Host::has_data)[0];
            let outcome =
                self.run(host, &format!("restore {} --supersede --with-users", earlier.source))?;
            if outcome.is_success() {
                backup = earlier;
            }
        }
        let printed = self.restore_each_host(&backup, true)?;
        self.await_new_cluster()?;
        self.wait_for("the old cluster serves beside the one that supersedes it", |this| {
            let serving =
                old.iter().find(|host| this[**host].is_up() && this.accepts_writes(**host));
            serving.map_or(Ok(()), |host| Err(anyhow!("at {}", this.address(*host))))
        })?;
        self.start_superseded(lost.clone())?;
        self.finish_restore(&backup, &printed)?;
        self.await_writes("the restored cluster refuses writes")?;
        self.kill(&[old, lost].concat())
    }

    /// Starts the hosts of a lost site after a second procedure, and switches them off again.
    pub(super) fn check_lost_hosts_stop(&mut self) -> Result<()> {
        let lost = self.lost_hosts();
        self.start_superseded(lost.clone())?;
        self.kill(&lost)
    }

    /// Restores a staging copy with production's settings, on a host that lists only itself. If the ID
    /// is pinned, that may be a former member which production still calls.
    pub(super) fn copy_to_staging(&mut self) -> Result<()> {
        let backup = self.any_host().and_then(|host| self.back_up_on(host))?;
        let mut called =
            Vec::from_iter(self.members().into_iter().flat_map(|it| self[it].list_in_use.clone()));
        called.retain(|it| self.shape.is_pinned && self[*it].standing == Standing::Retired);
        let host = match called.first() {
            Some(former) => self.wipe(&[*former]).map(|()| *former)?,
            None => self.new_host(Role::Voter, None)?,
        };
        let (listed, pinned_id) = (self.hosts_where(|it| it.is_listed), self.id_to_pin());
        listed.iter().for_each(|it| self[*it].is_listed = false);
        let own = &mut self[host];
        (own.standing, own.role, own.pinned_id) = (Standing::Staging, Role::Voter, pinned_id);
        (own.is_listed, own.standby_setting) = (true, false);
        self.write_settings(host)?;
        listed.iter().for_each(|it| self[*it].is_listed = true);
        self[host].is_listed = false;

        let is_by_host = self.chance(0.5);
        if !is_by_host {
            self.start(host)?;
        }
        let flags = if is_by_host { "" } else { " --cluster --yes" };
        let outcome = self.run_restore(host, &backup, &mut backup.source.clone(), flags)?;
        ensure!(outcome.text.contains("both will serve"), outcome.error("does not call it a copy"));
        if is_by_host {
            self.start(host)?;
        }
        self.wait_for("the copy does not serve", |this| {
            ensure!(this.accepts_writes(host), "at {}", this.address(host));
            Ok(())
        })?;
        self.slow_down();
        self.pause();
        self.await_writes("a copy has stopped production")?;
        self.retire(&[host])
    }

    /// Sets up a new host for each member, with its name or a new one. Returns the old hosts, whose
    /// nodes are left as they are.
    fn replace_all_hosts(&mut self) -> Result<Vec<HostId>> {
        let (old, keeps_names) = (self.members(), self.chance(0.5));
        for host in old.iter().copied().chain(self.lost_hosts()) {
            (self[host].standing, self[host].is_listed) = (Standing::Retired, false);
        }
        for host in &old {
            self.new_host(self[*host].role, keeps_names.then(|| self.name(*host)))?;
        }
        Ok(old)
    }

    /// "Permanent loss of quorum".
    pub(super) fn recover(&mut self) -> Result<()> {
        let confirmed = self.confirm_writes()?;
        let survivor = self.choose_survivor()?;
        self.lose_majority(survivor)?;
        self.application.stop();
        let remaining = self.shuffled(self.members_where(|host| !host.is_empty));
        remaining.iter().try_for_each(|host| self.stop(*host))?;
        let from = remaining.iter().map(|host| format!("--from {}", self[*host].data().display()));
        let (mut from, file) = (Vec::from_iter(from).join(" "), self.new_path("recovered.raft"));
        let plan = self.persist(survivor, &format!("recover {from} --plan"))?;
        match until_to_ignore_archive(&plan) {
            Some(until) => from += &until,
            None => drop(plan.success()?),
        }
        let backup = self.describe(file.clone(), self.application.ledger().at_least(confirmed));
        if self.uses_init() && self.chance(0.5) {
            self.replace_all_hosts()?;
            let (created, members) =
                (self.new_path("recovered"), self.member_list(&self.members()));
            self.insist(survivor, &format!("recover {created} {from} --members {members}"))?;
            return self.start_created(&created, &backup);
        }
        self.insist(survivor, &format!("recover {from} --save {file}"))?;
        self.restore(&backup, false)
    }

    /// Chooses a node that has all confirmed writes.
    pub(super) fn choose_survivor(&mut self) -> Result<HostId> {
        self.choose(self.members_where(|host| host.is_up() && host.has_data()))
    }

    /// Wipes the disks of most voters, but not that of the survivor.
    pub(super) fn lose_majority(&mut self, survivor: HostId) -> Result<()> {
        let mut lost = self.shuffled(self.voters());
        let majority = lost.len() / 2 + 1;
        lost.retain(|host| *host != survivor);
        lost.truncate(majority);
        self.wipe(&lost)
    }

    fn restore(&mut self, backup: &Backup, supersedes: bool) -> Result<()> {
        // Every listed host must take part, so those of a lost site leave the list. They can return
        // to a cluster that knows of their takeover.
        for host in self.lost_hosts() {
            self[host].is_listed = false;
            if backup.cluster != self.cluster {
                self[host].standing = Standing::Retired;
            }
        }
        let printed = self.restore_each_host(backup, supersedes)?;
        self.await_new_cluster()?;
        self.finish_restore(backup, &printed)
    }

    /// Gives each member the role that it must have after the restore.
    fn predict_roles(&mut self, backup: &Backup) {
        let members = self.members();
        let votes = |this: &Self| {
            let setting = |host: &HostId| (this.name(*host), this[*host].standby_setting);
            votes_after_restore(&Vec::from_iter(members.iter().map(setting)), &backup.roles)
        };
        if !votes(self).contains(&true) {
            members.iter().for_each(|host| self[*host].standby_setting = !self[*host].votes());
        }
        for (host, votes) in members.iter().zip(votes(self)) {
            let host = &mut self[*host];
            host.has_lost_disk = false;
            if host.role != Role::Witness {
                host.role = if votes { Role::Voter } else { Role::Standby };
            }
        }
    }

    /// Stops, restores and starts each host, in any order. Returns what the commands have printed.
    fn restore_each_host(
        &mut self,
        backup: &Backup,
        supersedes: bool,
    ) -> Result<Vec<CommandOutcome>> {
        self.expects_outage = true;
        self.slow_down();
        self.predict_roles(backup);
        self.write_all_settings()?;
        let hosts = self.shuffled(self.members());
        let (stops_all_first, starts_all_last) = (self.chance(0.25), self.chance(0.15));
        if stops_all_first {
            hosts.iter().try_for_each(|host| self.stop(*host))?;
        }
        let flag = if supersedes { " --supersede" } else { "" };
        let (mut source, mut printed) = (backup.source.clone(), Vec::new());
        for host in hosts.iter().copied() {
            self.stop(host)?;
            self.maybe_interrupt(host, &format!("restore {source}{flag}"), &[])?;
            printed.push(self.run_restore(host, backup, &mut source, flag)?);
            if !starts_all_last {
                self.start(host)?;
                if self.chance(0.1) {
                    self.crash_and_restart(host)?;
                }
                self.pause();
            }
        }
        if starts_all_last {
            self.start_in_any_order(hosts)?;
        }
        Ok(printed)
    }

    /// Runs `raft restore`, and changes `source` as the command advises for this and the other hosts.
    pub(super) fn run_restore(
        &mut self,
        host: HostId,
        backup: &Backup,
        source: &mut String,
        options: &str,
    ) -> Result<CommandOutcome> {
        let mut outcome = self.persist_with_advice(host, &format!("restore {source}{options}"))?;
        if outcome.text.contains("name one of") {
            let named = outcome.text.split([' ', ',']).find(|word| word.ends_with(&backup.cluster));
            *source = named.ok_or_else(|| outcome.error("omits an archive"))?.to_owned();
            outcome = self.persist_with_advice(host, &format!("restore {source}{options}"))?;
        }
        if outcome.text.contains("has changes to the users") {
            let has_users = self.credentials.password.is_some();
            ensure!(has_users, outcome.error("finds changes to users that never existed"));
            *source += " --with-users";
            outcome = self.persist(host, &format!("restore {source}{options}"))?;
        }
        if outcome.text.contains("this cluster has missed") {
            *source += " --keys *";
            outcome = self.persist_with_advice(host, &format!("restore {source}{options}"))?;
        }
        // The directory of a node that was down may name members that have left or moved since.
        if outcome.text.contains("cluster.members lacks") {
            self.wipe(&[host])?;
            self[host].has_lost_disk = false;
            return self.run_restore(host, backup, source, options);
        }
        // A backup of the last release has no addresses, and an emptied host knows none.
        if outcome.text.contains("Name them with --old-members") {
            let old = Vec::from_iter(self.members().iter().map(|it| self.address(*it)));
            let line = format!("restore {source}{options} --old-members {}", old.join(","));
            outcome = self.persist(host, &line)?;
        }
        if let Some(until) = outcome.word_after("pass --until ") {
            let users = if source.contains(" --with-users") { " --with-users" } else { "" };
            let path = source.split(' ').next().unwrap_or_default();
            *source = format!("{path} --until {until}{users}");
        }
        outcome.success()
    }

    /// Checks the restored cluster, and does what the manual asks for after a restore.
    pub(super) fn finish_restore(
        &mut self,
        backup: &Backup,
        printed: &[CommandOutcome],
    ) -> Result<()> {
        printed.iter().try_for_each(|outcome| self.check_announced_roles(outcome))?;
        self.resume_from(backup)?;
        self.pin_new_id(self.members())
    }

    /// Checks a line such as `c, d will vote, as in the source; a, b will be standbys`.
    fn check_announced_roles(&self, outcome: &CommandOutcome) -> Result<()> {
        let claims = outcome.text.split(['\n', ';']).filter_map(|part| part.split_once(" will "));
        for (hosts, claim) in claims {
            let names = self.names_in(hosts);
            let is_wrong = |host: &Host| match claim {
                "be standbys" => host.votes(),
                _ if claim.ends_with("voters do not") => !host.votes() && !host.standby_setting,
                _ if claim.starts_with("vote, except") => host.votes() == host.standby_setting,
                _ => claim.starts_with("vote") && !host.votes(),
            };
            let wrong = self.members_where(|it| names.contains(&it.node.name) && is_wrong(it));
            ensure!(
                wrong.is_empty(),
                "{}\n{:?}",
                outcome.error("announces wrong roles"),
                self.names(&wrong)
            );
        }
        Ok(())
    }

    /// Checks the restored data, and starts the application again.
    fn resume_from(&mut self, backup: &Backup) -> Result<()> {
        self.resume_with(&backup.contents)?;
        if let Some(password) = self.credentials.password.clone()
            && backup.password != self.credentials.password
        {
            // The users are those of the backup. This is "Locked out" of docs/security.md.
            let rules = format!("on resetpass >{password} ~* &* +@all");
            self.insist_anywhere(&format!("cli acl setuser default {rules}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backup_decides_who_votes_unless_none_of_its_voters_is_listed() {
        let named = |hosts: &[(&str, bool)]| {
            Vec::from_iter(hosts.iter().map(|(name, flag)| (name.to_string(), *flag)))
        };
        let recorded = named(&[("a", false), ("d", true)]);
        let listed = named(&[("a", false), ("d", true), ("e", true), ("f", false)]);
        assert_eq!(votes_after_restore(&listed, &recorded), [false, true, true, true]);
        let before_takeover = named(&[("a", true), ("d", false)]);
        assert_eq!(votes_after_restore(&listed, &before_takeover), [true, false, false, true]);
        assert_eq!(votes_after_restore(&listed[..1], &recorded), [true]);
    }
}
