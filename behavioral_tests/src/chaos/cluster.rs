//! A cluster that records which faults each node has. If a node ends and no fault explains it, that
//! is an error, and so is every panic.

mod careless;
mod losses;
mod witness;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use console::exit::{self, STORAGE};
use messages::NodeId;
use rustix::process::Signal;
use servers::storage::{DirectoryDisk, Superblock};
use testbed::faults::FaultTarget;
use testbed::history::History;
use testbed::links::Links;
use testbed::load::{Load, Mix, Plan};
use testbed::{Builder, Cluster};
use toml::Table;

use super::availability::Availability;
use super::clock::Clock;
use super::kinds::{CLOCKS, DISK_FAILS, DISK_FULL, DISK_SLOW, LISTS, LOSSES, OLD_HOSTS};
use super::small_disk::SmallDisk;
use super::strace::{Strace, Syncs};

/// Maximum time that a node may take to end after SIGTERM.
const STOP: Duration = Duration::from_secs(5);
/// Time after which a started node surely handles SIGTERM.
const START: Duration = Duration::from_secs(5);
/// How much longer than the fault itself a node may take to end because its syncs fail.
const EFFECT: Duration = Duration::from_secs(5);
/// Number of failed syncs that prove that a node ignores them. Fewer may belong to a file that is
/// only being prepared.
const DEFIANCE: usize = 5;
/// Offsets of wall clocks from the real time, in seconds. The last one is the right time.
const JUMPS: [f64; 6] = [34_560_000.0, -34_560_000.0, 0.4, -0.4, 3_600.0, 0.0];
/// Delays of slow syncs, in milliseconds.
const SLOW: [u64; 3] = [5, 30, 150];
/// Environment variable that sets the data directory of a node.
const DATA: &str = "RAFT_DATA";

/// The id and the data directory of each node's latest process.
pub type Processes = Arc<Mutex<BTreeMap<usize, (u32, PathBuf)>>>;
/// The number of `raft proxy` among the [`Processes`].
pub const PROXY: usize = 0;

/// A cluster and the faults that its nodes have.
#[derive(Debug)]
pub struct FaultyCluster {
    /// A node whose process no fault ends.
    pub spared: Option<usize>,
    pub processes: Processes,
    /// Is told whether a healthy majority is connected.
    pub availability: Option<Availability>,
    cluster: Cluster,
    directory: PathBuf,
    further: Vec<&'static str>,
    conditions: Vec<Condition>,
    ends: Ends,
    drawn: usize,
    losses: losses::Losses,
    mess: careless::Mess,
    history: Arc<History>,
}

/// The faults that a node has.
#[derive(Debug, Default)]
struct Condition {
    started: Option<Instant>,
    strace: Option<Strace>,
    clock: Option<Clock>,
    small_disk: Option<(SmallDisk, Load)>,
    /// Whether the node may end by itself, because its disk fails.
    may_fail: bool,
}

/// How often nodes reacted to a fault or a signal as they must.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ends {
    /// Ended with 74 after a failed sync.
    pub storage: u64,
    /// Ended after SIGTERM: with 0, or by the signal itself shortly after the start.
    pub stopped: u64,
    /// Kept running though the disk was full.
    pub full: u64,
    /// Voted again after a lost disk, damage or a replacement.
    pub refilled: u64,
}

impl FaultyCluster {
    /// Starts a cluster that leaves its logs in `directory`. `further` names the faults that may be
    /// drawn besides those of links and processes. Faults end early once `history` is known not to
    /// be linearizable.
    ///
    /// # Errors
    /// If the cluster cannot be created or started, or elects no leader.
    pub fn start(
        cluster: &Builder,
        directory: PathBuf,
        further: Vec<&'static str>,
        lease: Duration,
        history: &Arc<History>,
    ) -> Result<FaultyCluster> {
        let mut cluster = cluster.create()?;
        for node in &mut cluster.nodes {
            node.log = directory.join(format!("n{}.stderr", node.number));
            // A leader writes its own address into the log, where it must not bypass the proxies.
            let mut config =
                config::read(&node.config, &fs::read_to_string(&node.config)?, |_| None, &[])?
                    .config;
            let other = node.number % config.members.len() + 1;
            config.members[node.number - 1].peer =
                cluster.links.address(other, node.number).to_string();
            // An older program refuses the template's newer keys, so its own file is the base.
            let changed: Table = config::template(&config).parse()?;
            let mut own: Table = fs::read_to_string(config.data.with_extension("toml"))?.parse()?;
            for (section, key) in [("cluster", "members"), ("node", "data")] {
                own[section][key] = changed[section][key].clone();
            }
            fs::write(&node.config, own.to_string())?;
        }
        witness::place(&mut cluster);
        let conditions = cluster.nodes.iter().map(|_| Condition::default()).collect();
        let (ends, history) = (Ends::default(), Arc::clone(history));
        let mut faulty = FaultyCluster {
            spared: None,
            processes: Processes::default(),
            cluster,
            directory,
            further,
            conditions,
            ends,
            drawn: 0,
            losses: Default::default(),
            mess: Default::default(),
            availability: None,
            history,
        };
        (1..=faulty.nodes()).try_for_each(|node| faulty.start_new(node).map(drop))?;
        faulty.cluster.set_lease(lease)?;
        Ok(faulty)
    }

