//! Edits of the settings that decide whom the cluster admits (docs/security.md), and the check that
//! it admits only the right clients.

use anyhow::{Context, Result, ensure};
use client::Reply;
use rand::seq::IndexedRandom;

use crate::random_operator::application::{LIST, Login, call};
use crate::random_operator::deployment::{Deployment, Host, HostId};

/// Each setting with a wrong value. An empty one stands for a missing line.
const MISTAKES: [(&str, &str); 3] =
    [("RAFT_CLIENT_PASSWORD", ""), ("RAFT_CLIENT_PASSWORD", MISTYPED), ("RAFT_TLS_CLIENTS", "off")];
const MISTYPED: &str = "a mistyped password";

impl Deployment<'_> {
    /// Returns whether the cluster has a password in its log, which one host cannot outvote.
    pub(super) fn has_access_policy(&self) -> bool {
        let voters = self.members_where(|host| host.votes() && host.has_data());
        self.has_password() && !self.has_old_level && voters.len() > 1
    }

    /// "Replace the password": only the settings are edited.
    pub(super) fn replace_password(&mut self) -> Result<()> {
        self.repair_all()?;
        self.credentials.replace_password();
        self.write_all_settings()?;
        self.restart_all()
    }

    /// Restarts one host with a mistake in its settings, and then corrects it.
    pub(super) fn misconfigure(&mut self) -> Result<()> {
        self.repair_all()?;
        let host = self.any_host()?;
        let mistakes = &MISTAKES[..if self.has_tls() { 3 } else { 2 }];
        let (variable, value) = *mistakes.choose(&mut self.random).context("no mistake")?;
        self.note(format_args!("{variable}='{value}' on {}", self.name(host)));
        self.expects_outage = !self.can_spare(host);
        self.stop(host)?;
        self[host].node.settings.insert(variable, value.into());
        self.start(host)?;
        self.check_refusals()?;
        self.await_writes("one host's mistake stops the cluster")?;
        let lacks_tls = |it| it == host && variable == "RAFT_TLS_CLIENTS";
        self.check_access(lacks_tls)?;
        self.stop(host)?;
        self[host].node.settings.remove(variable);
        self.write_all_settings()?;
        self.start(host)
    }

    /// Checks that the right password works on all nodes but the `closed` ones, and nothing else.
    pub(super) fn check_access(&mut self, closed: impl Fn(HostId) -> bool) -> Result<()> {
        let Some(password) = self.credentials.password.clone() else { return Ok(()) };
        for host in self.members_where(|host| host.is_up() && host.has_data()) {
            if !closed(host) {
                self.wait_for("a node refuses the right password", |this| {
                    this.read_data(host, &this.login, Some(&password))
                })?;
            }
        }
        self.check_refusals()
    }

    fn check_refusals(&self) -> Result<()> {
        let (credentials, plain) = (&self.credentials, Login { tls: None, is_user: false });
        let former = credentials.former_passwords.iter().map(|it| Some(&it[..]));
        let wrong = former.chain([None, Some(MISTYPED)]).map(|it| (&self.login, it));
        let without_tls = self.has_tls().then_some((&plain, credentials.password.as_deref()));
        for (login, password) in wrong.chain(without_tls) {
            for host in self.members_where(Host::is_up) {
                let (name, tls) = (self.name(host), login.tls.is_some());
                ensure!(
                    self.read_data(host, login, password).is_err(),
                    "a node admits a wrong client\n{name}, password {password:?}, TLS: {tls}"
                );
            }
        }
        Ok(())
    }

    fn read_data(&self, host: HostId, login: &Login, password: Option<&str>) -> Result<Reply> {
        let mut client = login.connect(&self.address(host))?;
        password.map(|it| call(&mut client, &["AUTH", it])).transpose()?;
        call(&mut client, &["LLEN", LIST])
    }
}
