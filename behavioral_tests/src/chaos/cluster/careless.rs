//! A careless operator shortens member lists, and starts replaced hosts again. Only one list is short
//! at a time, since two nodes that omit each other are not connected.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testbed::faults::FaultTarget;
use testbed::ports::Ports;
use toml::Table;

use super::{DATA, FaultyCluster};

/// Pause before an old host that has exited is started again, as a service manager would.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// What the operator has left behind.
#[derive(Debug, Default)]
pub struct Mess {
    /// The node whose list is short, and its complete file.
    short_list: Option<(usize, String)>,
    /// The node that has last lost its disk, and the directory that it had.
    lost: Option<(usize, PathBuf)>,
    old_host: Option<OldHost>,
}

/// A process on a replaced directory. It calls the others, but listens where nobody calls it.
#[derive(Debug)]
struct OldHost {
    node: usize,
    data: PathBuf,
    _ports: Ports,
    process: Child,
    started: Instant,
}

impl Drop for OldHost {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Mess {
    pub fn has_lost_disk(&self) -> bool {
        self.lost.is_some() || self.old_host.is_some()
    }
}

impl FaultyCluster {
    /// Takes the directory from a node that does not run, and keeps it for its old host.
    pub(super) fn set_disk_aside(&mut self, node: usize) -> Result<()> {
        let aside = self.directory.join(format!("n{node}.lost-{}", self.ends.refilled));
        fs::rename(self.cluster.data_directory(node), &aside)?;
        let unused = self.mess.lost.replace((node, aside));
        Ok(unused.map_or(Ok(()), |(_, data)| fs::remove_dir_all(data))?)
    }

    /// Starts the host of the last lost disk, or restarts it.
    pub(super) fn start_old_host(&mut self) -> Result<()> {
        let running = self.mess.old_host.take().map(|host| (host.node, host.data.clone()));
        let Some((node, data)) = self.mess.lost.take().or(running) else { return Ok(()) };
        let ports = Ports::claim(2).context("no ports are free")?;
        let log = File::options().create(true).append(true).open(self.old_hosts_log())?;
        let mut command = self.cluster.node(node).command();
        command.env(DATA, &data).env("RAFT_CLIENT_SENTINEL", "off").stderr(log);
        command.env("RAFT_CLIENT_LISTEN", ports.address(0).to_string());
        command.env("RAFT_PEER_LISTEN", ports.address(1).to_string());
        let host = OldHost {
            node,
            data,
            process: command.spawn()?,
            started: Instant::now(),
            _ports: ports,
        };
        self.cluster.watch(&self.mess.old_host.insert(host).process)
    }

    /// Restarts an old host that has exited. It does so when it finds its replacement running.
    pub(super) fn supervise_old_host(&mut self) -> Result<()> {
        let Some(host) = &mut self.mess.old_host else { return Ok(()) };
        if host.started.elapsed() >= RESTART_PAUSE && host.process.try_wait()?.is_some() {
            self.start_old_host()?;
        }
        Ok(())
    }

    pub(super) fn old_hosts_log(&self) -> PathBuf {
        self.directory.join("old-hosts.stderr")
    }

    /// Restarts a node with a list that omits another one.
    pub(super) fn shorten_list(&mut self, node: usize) -> Result<()> {
        self.complete_list()?;
        self.drawn += 1;
        let omitted = (node + self.drawn % (self.nodes() - 1)) % self.nodes();
        let file = self.cluster.node(node).config.clone();
        let complete = fs::read_to_string(&file)?;
        let mut short: Table = complete.parse()?;
        short["cluster"]["members"].as_array_mut().context("no list of members")?.remove(omitted);
        fs::write(file, short.to_string())?;
        self.mess.short_list = Some((node, complete));
        self.restart_gently(node)
    }

    /// Restarts the node whose list is short with its complete one.
    pub(super) fn complete_list(&mut self) -> Result<()> {
        let Some((node, complete)) = self.mess.short_list.take() else { return Ok(()) };
        fs::write(&self.cluster.node(node).config, complete)?;
        self.restart_gently(node)
    }
}