    /// Returns the client address of each data node.
    pub fn addresses(&self) -> Vec<String> {
        self.cluster.addresses()
    }

    /// Returns how often nodes reacted to a fault or a signal as they must.
    pub fn ends(&self) -> Ends {
        self.ends
    }

    /// Returns the log file of each node.
    pub fn logs(&self) -> Vec<PathBuf> {
        self.cluster.nodes.iter().map(|node| node.log.clone()).collect()
    }

    /// Returns the cluster itself. A node that is killed through it counts as an unexplained exit.
    pub fn inner(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    /// Restarts a node with another program.
    pub fn install(&mut self, node: usize, program: &Path) -> Result<()> {
        self.cluster.node(node).program = program.to_owned();
        self.restart_gently(node)
    }

    /// Restarts a node with the real wall clock, if it has another.
    pub fn reset_clock(&mut self, node: usize) -> Result<()> {
        let Some(clock) = self.condition(node).clock.take() else { return Ok(()) };
        for (name, _) in clock.variables() {
            self.cluster.node(node).settings.remove(name);
        }
        self.restart_gently(node)
    }

    fn condition(&mut self, node: usize) -> &mut Condition {
        &mut self.conditions[node - 1]
    }

    fn runs(&mut self, node: usize) -> bool {
        self.cluster.node(node).pid().is_some()
    }

    fn start_node(&mut self, node: usize) -> Result<()> {
        let condition = self.condition(node);
        (condition.may_fail, condition.started) = (false, Some(Instant::now()));
        self.cluster.start_node(node)?;
        let moved = self.cluster.node(node).settings.get(DATA).map(PathBuf::from);
        let data = moved.unwrap_or_else(|| self.cluster.data_directory(node));
        let pid = self.cluster.node(node).pid().expect("it was just started");
        self.links().identify_process(node, pid);
        self.processes.lock().expect("no holder panics").insert(node, (pid, data));
        Ok(())
    }

    /// Starts a node for the first time, and returns its id.
    fn start_new(&mut self, node: usize) -> Result<NodeId> {
        let id = Superblock::read(&DirectoryDisk::open(&self.cluster.data_directory(node))?)?
            .identity
            .node;
        self.links().identify(node, id);
        self.start_node(node).map(|()| id)
    }

    /// Counts the end of a node. Fails if no fault or signal explains it.
    fn check_exit(&mut self, node: usize, status: ExitStatus, expected: Expected) -> Result<()> {
        let Condition { started, strace, may_fail, .. } = self.condition(node);
        *strace = None;
        let killed = expected == Expected::Killed && status.signal() == Some(Signal::KILL.as_raw());
        // Before a node has installed its signal handlers, SIGTERM kills it.
        let early = started.is_some_and(|started| started.elapsed() < START);
        let ended =
            status.code() == Some(0) || (early && status.signal() == Some(Signal::TERM.as_raw()));
        let stopped = expected == Expected::Stopped && ended;
        let failed = *may_fail && status.code() == Some(i32::from(STORAGE));
        self.ends.stopped += u64::from(stopped);
        self.ends.storage += u64::from(failed);
        let explained = killed || stopped || failed || self.has_given_up(node, status);
        ensure!(explained, "no fault explains: {}", self.cluster.node(node).describe_end(status));
        Ok(())
    }

    /// A node without usable data exits if no other member answers it.
    fn has_given_up(&self, node: usize, status: ExitStatus) -> bool {
        self.losses.affects(node) && status.code() == Some(exit::DATA.into())
    }

    /// Stops a node with SIGTERM and checks how it ends. Does nothing if it does not run.
    fn stop(&mut self, node: usize) -> Result<()> {
        if !self.runs(node) {
            return Ok(());
        }
        self.resume(node)?;
        self.condition(node).strace = None; // slow syncs would delay the end
        self.cluster.node(node).signal(Signal::TERM)?;
        match self.cluster.node(node).wait(STOP)? {
            Some(status) => self.check_exit(node, status, Expected::Stopped),
            None => bail!("node {node} was told to stop and runs {STOP:?} later"),
        }
    }

    fn tamper(&mut self, node: usize, syncs: Syncs) -> Result<()> {
        let Some(pid) = self.cluster.node(node).pid() else { return Ok(()) };
        let says = self.directory.join(format!("n{node}.strace"));
        let condition = self.condition(node);
        condition.may_fail |= syncs == Syncs::Fail;
        condition.strace = None; // a process has one tracer at most
        condition.strace = Strace::attach(pid, syncs, &says)?;
        Ok(())
    }

    /// Gives a node time to end because its syncs fail, which it only notices if it has something
    /// to write. Fails if it ignores several failed syncs.
    fn await_failure(&mut self, node: usize) -> Result<()> {
        if let Some(status) = self.cluster.node(node).wait(EFFECT)? {
            self.check_exit(node, status, Expected::Running)?;
        }
        let failed = self.condition(node).strace.as_ref().map_or(0, Strace::tampered);
        let defies = self.runs(node) && failed >= DEFIANCE;
        ensure!(!defies, "node {node} runs on after {failed} failed syncs");
        Ok(())
    }

    fn move_to_small_disk(&mut self, node: usize) -> Result<()> {
        self.stop(node)?;
        let mount = self.directory.join(format!("n{node}.small"));
        let disk = SmallDisk::take_in(&self.cluster.data_directory(node), &mount)?;
        self.cluster.node(node).settings.insert(DATA, disk.directory().into());
        // These writes only fill the disk, so their outcomes are not checked.
        let filler = Load::start(&History::new(), self.cluster.addresses(), filler());
        self.condition(node).small_disk = Some((disk, filler));
        self.start_node(node)
    }

    fn move_back(&mut self, node: usize) -> Result<()> {
        if self.condition(node).small_disk.is_none() {
            return Ok(());
        }
        self.resume(node)?;
        self.ends.full += u64::from(self.runs(node) && self.has_logged_full(node));
        self.kill(&[node])?;
        self.cluster.node(node).settings.remove(DATA);
        if let Some((disk, _)) = self.condition(node).small_disk.take() {
            disk.bring_back()?;
        }
        self.start_node(node)
    }

    /// Whether the node has logged since its last start that its disk is full.
    fn has_logged_full(&mut self, node: usize) -> bool {
        let log = self.cluster.node(node).log_lines();
        let run = log.rsplit(|line| line.contains(" starts with term ")).next();
        run.into_iter().flatten().any(|line| line.contains("no space left on the disk for "))
    }

    fn jump(&mut self, node: usize) -> Result<()> {
        self.drawn += 1;
        let clock = match self.condition(node).clock.take() {
            Some(clock) => clock,
            None => {
                self.stop(node)?;
                Clock::new(&self.directory.join(format!("n{node}.clock")))?
            }
        };
        clock.jump(JUMPS[self.drawn % JUMPS.len()])?;
        self.cluster.node(node).settings.extend(clock.variables());
        self.condition(node).clock = Some(clock);
        self.restart(node)
    }

    /// Ends all nodes, and copies data back from small disks, so that a directory that is kept
    /// holds everything.
    ///
    /// # Errors
    /// If data cannot be copied back, or a node has logged a panic.
    pub fn shut_down(mut self) -> Result<()> {
        let logs = self.logs().into_iter().chain([self.old_hosts_log()]);
        let logs = Vec::from_iter(logs.map(|log| (fs::read(&log).unwrap_or_default(), log)));
        drop(self.mess);
        self.cluster.shut_down()?;
        for condition in &mut self.conditions {
            if let Some((disk, _)) = condition.small_disk.take() {
                disk.bring_back()?;
            }
        }
        for (text, log) in logs {
            let text = String::from_utf8_lossy(&text);
            let panicked = text.lines().find(|line| line.contains("panicked at"));
            ensure!(panicked.is_none(), "{} shows a panic: {panicked:?}", log.display());
        }
        Ok(())
    }
}

/// Returns a load of large values that fill the logs, on keys that no other client uses.
fn filler() -> Plan {
    Plan {
        clients: 1,
        rate: Some(100),
        padding: 64 << 10,
        patience: Duration::from_millis(500),
        ..Plan::new(Mix::Writes, "filler", 1)
    }
}

/// What should have ended a node: nothing, SIGKILL or SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Running,
    Killed,
    Stopped,
}

