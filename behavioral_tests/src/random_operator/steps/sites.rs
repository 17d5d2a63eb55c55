//! The takeovers of docs/sites.md.

use anyhow::{Result, ensure};

use crate::random_operator::commands::CommandOutcome;
use crate::random_operator::deployment::{Deployment, Host, HostId, Role, Standing};

impl Deployment<'_> {
    pub(super) fn has_two_sites(&self) -> bool {
        !self.standbys().is_empty() && self.witness().is_none() && !self.has_lost_site()
    }

    pub(super) fn has_lost_site(&self) -> bool {
        !self.lost_hosts().is_empty()
    }

    pub(super) fn can_resume(&self) -> bool {
        self.has_two_sites() && self.standbys().iter().all(|host| !self[*host].has_lost_disk)
    }

    fn set_role(&mut self, hosts: &[HostId], role: Role) {
        hosts.iter().for_each(|host| self[*host].role = role);
    }

    /// Gives all hosts of a site the same `RAFT_STANDBY`. A restore of an old backup may have mixed them.
    pub(super) fn align_standby_settings(&mut self) -> Result<()> {
        let has = |setting| {
            self.members_where(|it| it.role == Role::Voter && it.standby_setting == setting)
        };
        if has(true).is_empty() || has(false).is_empty() {
            return Ok(());
        }
        self.repair_all()?;
        self.members()
            .into_iter()
            .for_each(|host| self[host].standby_setting = !self[host].votes());
        self.write_all_settings()?;
        self.restart_in_turn(self.members(), None)
    }

    /// "Planned takeover".
    pub(super) fn planned_takeover(&mut self) -> Result<()> {
        self.repair_all()?;
        let (voters, standbys) = (self.voters(), self.standbys());
        let (host, target) = (self.any_host()?, self.choose(standbys.clone())?);
        let line = format!("takeover --to {} --yes", self.name(target));
        self.maybe_interrupt(host, &line, &self.members())?;
        let outcome = self.insist(host, &line)?;
        self.set_role(&voters, Role::Standby);
        self.set_role(&standbys, Role::Voter);
        self.check_printed_voters(&outcome)
    }

    /// "Forced takeover".
    pub(super) fn forced_takeover(&mut self) -> Result<()> {
        // One standby has the confirmed writes. The others may be behind, empty or lost.
        let newest = self.choose(self.standbys())?;
        self.bring_up(newest)?;
        self.await_health()?;
        let confirmed = self.confirm_writes()?;
        self.lose_first_site()?;
        let mut others = self.shuffled(self.members());
        others.retain(|host| *host != newest);
        let mut without = Vec::new();
        if let [casualty, _, ..] = others[..] {
            if self.chance(0.15) {
                without.push(casualty);
            } else if self.chance(0.25) {
                self.wipe(&[casualty])?;
            }
        }
        self.force(without)?;
        self.resume_with(&self.application.ledger().at_least(confirmed))?;
        self.pin_new_id(self.members())
    }

    fn lose_first_site(&mut self) -> Result<()> {
        self.expects_outage = true;
        let voters = self.voters();
        self.kill(&voters)?;
        self.application.stop();
        self.set_role(&voters, Role::Standby);
        voters.iter().for_each(|host| self[*host].standing = Standing::Lost);
        Ok(())
    }

    /// Makes a new cluster of the standbys, except those in `without`, which are lost for good.
    fn force(&mut self, without: Vec<HostId>) -> Result<()> {
        self.kill(&without)?;
        without.iter().for_each(|host| self[*host].standing = Standing::Retired);
        let empty = self.members_where(|host| host.is_empty);
        let with_data = self.members_where(|host| !host.is_empty);
        self.start_in_any_order(self.members())?;
        let host = self.choose(with_data.clone())?;
        let mut line = format!("takeover --force --yes{}", self.flags_without(&without));
        self.maybe_interrupt(host, &line, &with_data)?;
        let is_early = |_: &mut Self, outcome: &CommandOutcome| {
            !outcome.text.contains("empty") || !outcome.text.contains("--without")
        };
        let mut outcome = self.repeat_while(host, &line, is_early)?;
        if !outcome.is_success() && !empty.is_empty() && !is_early(self, &outcome) {
            line += &self.flags_without(&empty);
            outcome = self.repeat_while(host, &line, |_, _| true)?;
        }
        let outcome = self.check_advice(outcome)?.success()?;
        self.set_role(&self.members(), Role::Voter);
        // An empty standby has nothing to take over. It joins once its settings name the new cluster.
        let printed = outcome.text.lines().last().map(|line| self.names_in(line));
        let late = Vec::from_iter(empty.into_iter().filter(|host| {
            self.shape.is_pinned
                || printed.as_ref().is_none_or(|it| !it.contains(&self.name(*host)))
        }));
        late.iter().for_each(|host| self[*host].standing = Standing::Retired);
        self.await_new_cluster()?;
        if late.is_empty() {
            self.check_printed_voters(&outcome)?;
        }
        late.iter().for_each(|host| self[*host].standing = Standing::Member);
        if self.shape.is_pinned {
            self.pin(&late)?;
            late.iter().try_for_each(|host| self.stop(*host).and_then(|()| self.start(*host)))?;
        }
        self.retire(&without)
    }

    pub(super) fn flags_without(&self, hosts: &[HostId]) -> String {
        self.names(hosts).iter().flat_map(|name| [" --without ", name]).collect()
    }

    /// Fails if a command keeps asking for a node that runs, or that is no member.
    pub(super) fn check_advice(&self, outcome: CommandOutcome) -> Result<CommandOutcome> {
        if let Some(name) = outcome.word_after("--without ").filter(|_| !outcome.is_success()) {
            let named = self.members_where(|host| host.node.name == name);
            ensure!(!named.is_empty(), outcome.error("asks for a node that is no member"));
            ensure!(!self[named[0]].is_up(), outcome.error("asks for a node that is running"));
        }
        Ok(outcome)
    }

    /// Changes `cluster.id` on these hosts, if it is set, and restarts the nodes.
    pub(super) fn pin_new_id(&mut self, hosts: Vec<HostId>) -> Result<()> {
        if self.shape.is_pinned {
            self.pin(&hosts)?;
            self.restart_in_turn(hosts, None)?;
        }
        Ok(())
    }

    /// Starts hosts of a superseded cluster, none of which may serve.
    pub(super) fn start_superseded(&mut self, hosts: Vec<HostId>) -> Result<()> {
        self.start_in_any_order(hosts.clone())?;
        for host in hosts {
            self.wait_for("a node of the old cluster does not find its successor", |this| {
                let outcome = this.run_quietly(host, "status")?;
                ensure!(outcome.text.contains("has superseded this one"), "{outcome}");
                Ok(())
            })?;
            ensure!(!self.accepts_writes(host), "a superseded node accepts writes");
        }
        Ok(())
    }

    /// "When the first site returns".
    pub(super) fn return_first_site(&mut self) -> Result<()> {
        let returning = self.lost_hosts();
        for host in &returning {
            self[*host].is_listed = true;
            if self.chance(0.2) {
                self.wipe(&[*host])?;
            }
        }
        let (empty, with_data): (Vec<_>, Vec<_>) =
            returning.iter().partition(|it| self[**it].is_empty);
        self.pin(&empty)?;
        self.write_all_settings()?;
        with_data.iter().try_for_each(|host| self.write_settings(*host))?;
        self.start_in_any_order(empty)?;
        self.start_superseded(with_data.clone())?;
        returning.iter().for_each(|host| self[*host].standing = Standing::Member);
        if !with_data.is_empty() {
            let outcome = self.rejoin()?;
            self.check_printed_voters(&outcome)?;
            self.pin_new_id(with_data)?;
        }
        if self.chance(0.5) {
            self.await_health()?;
            self.planned_takeover()?;
        }
        Ok(())
    }

    /// Runs `raft takeover --rejoin`. Nodes that were not restarted may still list a host that is gone
    /// for good, which the operator then leaves out as the command advises.
    fn rejoin(&mut self) -> Result<CommandOutcome> {
        let (host, mut line) = (self.any_host()?, "takeover --rejoin --yes".to_owned());
        self.maybe_interrupt(host, &line, &self.members_where(Host::is_up))?;
        let members = self.names(&self.members());
        let gone = |outcome: &CommandOutcome| {
            let name = outcome.word_after("--without ").filter(|_| !outcome.is_success());
            name.map(str::to_owned).filter(|name| !members.contains(name))
        };
        loop {
            let outcome = self.repeat_while(host, &line, |_, outcome| gone(outcome).is_none())?;
            match gone(&outcome).map(|name| format!(" --without {name}")) {
                Some(flag) if !line.contains(&flag) => line += &flag,
                _ => return self.check_advice(outcome)?.success(),
            }
        }
    }

    /// A forced takeover, and then "To keep the old cluster instead".
    pub(super) fn force_and_resume(&mut self) -> Result<()> {
        self.repair_all()?;
        let confirmed = self.confirm_writes()?;
        let (first, second, old_id) = (self.voters(), self.standbys(), self.cluster.clone());
        self.lose_first_site()?;
        let old = self.application.ledger();
        self.force(Vec::new())?;
        self.resume_with(&old.clone().at_least(confirmed))?;
        self.await_writes("the new cluster refuses writes")?;
        if self.chance(0.6) {
            self.start_superseded(first.clone())?;
        }
        self.application.stop();

        self.kill(&second)?;
        self.set_role(&second, Role::Standby);
        self.set_role(&first, Role::Voter);
        first.iter().for_each(|host| self[*host].standing = Standing::Member);
        self.cluster = old_id;
        self.start_in_any_order(first.clone())?;
        let host = self.choose(first.clone())?;
        let outcome = self.insist(host, "takeover --resume --yes")?;
        self.check_printed_voters(&outcome)?;
        if self.chance(0.5) {
            self.start_superseded(second.clone())?;
        }
        self.wipe(&second)?;
        let acknowledged = old.acknowledged();
        self.resume_with(&old.at_least(acknowledged))?;
        self.start_in_any_order(second)
    }
}
