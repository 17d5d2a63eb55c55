//! The application's `raft proxy`. The operator gives it new addresses only when none of the old ones
//! is left in the cluster.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use anyhow::{Result, ensure};

use super::application::call;
use super::deployment::{Deployment, Host};

/// A running proxy, which is killed when this is dropped.
pub struct Proxy {
    address: String,
    seeds: Vec<String>,
    process: Child,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Deployment<'_> {
    /// Checks that the proxy has found the cluster, once a voter with data runs a program that has one.
    pub fn check_proxy(&mut self) -> Result<()> {
        let is_new = |host: &Host| host.is_up() && host.node.program == self.setup.program;
        if self.members_where(|host| is_new(host) && host.votes() && host.has_data()).is_empty() {
            return Ok(());
        }
        let running =
            Vec::from_iter(self.members_where(is_new).into_iter().map(|it| self.address(it)));
        let address = match &mut self.proxy {
            Some(proxy) if proxy.seeds.iter().any(|seed| running.contains(seed)) => {
                ensure!(proxy.process.try_wait()?.is_none(), "the proxy has exited");
                proxy.address.clone()
            }
            _ => self.start_proxy(running)?,
        };
        self.wait_for("the proxy does not serve", |this| {
            let mut client = this.login.without_tls().open(&address)?;
            call(&mut client, &["DEL", "shop:probe"]).map(drop)
        })
    }

    fn start_proxy(&mut self, seeds: Vec<String>) -> Result<String> {
        let address = self.claim_address()?;
        self.note(format_args!("start a proxy at {address} for {seeds:?}"));
        let log =
            File::options().create(true).append(true).open(self.directory.join("proxy.log"))?;
        let mut command = Command::new(&self.setup.program);
        command.args(["proxy", "--listen", &address, "--at", &seeds.join(",")]);
        command.envs(self.credentials.authority(self.directory).map(|it| ("RAFT_CACERT", it)));
        let process = command.stdin(Stdio::null()).stderr(log).spawn()?;
        let proxy = self.proxy.insert(Proxy { address: address.clone(), seeds, process });
        self.guard.watch(&proxy.process)?;
        self.application.set_proxy(address.clone());
        Ok(address)
    }
}
