//! The procedures of docs/members.md and docs/witness.md.

use anyhow::{Result, ensure};

use crate::random_operator::deployment::{Deployment, Host, HostId, Role};
use crate::random_operator::status::Status;

/// The most members of a cluster, which bounds the load on the machine.
const MAX_MEMBERS: usize = 7;
const MAX_VOTERS: usize = 5;

impl Deployment<'_> {
    /// Returns the roles that a further node may have.
    fn vacancies(&self) -> Vec<Role> {
        let has_room = self.members().len() < MAX_MEMBERS && self.witness().is_none();
        let voter = (self.voters().len() < MAX_VOTERS).then_some(Role::Voter);
        let standby = (!self.standbys().is_empty()).then_some(Role::Standby);
        voter.into_iter().chain(standby).filter(|_| has_room).collect()
    }

    /// Returns the members without which their site keeps two nodes, and the voters a majority.
    fn removable(&self) -> Vec<HostId> {
        let mut hosts = self.members_where(|_| self.witness().is_none());
        hosts.retain(|host| {
            let mut site = self.members_where(|other| other.role == self[*host].role);
            site.retain(|other| other != host);
            site.len() >= 2 && (!self[*host].votes() || self.spare_among(&site).is_some())
        });
        hosts
    }

    pub(super) fn can_add(&self) -> bool {
        !self.vacancies().is_empty()
    }

    pub(super) fn can_remove(&self) -> bool {
        !self.removable().is_empty()
    }

    pub(super) fn has_three_voters(&self) -> bool {
        self.members_where(|host| host.role == Role::Voter).len() >= 3
    }

    pub(super) fn can_convert(&self) -> bool {
        let has_one_site = self.standbys().is_empty() && self.lost_hosts().is_empty();
        has_one_site && [3, 5].contains(&self.voters().len())
    }

    pub(super) fn add_node(&mut self) -> Result<()> {
        let roles = self.vacancies();
        let role = if self.chance(0.5) { roles[0] } else { roles[roles.len() - 1] };
        self.add(role)
    }

    /// Sets up a new host, and starts its node.
    fn start_new_host(&mut self, role: Role) -> Result<HostId> {
        self.align_standby_settings()?;
        let host = self.new_host(role, None)?;
        if self.uses_init() {
            let (created, member) = (self.new_path("joining"), self.any_host()?);
            let (address, entry) = (self.address(member), self.member_list(&[host]));
            self.insist(member, &format!("init {created} --join {address} --member {entry}"))?;
            self.distribute(&created, &[host])?;
        }
        self.write_settings(host)?;
        self.start(host).map(|()| host)
    }

    /// "Add a node", or "Change the members" of docs/init.md.
    fn add(&mut self, role: Role) -> Result<()> {
        let others = self.members_where(Host::is_up);
        let host = self.start_new_host(role)?;
        if self.uses_init() {
            let (asked, name) = (self.choose(others.clone())?, self.name(host));
            let line = format!("member add {} --yes", self.address(host));
            let was_interrupted = self.maybe_interrupt(asked, &line, &others)?;
            let is_done = |status: &Status| status.voters().contains(&name);
            self.change_members(asked, asked, &line, was_interrupted, is_done)?;
        } else if self.chance(0.2) {
            self.pause();
            let victim = self.any_host()?;
            self.expects_outage |= self.has_faults();
            self.crash_and_restart(victim)?;
        }
        self.await_role(host)?;
        self.write_all_settings()
    }

    /// Waits until a node has joined with its role.
    fn await_role(&mut self, host: HostId) -> Result<()> {
        self.wait_for("a new node does not get its role", |this| {
            let status = this.status()?;
            let member = status.member(&this.name(host));
            let has_role = member.is_some_and(|member| member.voter == this[host].votes());
            ensure!(has_role && !status.changing, "{member:?}");
            Ok(())
        })
    }

    pub(super) fn remove_node(&mut self) -> Result<()> {
        let host = self.choose_often_leader(self.removable())?;
        self.remove(host)
    }

    /// "Remove a node".
    fn remove(&mut self, host: HostId) -> Result<()> {
        let name = self.name(host);
        self.take_out(host, &format!("member remove {name} --yes"), self.members_where(Host::is_up))
    }

    /// Runs a command that removes a member on one of `hosts`, and switches that member's host off.
    fn take_out(&mut self, host: HostId, line: &str, hosts: Vec<HostId>) -> Result<()> {
        let (asked, name) = (self.choose(hosts.clone())?, self.name(host));
        // The removed node rejects requests, so a repeated command needs another host.
        let observers = Vec::from_iter(hosts.into_iter().filter(|other| *other != host));
        let observer = self.choose(observers.clone())?;
        let is_done = |status: &Status| status.member(&name).is_none();
        let was_interrupted = self.maybe_interrupt(asked, line, &observers)?;
        let asked = if was_interrupted { observer } else { asked };
        self.change_members(asked, observer, line, was_interrupted, is_done)?;
        self.retire(&[host])
    }

    /// Repeats a membership change until it succeeds, or until an earlier attempt has had its effect.
    fn change_members(
        &mut self,
        asked: HostId,
        observer: HostId,
        line: &str,
        mut was_attempted: bool,
        is_done: impl Fn(&Status) -> bool,
    ) -> Result<()> {
        let mut has_had_effect = false;
        let outcome = self.repeat_while(asked, line, |this, outcome| {
            has_had_effect = this.status_on(observer).is_ok_and(|status| is_done(&status));
            was_attempted |= outcome.is_temporary();
            was_attempted && !has_had_effect
        })?;
        if was_attempted && has_had_effect {
            return Ok(());
        }
        let outcome = outcome.success()?;
        let status = self.wait_for("the cluster has no leader", |this| this.status_on(observer))?;
        ensure!(is_done(&status), outcome.error("succeeds, but has no effect"));
        Ok(())
    }

    /// "Replace a node", and its variants with a witness and after `raft init`.
    pub(super) fn replace_node(&mut self) -> Result<()> {
        let candidates = if self.has_faults() { self.faulty() } else { self.members() };
        let old = self.choose_often_leader(candidates)?;
        match self[old].role {
            Role::Witness => self.remove(old).and_then(|()| self.add(Role::Witness)),
            Role::Voter if self.uses_init() || self.witness().is_some() && !self[old].is_up() => {
                let hosts = self.members_where(Host::is_up);
                let new = self.start_new_host(Role::Voter)?;
                self.pause();
                let line = format!("member replace {} {} --yes", self.name(old), self.address(new));
                self.take_out(old, &line, hosts)
            }
            role => self.add(role).and_then(|()| self.remove(old)),
        }
    }

    /// Gives `raft member replace` the address of a node that votes already. It may then remove the
    /// old node only if the cluster survives as many failures without it.
    pub(super) fn replace_with_a_voter(&mut self) -> Result<()> {
        self.repair_all()?;
        let voters = self.shuffled(self.members_where(|host| host.role == Role::Voter));
        let (old, host) = (self.name(voters[0]), self.any_host()?);
        let line = format!("member replace {old} {} --yes", self.address(voters[1]));
        if !self.run(host, &line)?.is_success() {
            return Ok(());
        }
        let left = voters.len() - 1 + self.witness().iter().len();
        let is_as_safe = (left - 1) / 2 == left / 2;
        ensure!(is_as_safe, "`raft member replace` lowers the number of failures survived");
        self.retire(&[voters[0]])
    }

    /// "Add or remove a witness".
    pub(super) fn convert(&mut self) -> Result<()> {
        self.repair_all()?;
        if let Some(witness) = self.witness() {
            return self.add(Role::Voter).and_then(|()| self.remove(witness));
        }
        let old = self.choose_often_leader(self.voters())?;
        self.add(Role::Witness).and_then(|()| self.remove(old))
    }

    /// "Change an address".
    pub(super) fn move_node(&mut self) -> Result<()> {
        if self.chance(0.5) {
            self.repair_all()?;
        }
        let mut movable = self.members_where(Host::is_up);
        movable.retain(|host| self.can_spare(*host));
        if movable.is_empty() {
            return self.move_majority();
        }
        let host = self.choose_often_leader(movable)?;
        self.stop(host)?;
        self[host].node.address = self.claim_address()?;
        self.write_settings(host)?;
        self.start(host)?;
        self.pause();
        let line = format!("member move {} {} --yes", self.name(host), self.address(host));
        let asked = if self.chance(0.4) { host } else { self.any_host()? };
        self.maybe_interrupt(asked, &line, &[])?;
        self.insist(asked, &line)?;
        self.write_all_settings()
    }

    /// "If a majority moves at once".
    pub(super) fn move_majority(&mut self) -> Result<()> {
        self.repair_all()?;
        self.expects_outage = true;
        let mut moved = self.shuffled(self.voters());
        moved.truncate(moved.len() / 2 + 1);
        self.shuffled(self.members()).into_iter().try_for_each(|host| self.stop(host))?;
        for host in &moved {
            self[*host].node.address = self.claim_address()?;
        }
        self.write_all_settings()?;
        self.start_in_any_order(self.members())?;
        self.await_writes("the cluster does not serve at its new addresses")?;
        for host in moved {
            let (asked, name) = (self.any_host()?, self.name(host));
            let advice = self.wait_for("the status prints no `raft member move`", |this| {
                let status = this.status_on(asked)?;
                let start = format!("member move {name} ");
                let advice = status.warnings.iter().find_map(|warning| {
                    warning.text[warning.text.find(&start)?..].split('`').next()
                });
                // Until its first membership change, a cluster takes its addresses from the lists.
                let is_stored =
                    status.member(&name).is_some_and(|it| it.address == this.address(host));
                ensure!(advice.is_some() || is_stored, "{:?}", status.warnings);
                Ok(advice.map(str::to_owned))
            })?;
            if let Some(advice) = advice {
                self.insist(asked, &format!("{advice} --yes"))?;
            }
        }
        Ok(())
    }
}
