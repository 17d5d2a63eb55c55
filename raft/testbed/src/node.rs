//! One node of a cluster: a process `raft serve`, with all that is needed to start it again. It
//! must be started from a thread that outlives it: the system kills it when that thread ends.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::guard::Guard;
use super::os::ProcessHandle;

/// Maximum time that a node takes to stop after SIGTERM.
const STOP: Duration = Duration::from_secs(6);
/// Number of log lines that are shown of a node that has ended.
const LAST_LINES: usize = 3;

/// The variable that makes a node a witness.
pub(crate) const WITNESS: &str = "RAFT_WITNESS";

/// A node, and its process if it is running.
#[derive(Debug)]
pub struct Node {
    /// The node's number, from 1.
    pub number: usize,
    /// The node's name in its cluster: its number, unless it [joined](super::Cluster::join) later.
    pub name: String,
    /// The node's address for clients, `HOST:PORT`.
    pub address: String,
    /// The program `raft` to run at the next start.
    pub program: PathBuf,
    /// The node's configuration file. If there are links, it has the proxies' addresses in place of
    /// the peers'.
    pub config: PathBuf,
    /// The file to which all runs append their log messages.
    pub log: PathBuf,
    /// Environment variables for the next start. They override the configuration file.
    pub settings: BTreeMap<&'static str, OsString>,
    pub(crate) process: Option<Child>,
    pub(crate) paused: bool,
}

impl Node {
    /// Returns a node that is not running, and has no further settings.
    pub fn new(
        number: usize,
        name: String,
        address: String,
        program: PathBuf,
        config: PathBuf,
        log: PathBuf,
    ) -> Node {
        let (settings, process, paused) = Default::default();
        Node { number, name, address, program, config, log, settings, process, paused }
    }

    /// Returns the command that starts the node.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        for key in config::KEYS {
            command.env_remove(key.variable()); // meant for this process, not for the node
        }
        command
            .env_remove(config::MEMBERS_VARIABLE)
            .env_remove(config::local_node::CONFIG_VARIABLE);
        command.env_remove(config::PASSWORD_VARIABLE).env_remove(config::USER_VARIABLE);
        command.envs(&self.settings).arg("serve").arg("--config").arg(&self.config);
        command.arg("--guarded").arg(std::process::id().to_string());
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.process_group(0); // Ctrl-C must only reach this program, which ends the nodes
        command
    }

    /// Starts the node's process and puts it under guard.
    pub fn start(&mut self, guard: &mut Guard) -> anyhow::Result<()> {
        ensure!(self.process.is_none(), "node {} runs already", self.number);
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        let child = self.command().stderr(log).spawn();
        let child = child.with_context(|| format!("cannot start node {}", self.number))?;
        guard.watch(self.process.insert(child))
    }

    /// Returns the process id, if the node is running.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Returns whether the process is stopped by SIGSTOP.
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns whether the node is a witness.
    pub fn is_witness(&self) -> bool {
        self.settings.contains_key(WITNESS)
    }

    /// Returns whether the node is running and not paused.
    pub fn is_awake(&self) -> bool {
        self.process.is_some() && !self.paused
    }

    /// Returns the exit status if the process has ended by itself. Returns it only once.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().ok().flatten()?;
        self.process = None;
        self.paused = false;
        Some(status)
    }

    /// Returns a description of the node's end, with its last log lines, if the process has ended
    /// by itself. Returns it only once.
    pub fn take_exit_description(&mut self) -> Option<String> {
        self.exited().map(|status| self.describe_end(status))
    }

    /// Waits until the process has ended, for at most `timeout`. Returns `None` if it is still
    /// running, or was not running at all.
    pub fn wait(&mut self, timeout: Duration) -> anyhow::Result<Option<ExitStatus>> {
        let Some(process) = &self.process else { return Ok(None) };
        let process = ProcessHandle::open(process.id());
        let process = process.with_context(|| format!("cannot wait for node {}", self.number))?;
        if !process.ends_within(timeout) {
            return Ok(None);
        }
        // Blocks while strace, if it follows the process, has not yet seen the end.
        let status = self.process.take().map(|mut process| process.wait()).transpose();
        self.paused = false;
        status.with_context(|| format!("cannot wait for node {}", self.number))
    }

    /// Kills the process and waits until it has ended. Returns its exit status, if it was running.
    pub fn kill(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let Some(mut process) = self.process.take() else { return Ok(None) };
        self.paused = false;
        process.kill().with_context(|| format!("cannot kill node {}", self.number))?;
        let status = process.wait();
        Ok(Some(status.with_context(|| format!("cannot wait for node {}", self.number))?))
    }

    /// Sends SIGKILL without waiting; [`kill`](Node::kill) waits for the end.
    pub fn send_kill(&self) -> anyhow::Result<()> {
        self.signal(Signal::KILL).map(drop)
    }

    /// Sends SIGTERM, and waits until the process has exited successfully.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::TERM)?;
        match self.wait(STOP)? {
            Some(status) => ensure!(status.success(), "{}", self.describe_end(status)),
            None if self.process.is_none() => {}
            None => {
                bail!("node {} does not stop within {} s of SIGTERM", self.number, STOP.as_secs())
            }
        }
        Ok(())
    }

    /// Pauses the process with SIGSTOP, like a long pause of the whole machine. Returns when it has
    /// stopped.
    pub fn pause(&mut self) -> anyhow::Result<()> {
        let Some(pid) = self.signal(Signal::STOP)? else { return Ok(()) };
        self.paused = true;
        let either = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), either).context("cannot wait for the pause")?;
        Ok(())
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)?;
        self.paused = false;
        Ok(())
    }

    /// Sends a signal if the node is running. Returns its process id.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<Option<Pid>> {
        let Some(pid) = self.process.as_ref().map(Pid::from_child) else { return Ok(None) };
        kill_process(pid, signal).with_context(|| format!("cannot signal node {}", self.number))?;
        Ok(Some(pid))
    }

    /// Returns all complete log lines, of all runs.
    pub fn log_lines(&self) -> Vec<String> {
        let log = fs::read(&self.log).unwrap_or_default();
        let whole = log.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
        String::from_utf8_lossy(&log[..whole]).lines().map(str::to_owned).collect()
    }

    /// Returns a description of the node's end, with its last log lines.
    pub fn describe_end(&self, status: ExitStatus) -> String {
        let mut text = format!("node {} has ended by itself ({status})", self.number);
        let lines = self.log_lines();
        for line in &lines[lines.len().saturating_sub(LAST_LINES)..] {
            write!(text, "\n  {}", console::text::plain(line)).expect("a string takes everything");
        }
        text
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.kill(); // the guard would leave a zombie until this process ends
    }
}
