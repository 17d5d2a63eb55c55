//! Faults, which stay in place while a majority is left, and trials of what the status promises.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::random_operator::deployment::{Deployment, Host, HostId};

impl Deployment<'_> {
    fn dispensable(&self) -> Vec<HostId> {
        let mut hosts = self.members_where(Host::is_up);
        hosts.retain(|host| self.can_spare(*host));
        hosts
    }

    fn dispensable_disks(&self) -> Vec<HostId> {
        let mut hosts = self.members_where(|host| !host.has_lost_disk);
        hosts.retain(|host| self.can_spare(*host));
        hosts
    }

    pub(super) fn can_lose_a_node(&self) -> bool {
        !self.dispensable().is_empty()
    }

    pub(super) fn can_lose_a_disk(&self) -> bool {
        !self.dispensable_disks().is_empty()
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.faulty().is_empty()
    }

    /// Chooses a host, and often makes it the leader first. Asking who leads would make the later
    /// steps depend on elections.
    pub(super) fn choose_often_leader(&mut self, hosts: Vec<HostId>) -> Result<HostId> {
        let host = self.choose(hosts)?;
        if self.chance(0.4) && can_lead(&self[host]) {
            self.transfer_to(host)?;
        }
        Ok(host)
    }

    fn transfer_to(&mut self, host: HostId) -> Result<()> {
        self.insist_anywhere(&format!("transfer {}", self.name(host))).map(drop)
    }

    pub(super) fn transfer(&mut self) -> Result<()> {
        let host = self.choose(self.members_where(can_lead))?;
        self.transfer_to(host)?;
        let status = self.wait_for("the cluster has no leader", Self::status)?;
        let role = status.member(&self.name(host)).and_then(|member| member.role.as_deref());
        ensure!(role == Some("leader"), "`raft transfer` succeeds, but another node leads");
        Ok(())
    }

    pub(super) fn kill_node(&mut self) -> Result<()> {
        let host = self.choose_often_leader(self.dispensable())?;
        self.kill(&[host])
    }

    pub(super) fn freeze_node(&mut self) -> Result<()> {
        let host = self.choose_often_leader(self.dispensable())?;
        self.freeze(host)
    }

    /// docs/restoring.md, "A lost disk". The node may stay down until a later step.
    pub(super) fn lose_disk(&mut self) -> Result<()> {
        let host = self.choose_often_leader(self.dispensable_disks())?;
        self.wipe(&[host])?;
        if self.chance(0.5) {
            self.pause();
            self.start(host)?;
        }
        Ok(())
    }

    pub(super) fn repair_one(&mut self) -> Result<()> {
        let host = self.choose(self.faulty())?;
        self.bring_up(host)
    }

    /// Ends all faults, for a procedure that needs every node.
    pub(super) fn repair_all(&mut self) -> Result<()> {
        if self.has_faults() {
            self.bring_up_faulty()?;
            self.await_health()?;
        }
        Ok(())
    }

    pub(super) fn bring_up_faulty(&mut self) -> Result<()> {
        self.shuffled(self.faulty()).into_iter().try_for_each(|host| self.bring_up(host))
    }

    pub(super) fn crash_leader(&mut self) -> Result<()> {
        let host = self.choose(self.members_where(can_lead))?;
        self.transfer_to(host)?;
        self.crash_and_restart(host)
    }

    /// Kills all nodes. The leader may outlive the others for a moment, in which it must acknowledge
    /// no write on its own.
    pub(super) fn power_failure(&mut self) -> Result<()> {
        self.expects_outage = true;
        let running = self.members_where(Host::is_up);
        let last = self.choose_often_leader(running.clone())?;
        if self.chance(0.5) {
            self.kill(&Vec::from_iter(running.iter().copied().filter(|host| *host != last)))?;
            thread::sleep(Duration::from_millis(200));
        }
        self.kill(&running)?;
        self.start_in_any_order(running)
    }

    pub(super) fn start_in_any_order(&mut self, hosts: Vec<HostId>) -> Result<()> {
        for host in self.shuffled(hosts) {
            self.bring_up(host)?;
            self.pause();
        }
        Ok(())
    }

    /// Kills as many voters as the status says that the cluster survives.
    pub(super) fn try_survives(&mut self) -> Result<()> {
        // The checks of the last step have seen the status report this number.
        let survives = self.spare_among(&self.voters()).context("the model has no majority")?;
        let mut victims = self.shuffled(self.members_where(|host| host.is_up() && host.votes()));
        victims.truncate(survives);
        self.kill(&victims)?;
        self.await_writes("the cluster does not survive what the status promised")?;
        self.start_in_any_order(victims)
    }

    /// Asks whether a node can be stopped, and kills it if so.
    pub(super) fn try_can_stop(&mut self) -> Result<()> {
        let (asked, host) = (self.any_host()?, self.any_host()?);
        let line = format!("status --can-stop {}", self.name(host));
        if !self.can_spare(host) {
            let outcome = self.run(asked, &line)?;
            ensure!(outcome.is_temporary(), outcome.error("does not refuse a node that is needed"));
            return Ok(());
        }
        self.insist(asked, &line)?;
        self.kill(&[host])?;
        self.await_writes("writes stop without a node that --can-stop has released")?;
        self.start(host)
    }

    /// Runs commands on a host whose own node is down. Its settings list the others.
    pub(super) fn ask_beside_fault(&mut self) -> Result<()> {
        let host = self.choose(self.faulty())?;
        self.insist(host, "member list")?;
        let cluster =
            self.wait_for("no status beside a node that is down", |it| it.status_on(host));
        ensure!(cluster?.cluster == self.cluster, "`raft status` shows another cluster");
        self.back_up_on(host).map(drop)
    }
}

fn can_lead(host: &Host) -> bool {
    host.is_up() && host.votes() && host.has_data()
}
