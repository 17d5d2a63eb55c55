//! What must hold after every step, and the waiting for it.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::{Client, Reply};
use serde::Deserialize;

use super::application::{LIST, call, read_list};
use super::commands::CommandOutcome;
use super::deployment::{Deployment, Host, HostId};
use super::ledger::Contents;
use super::status::Status;
use crate::cluster_options::TIMEOUT;
use crate::operator::{isolated_command, run_to_end};

/// Warnings that a correct cluster may have at any time: the machine is busy or full, or a node has
/// not been restarted since its list was updated.
const HARMLESS_WARNINGS: [&str; 8] = [
    "slow-disk",
    "disk-low",
    "distant",
    "restless",
    "listed-no-member",
    "unlisted-member",
    "moved",
    "witness-disk-small",
];
/// Warnings that a correct cluster may have while a member is down.
const WARNINGS_OF_FAULTS: [&str; 5] = ["silent", "unreached", "behind", "witness-filling", "error"];

impl Deployment<'_> {
    /// Restarts the archiver as systemd would. Fails if a node has exited, or a write was lost.
    pub fn supervise(&mut self) -> Result<()> {
        for host in self.hosts_where(|_| true) {
            if let Some(description) = self[host].node.take_exit_description() {
                bail!("a node has exited\n{description}");
            }
        }
        self.supervise_archiver()?;
        self.application.check()
    }

    /// Repeats an attempt until it succeeds. Otherwise, `failure` and its last error are the error.
    pub fn wait_for<T>(
        &mut self,
        failure: &str,
        attempt: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.poll(attempt)?.map_err(|error| anyhow!("{failure}\n{error:#}"))
    }

    /// Repeats an attempt until it succeeds or the time is up, and returns its last result.
    fn poll<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Result<T>) -> Result<Result<T>> {
        let start = Instant::now();
        loop {
            self.supervise()?;
            let is_last = start.elapsed() > TIMEOUT;
            let result = attempt(self);
            if result.is_ok() || is_last {
                return Ok(result);
            }
            // Long waits leave the cores to other runs.
            let [least, most] = [20, 1000].map(Duration::from_millis);
            thread::sleep((start.elapsed() / 3).clamp(least, most));
        }
    }

    /// Returns the status on a host, if its cluster has a leader.
    pub fn status_on(&mut self, host: HostId) -> Result<Status> {
        let outcome = self.run_quietly(host, "status -o json")?;
        // Warnings on standard error may surround the JSON.
        if let Some(start) = outcome.text.find('{') {
            let mut json = serde_json::Deserializer::from_str(&outcome.text[start..]);
            match Status::deserialize(&mut json) {
                Ok(status) if status.leader.is_some() => return Ok(status),
                Err(error) if outcome.is_success() => {
                    bail!("{}\n{error}", outcome.error("prints unexpected JSON"))
                }
                _ => {}
            }
        }
        Err(self.run_quietly(host, "status")?.error("reports no leader"))
    }

    /// Returns a voter with data that is up. Checks use it, since they must not use up random numbers.
    pub fn observer(&self) -> Result<HostId> {
        let voters = self.members_where(|host| host.is_up() && host.votes() && host.has_data());
        voters.first().copied().context("no voter is up")
    }

    /// Returns the status, if the cluster has a leader.
    pub fn status(&mut self) -> Result<Status> {
        self.status_on(self.observer()?)
    }

    /// Waits for a write that was sent after this call.
    pub fn await_writes(&mut self, failure: &str) -> Result<()> {
        let goal = self.application.acknowledgements() + 2;
        self.wait_for(failure, |this| {
            ensure!(this.application.acknowledgements() >= goal, "no write is acknowledged");
            Ok(())
        })
    }

    /// Waits until all members that are up belong to one new cluster with a leader, and adopts its ID.
    pub fn await_new_cluster(&mut self) -> Result<()> {
        let hosts = self.members_where(Host::is_up);
        let mut ids = Vec::new();
        let waited = self.poll(|this| {
            for host in &hosts[ids.len()..] {
                let id = this.status_on(*host)?.cluster;
                ensure!(id != this.cluster, "{} is in the old cluster", this.name(*host));
                ids.push(id);
            }
            Ok(())
        })?;
        if let Err(error) = waited {
            let is_old = |host| self.status_on(host).is_ok_and(|it| it.cluster == self.cluster);
            let serves_old = hosts.into_iter().any(is_old);
            let what =
                if serves_old { "the old cluster still serves" } else { "no cluster serves" };
            bail!("{what}\n{error:#}");
        }
        ids.dedup();
        ensure!(ids.len() == 1, "two new clusters serve\n{ids:?}");
        self.cluster = ids.remove(0);
        self.note(format_args!("the cluster is now {}", self.cluster));
        Ok(())
    }

    /// Checks the data of a cluster that has replaced another, and starts the application on it.
    pub fn resume_with(&mut self, contents: &Contents) -> Result<()> {
        let address = self.address(self.observer()?);
        let list = self.wait_for("the application cannot read", |this| {
            read_list(&mut this.login.open(&address)?)
        })?;
        contents.check(&list)?;
        self.application.start_from(&list);
        Ok(())
    }

    /// Sends a command as the application, until it succeeds.
    pub fn send(&mut self, words: &[&str]) -> Result<Reply> {
        let address = self.address(self.observer()?);
        self.wait_for("a command of the application fails", |this| {
            call(&mut this.login.open(&address)?, words)
        })
    }

    /// Returns a number of writes that `WAIT` has confirmed on every data node that is up.
    pub fn confirm_writes(&mut self) -> Result<usize> {
        let acknowledged = self.application.acknowledged();
        let copies = self.members_where(|host| host.is_up() && host.has_data()).len() as i64 - 1;
        let address = self.address(self.observer()?);
        self.wait_for("WAIT does not confirm a write", |this| {
            let mut client = this.login.open(&address)?;
            call(&mut client, &["SET", "shop:confirmed", &acknowledged.to_string()])?;
            let reply = call(&mut client, &["WAIT", &copies.to_string(), "1000"])?;
            ensure!(reply == Reply::Integer(copies), "{reply:?} instead of {copies}");
            Ok(acknowledged)
        })
    }

    /// Returns whether the node of a host acknowledges a write.
    pub fn accepts_writes(&self, host: HostId) -> bool {
        let write = |mut client| call(&mut client, &["SET", "shop:probe", "1"]);
        self.login.open(&self.address(host)).and_then(write).is_ok()
    }

    /// Checks the voters that a command names in its last line, as in `done: d, e, f vote`. They
    /// must be the expected ones, and must vote as soon as the command has ended.
    pub fn check_printed_voters(&mut self, outcome: &CommandOutcome) -> Result<()> {
        let expected = self.names(&self.voters());
        let last = outcome.text.lines().rfind(|line| line.contains(" vote"));
        let printed = last.map(|line| self.names_in(line.split(" vote").next().unwrap_or(line)));
        if printed.as_ref() != Some(&expected) {
            let error = outcome.error("does not name the expected voters");
            bail!("{error}\nexpected: {expected:?}");
        }
        // A follower that lags may still name the previous leader, and its voters.
        let voters = self.wait_for("the cluster has no leader", |this| {
            let leader = this.status()?.leader;
            let hosts = this.members_where(|host| Some(&host.node.name) == leader.as_ref());
            let status = this.status_on(*hosts.first().context("the leader is no member")?)?;
            ensure!(status.leader == leader, "the leader has changed");
            Ok(status.voters())
        })?;
        ensure!(voters == expected, "{}\n{voters:?} vote", outcome.error("names other voters"));
        Ok(())
    }

    /// Returns the sorted names of the hosts that a text mentions.
    pub fn names_in(&self, text: &str) -> Vec<String> {
        let is_named = |host: &Host| {
            text.split(|it: char| !it.is_alphanumeric()).any(|word| word == host.node.name)
        };
        let mut names = self.names(&self.hosts_where(is_named));
        names.dedup();
        names
    }

    /// Waits until the cluster is as the operator expects, and checks the data of every node.
    pub fn settle(&mut self) -> Result<()> {
        self.await_health()?;
        self.await_writes("the cluster refuses writes")?;
        self.check_proxy()?;
        for host in self.members_where(|host| host.is_up() && host.has_data()) {
            self.check_data(host)?;
            self.check_protection(host)?;
        }
        self.await_archive()
    }

    /// Waits until the status shows the expected members, roles and number of spare voters.
    pub fn await_health(&mut self) -> Result<()> {
        let status = self.poll(|this| {
            let status = this.status()?;
            this.compare(&status).map(|()| status)
        })??;
        let highest = status.members.iter().filter_map(|member| member.level).max();
        self.has_old_level = Some(status.level) < highest;
        if self.runs_release() {
            self.level_of_release = Some(status.level);
        }
        self.is_at_level_of_release = self.level_of_release == Some(status.level);
        Ok(())
    }

    fn compare(&self, status: &Status) -> Result<()> {
        ensure!(status.cluster == self.cluster, "another cluster serves\n{}", status.cluster);
        let mut members = Vec::from_iter(status.members.iter().map(|member| member.name.clone()));
        members.sort();
        let expected = self.names(&self.members());
        ensure!(members == expected, "the members are wrong\n{members:?} instead of {expected:?}");
        let (voters, expected) = (status.voters(), self.names(&self.voters()));
        ensure!(voters == expected, "the wrong nodes vote\n{voters:?} instead of {expected:?}");
        ensure!(!status.changing, "a membership change does not end");
        for host in self.members_where(Host::is_up) {
            let host = &self[host];
            let member = status.member(&host.node.name).context("compared above")?;
            ensure!(
                member.address == host.node.address,
                "a member has a wrong address\n{member:?}"
            );
            ensure!(member.version.is_some(), "a running member does not answer\n{member:?}");
            let is_standby = member.role.as_deref() == Some("standby");
            ensure!(is_standby != host.votes(), "a member has a wrong role\n{member:?}");
        }
        let (survives, expected) = (status.survives, self.spare_among(&self.voters()));
        ensure!(
            survives == expected,
            "\"survives\" is wrong\n{survives:?} instead of {expected:?}"
        );
        let has_faults = !self.faulty().is_empty();
        for warning in &status.warnings {
            let kind = warning.kind.as_str();
            ensure!(
                HARMLESS_WARNINGS.contains(&kind)
                    || has_faults && WARNINGS_OF_FAULTS.contains(&kind),
                "the warning {kind} does not end\nnode {} says: {}",
                warning.node,
                warning.text
            );
        }
        Ok(())
    }

    /// Checks that the status shows the version of each running node's program.
    pub fn check_versions(&mut self) -> Result<()> {
        for host in self.members_where(Host::is_up) {
            let printed = run_to_end(isolated_command(&self[host].node.program).arg("--version"))?;
            self.wait_for("the status shows a wrong version", |this| {
                let status = this.status()?;
                let shown = status.member(&this.name(host)).and_then(|it| it.version.as_deref());
                ensure!(shown == printed.split_whitespace().nth(1), "{shown:?} for {printed}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Checks a node's own copy of the list.
    fn check_data(&mut self, host: HostId) -> Result<()> {
        let (address, acknowledged) = (self.address(host), self.application.acknowledged());
        let list = self.wait_for("a node does not get the acknowledged writes", |this| {
            let mut client = this.login.open(&address)?;
            call(&mut client, &["READONLY"])?;
            let list = read_list(&mut client)?;
            ensure!(list.len() >= acknowledged, "{address} has {} of {acknowledged}", list.len());
            Ok(list)
        })?;
        let checked = self.application.ledger().at_least(acknowledged).check(&list);
        checked.map_err(|error| anyhow!("{error}, at {address}"))
    }

    /// Checks that a node still requires a login, and limits the application's user.
    fn check_protection(&mut self, host: HostId) -> Result<()> {
        if !self.login.is_user {
            return Ok(());
        }
        let address = self.address(host);
        self.expect_refusal(|this| this.login.connect(&address), &["LLEN", LIST], "NOAUTH")?;
        self.expect_refusal(|this| this.login.open(&address), &["GET", "other"], "NOPERM")
    }

    /// Checks that a command is refused with this error code, and never succeeds meanwhile.
    pub fn expect_refusal(
        &mut self,
        connect: impl Fn(&Self) -> Result<Client>,
        words: &[&str],
        code: &str,
    ) -> Result<()> {
        let failure = format!("a node does not reply {code}");
        let reply = self.wait_for(&failure, |this| match call(&mut connect(this)?, words) {
            Err(error) if error.to_string().contains(code) => Ok(None),
            other => other.map(Some),
        })?;
        ensure!(reply.is_none(), "{failure}\n{words:?} gets {reply:?}");
        Ok(())
    }
}