impl FaultTarget for FaultyCluster {
    fn nodes(&self) -> usize {
        self.cluster.nodes.len()
    }

    fn leader(&mut self) -> Option<usize> {
        FaultTarget::leader(&mut self.cluster)
    }

    fn links(&self) -> &Links {
        &self.cluster.links
    }

    fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.cluster.node(*node).send_kill())?;
        for node in nodes {
            if let Some(status) = self.cluster.node(*node).kill()? {
                self.check_exit(*node, status, Expected::Killed)?;
            }
        }
        Ok(())
    }

    fn restart(&mut self, node: usize) -> Result<()> {
        self.check()?;
        if self.runs(node) { Ok(()) } else { self.start_node(node) }
    }

    fn pause(&mut self, node: usize) -> Result<()> {
        self.cluster.pause(node)
    }

    fn resume(&mut self, node: usize) -> Result<()> {
        self.cluster.resume(node)
    }

    fn restart_gently(&mut self, node: usize) -> Result<()> {
        self.check()?;
        if self.runs(node) {
            self.stop(node)?;
            self.start_node(node)?;
        }
        Ok(())
    }

    fn further(&self) -> Vec<&'static str> {
        self.further.clone()
    }

    fn allows(&self, name: &'static str, node: Option<usize>) -> bool {
        match node {
            _ if self.losses.needs_calm() => false,
            Some(_) if node == self.spared => name == DISK_SLOW,
            Some(node) if name == DISK_FULL => !self.losses.affects(node), // it moves the directory
            Some(_) if name == OLD_HOSTS => self.mess.has_lost_disk(),
            Some(node) if LOSSES.contains(&name) => self.can_lose(name, node),
            _ => true,
        }
    }

    fn begin(&mut self, name: &'static str, node: usize) -> Result<()> {
        self.check()?;
        match name {
            DISK_FAILS => self.tamper(node, Syncs::Fail),
            DISK_SLOW => {
                self.drawn += 1;
                let time = Duration::from_millis(SLOW[self.drawn % SLOW.len()]);
                self.tamper(node, Syncs::Slow(time))
            }
            DISK_FULL => self.move_to_small_disk(node),
            CLOCKS => self.jump(node),
            LISTS => self.shorten_list(node),
            OLD_HOSTS => self.start_old_host(),
            _ if LOSSES.contains(&name) => self.lose(name, node),
            _ => bail!("no fault has the name {name}"),
        }
    }

    fn end(&mut self, name: &'static str, node: usize) -> Result<()> {
        match name {
            DISK_FAILS => {
                self.await_failure(node)?;
                let condition = self.condition(node);
                (condition.strace, condition.may_fail) = (None, false);
                self.restart(node)
            }
            DISK_SLOW => {
                self.condition(node).strace = None;
                Ok(())
            }
            DISK_FULL => self.move_back(node),
            // Only some of the clocks and lists are set right, so that others stay wrong for longer
            // than one fault.
            CLOCKS if self.drawn.is_multiple_of(2) => self.reset_clock(node),
            LISTS if self.drawn.is_multiple_of(2) => self.complete_list(),
            CLOCKS | LISTS | OLD_HOSTS => Ok(()),
            _ if LOSSES.contains(&name) => self.restart(node),
            _ => bail!("no fault has the name {name}"),
        }
    }

    fn check(&mut self) -> Result<()> {
        ensure!(
            !self.history.has_violation(),
            "ended early, since what clients saw cannot be explained"
        );
        for node in 1..=self.nodes() {
            if let Some(status) = self.cluster.node(node).exited() {
                self.check_exit(node, status, Expected::Running)?;
                if self.has_given_up(node, status) {
                    self.start_node(node)?;
                }
            }
        }
        witness::check_memory(&self.cluster)?;
        let has_majority = self.has_healthy_majority();
        self.availability.iter_mut().for_each(|it| it.look(has_majority));
        self.supervise_old_host()?;
        self.repair()
    }
}
