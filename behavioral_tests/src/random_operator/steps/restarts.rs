//! Procedures that go from host to host while the cluster serves: the upgrades of
//! docs/operations.md, and the rotations of docs/security.md and docs/tls.md.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::RngExt;

use crate::random_operator::deployment::{Deployment, Host, HostId, Standing};

/// Long enough for each node to read its certificate files again, which it does every second.
const CERTIFICATE_RELOAD: Duration = Duration::from_secs(3);

impl Deployment<'_> {
    fn with_release(&self) -> Vec<HostId> {
        self.members_where(|host| host.node.program != self.setup.program)
    }

    pub(in crate::random_operator) fn runs_release(&self) -> bool {
        !self.with_release().is_empty()
    }

    pub(super) fn is_upgraded(&self) -> bool {
        !self.runs_release()
    }

    pub(super) fn can_roll_back(&self) -> bool {
        self.is_at_level_of_release && self.with_release().len() < self.members().len()
    }

    /// The manual ends each upgrade with this step, also if the new version has no higher level.
    pub(super) fn can_raise_level(&self) -> bool {
        self.is_at_level_of_release
    }

    pub(super) fn has_password(&self) -> bool {
        self.credentials.password.is_some()
    }

    pub(super) fn has_tls(&self) -> bool {
        self.credentials.authorities.is_some()
    }

    /// "Stop and restart", for these hosts in any order, each with this program if one is given.
    /// Nodes that are down stay down if the cluster can do without them.
    pub(super) fn restart_in_turn(
        &mut self,
        hosts: Vec<HostId>,
        program: Option<&PathBuf>,
    ) -> Result<()> {
        if self.spare_among(&self.voters()) == Some(0) {
            // This does not wait for health, since a warning may end only with the restart.
            self.bring_up_faulty()?;
        }
        for host in self.shuffled(hosts) {
            if let Some(program) = program {
                self[host].node.program.clone_from(program);
            }
            if !self[host].is_up() {
                self.stop(host)?;
            } else if self.can_spare(host) {
                self.insist(host, &format!("status --can-stop {}", self.name(host)))?;
                self.stop(host)?;
                self.await_writes("writes stop without a node that --can-stop has released")?;
                self.start(host)?;
            } else {
                self.expects_outage = true;
                self.stop(host)?;
                self.start(host)?;
                self.await_writes("the cluster does not serve after a restart")?;
            }
        }
        Ok(())
    }

    pub(super) fn restart_all(&mut self) -> Result<()> {
        self.restart_in_turn(self.members(), None)
    }

    /// "Upgrading". It may end before the last host, so that other steps meet mixed versions.
    pub(super) fn upgrade(&mut self) -> Result<()> {
        self.back_up()?;
        let mut hosts = self.shuffled(self.with_release());
        if self.chance(0.4) {
            hosts.truncate(self.random.random_range(1..=hosts.len()));
        }
        let program = &self.setup.program;
        self.restart_in_turn(hosts.clone(), Some(program))?;
        self.check_versions()?;
        self.restart_archiver()?;
        if self.with_release().iter().any(|host| self[*host].is_up()) {
            let before = self.wait_for("the cluster has no leader", Self::status)?.level;
            let outcome = self.run(hosts[0], "upgrade")?;
            let after = self.wait_for("the cluster has no leader", Self::status)?.level;
            ensure!(before == after, outcome.error("raises the level beside an old node"));
        }
        Ok(())
    }

    /// "Rollback".
    pub(super) fn roll_back(&mut self) -> Result<()> {
        let release = self.setup.release.as_ref().context("needs --release")?;
        self.restart_in_turn(
            self.members_where(|host| host.node.program != *release),
            Some(release),
        )?;
        self.check_versions()?;
        self.restart_archiver()
    }

    pub(super) fn raise_level(&mut self) -> Result<()> {
        self.repair_all()?;
        let host = self.any_host()?;
        self.maybe_interrupt(host, "upgrade", &self.members())?;
        let outcome = self.insist(host, "upgrade")?;
        self.await_health()?;
        ensure!(!self.has_old_level, outcome.error("succeeds, but the level stays"));
        Ok(())
    }

    /// "Enable or rotate the secret".
    pub(super) fn rotate_secret(&mut self) -> Result<()> {
        let (old, new) = (self.credentials.secret.clone(), Some(self.credentials.generate()));
        let old_or_none = old.clone().or(Some("none".to_owned()));
        for secrets in [(old, new.clone()), (new.clone(), old_or_none), (new, None)] {
            (self.credentials.secret, self.credentials.second_secret) = secrets;
            self.write_all_settings()?;
            self.restart_all()?;
        }
        Ok(())
    }

    /// "Rotate the password".
    pub(super) fn rotate_password(&mut self) -> Result<()> {
        let new = self.credentials.replace_password();
        self.insist_anywhere(&format!("cli acl setuser default >{new}"))?;
        self.write_all_settings()?;
        self.restart_all()?;
        self.insist_anywhere(&format!("cli acl setuser default resetpass >{new}")).map(drop)
    }

    /// "Renewal": replaces the CA and all certificates, without a restart.
    pub(super) fn rotate_authority(&mut self) -> Result<()> {
        let hosts = self.shuffled(self.hosts_where(|host| host.standing != Standing::Retired));
        hosts.iter().try_for_each(|host| self.credentials.trust(&self[*host].directory, true))?;
        thread::sleep(CERTIFICATE_RELOAD);
        self.credentials.authorities.as_mut().context("no TLS")?.reverse();
        for host in &hosts {
            self.credentials.certify(&self[*host].directory, &self.name(*host))?;
            self.pause();
        }
        let login = self.credentials.login(self.directory, false)?;
        for host in self.members_where(Host::is_up) {
            let address = self.address(host);
            self.wait_for("a node keeps its old certificate", |_| login.connect(&address))?;
        }
        hosts.iter().try_for_each(|host| self.credentials.trust(&self[*host].directory, false))
    }
}
