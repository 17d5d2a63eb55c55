//! The soak test: applications use a cluster for any duration, while the faults of `chaos` alternate
//! with calm phases in which it must recover. Nothing that the test keeps may grow with the duration.
//!
//! - `workloads`: the applications and backups, each of which checks its own results;
//! - `timeline`: measurements; `plot`: their picture; `growth`: the verdict on them.

mod growth;
mod plot;
mod timeline;
mod workloads;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::{Client, login};
use console::signals::{self, Interrupt};
use testbed::Builder;
use testbed::faults::{FaultTarget, FaultTiming, Faults};
use testbed::history::History;

use crate::chaos::kinds::{CARELESS, FURTHER, MEMBERS};
use crate::chaos::options::Kinds;
use crate::chaos::{self, FaultyCluster};
use crate::cluster_options::TIMEOUT;
use crate::operator::{Operator, retry, run_to_end};
use crate::same_data;

use timeline::Timeline;
use workloads::{Workloads, backups, cache, counters, jobs, streams};

/// Number of nodes.
pub const NODES: u16 = 5;
/// The node whose process lives for the first three quarters of a run, so that a leak adds up.
const SPARED: usize = 1;
const PASSWORD: &str = "soak";
/// The budget for retained log.
const RETENTION: &str = "64MiB";
/// The limits are small, so that a light load reaches each of them within minutes.
const SETTINGS: [(&str, &str); 10] = [
    ("RAFT_CLUSTER_SECRET", "5f0c9e1b7a3d48c2b6e49d07f1a8c35e"),
    ("RAFT_CLIENT_PASSWORD", PASSWORD),
    ("RAFT_MEMORY", "512MiB"),
    ("RAFT_MAXMEMORY", "4MiB"),
    ("RAFT_MAXMEMORY_POLICY", "volatile-lru"),
    ("RAFT_STORAGE_SEGMENT", "1MiB"),
    ("RAFT_STORAGE_SNAPSHOT", "2MiB"),
    ("RAFT_STORAGE_RETENTION_SIZE", RETENTION),
    ("RAFT_HEARTBEAT", "100ms"),
    ("RAFT_ELECTION", "600ms"),
];
/// Duration of the faults of a round, and minimum duration of the calm after them.
const PHASE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Size at which a log is rotated, in bytes.
const MAX_LOG: usize = 4 << 20;
/// No log may contain these. A node that diverges heals itself, so that only its log shows it.
const ALARMS: [&str; 4] =
    ["panicked at", "wrong data", "different data than", "entries that its leader lacks"];

/// Settings of a run.
#[derive(Debug)]
pub struct Plan {
    /// The cluster to start, of [`NODES`] nodes.
    pub cluster: Builder,
    /// The program under test.
    pub program: PathBuf,
    /// Whether the cluster starts on an older program.
    pub upgrades: bool,
    /// Directory for everything that the run leaves.
    pub directory: PathBuf,
    /// Time from the first fault to the final checks.
    pub duration: Duration,
    /// Seed for the choice of faults.
    pub seed: u64,
    /// Kinds of faults to leave out.
    pub without: Kinds,
}

/// Runs the test, and prints its progress. Leaves plots and logs, and after a failure all data.
/// From now on, this process logs in with the cluster's password, and handles Ctrl-C.
///
/// # Errors
/// If the cluster cannot be started, or a check fails.
pub fn run(plan: &Plan) -> Result<()> {
    let (directory, data) = (plan.directory.display(), plan.directory.join("data"));
    let is_used = fs::read_dir(&plan.directory).is_ok_and(|mut files| files.next().is_some());
    ensure!(!is_used, "{directory} is not empty; name another directory");
    let modules = jobs::install()?;
    fs::create_dir_all(&data).with_context(|| format!("cannot create {directory}"))?;
    login::prefer(None, Some(PASSWORD.into()));
    let mut soak = Soak::start(plan, &data)?;
    println!("nodes     {}, password {PASSWORD}", soak.operator.addresses.join(","));
    println!("seed      {}\nplots     {directory}/{}", plan.seed, timeline::PLOTS);
    let exercised = soak.exercise(&data, &modules);
    let scanned = soak.scan_logs();
    soak.workloads.cancel();
    let ended = soak.cluster.end();
    let timeline = locked(&soak.timeline);
    let results = [exercised, scanned, ended, timeline.save(&plan.directory), timeline.judge()];
    let errors = results.into_iter().filter_map(Result::err);
    let mut failures = Vec::from_iter(errors.map(|error| format!("{error:#}")));
    failures.dedup();
    if !failures.is_empty() {
        println!("FAILED    plots, logs, data directories and backups are in {directory}");
        bail!(failures.join("; "));
    }
    println!("passed    plots and logs are in {directory}");
    Ok(fs::remove_dir_all(data)?)
}

struct Soak<'a> {
    plan: &'a Plan,
    cluster: FaultyCluster,
    operator: Operator,
    workloads: Workloads,
    timeline: Arc<Mutex<Timeline>>,
    interrupt: Interrupt,
    /// Processes other than nodes, none of which may exit.
    children: Vec<(&'static str, Child)>,
    logs: Vec<PathBuf>,
}

impl Soak<'_> {
    fn start<'a>(plan: &'a Plan, data: &Path) -> Result<Soak<'a>> {
        let builder = plan.cluster.clone().directory(data).links().settings(&SETTINGS);
        let (directory, history) = (plan.directory.clone(), History::new());
        let cluster = FaultyCluster::start(
            &builder,
            directory,
            Vec::from_iter(FURTHER.into_iter().filter(|it| !CARELESS.contains(it))),
            Duration::ZERO,
            &history,
        )?;
        let (program, addresses) = (plan.program.clone(), cluster.addresses());
        Ok(Soak {
            plan,
            operator: Operator {
                program,
                addresses,
                variables: vec![(config::PASSWORD_VARIABLE, PASSWORD.into())],
            },
            workloads: Workloads::default(),
            timeline: Arc::new(Mutex::new(Timeline::new())),
            interrupt: signals::end_at_first()?,
            children: Vec::new(),
            logs: cluster.logs(),
            cluster,
        })
    }

    fn exercise(&mut self, data: &Path, modules: &Path) -> Result<()> {
        self.await_service()?;
        let Soak { workloads, operator, timeline, cluster, plan, .. } = self;
        timeline::record(workloads, timeline, &cluster.processes, &plan.directory);
        counters::start(workloads, &operator.addresses);
        cache::start(workloads, &operator.addresses)?;
        streams::start(workloads, &operator.addresses)?;
        backups::start(workloads, operator, data);
        jobs::start(self, modules)?;
        self.await_progress()?;
        if self.plan.upgrades {
            self.upgrade()?;
        }
        let archive = data.join("archive");
        let mut archiver = self.operator.raft("archive");
        archiver.arg(&archive).args(["--keep", "30m", "--full-every", "10m"]).stdout(Stdio::null());
        self.spawn("archiver", &mut archiver)?;
        self.rounds()?;
        self.finish(&archive)
    }

    fn upgrade(&mut self) -> Result<()> {
        for node in 1..=self.cluster.nodes() {
            locked(&self.timeline).mark("upgrade");
            self.cluster.install(node, &self.plan.program)?;
            self.recover()?;
            self.say(&format!("node {node} is upgraded"));
        }
        locked(&self.timeline).mark("upgrade");
        self.say(self.operator.insist("upgrade")?.trim());
        Ok(())
    }

    fn rounds(&mut self) -> Result<()> {
        let Plan { duration, seed, ref without, .. } = *self.plan;
        let quiet = Duration::from_secs(1)..Duration::from_secs(7);
        let mut faults = Faults::new(seed, FaultTiming { quiet, ..FaultTiming::default() })
            .without(without.clone());
        let (start, mut log) = (Instant::now(), self.open_log("faults.txt")?);
        self.interrupt.spare_process();
        for round in 0.. {
            let left = duration.saturating_sub(start.elapsed());
            if left.is_zero() || self.interrupt.is_requested() {
                break;
            }
            self.cluster.spared = (left > PHASE.max(duration / 4)).then_some(SPARED);
            let mut note = |fault: &str| {
                let mut timeline = locked(&self.timeline);
                if let Some((kind, _)) = fault.split_once(':') {
                    timeline.mark(kind);
                }
                // Saving the plots reports a full disk.
                let _ = writeln!(log, "{}  {fault}", timeline.clock());
            };
            // Random faults alone replace too few members.
            let nodes = self.cluster.nodes();
            let mut turns = (round..round + nodes).map(|turn| turn % nodes + 1);
            if round % 3 == 0
                && !without.contains(MEMBERS)
                && let Some(node) = turns.find(|node| self.cluster.allows(MEMBERS, Some(*node)))
            {
                note(&format!("{MEMBERS}: node {node}"));
                self.cluster.begin(MEMBERS, node)?;
            }
            let mut note = |line: &str| note(line.split_once(" s  ").map_or(line, |parts| parts.1));
            faults.run(&mut self.cluster, PHASE.min(left), &mut note)?;
            let calm_until = duration.min(start.elapsed() + PHASE);
            (1..=nodes).try_for_each(|node| self.cluster.reset_clock(node))?;
            self.recover()?;
            let percent = (100.0 * start.elapsed().div_duration_f64(duration)).min(100.0);
            let count: u64 = faults.counts().values().sum();
            self.say(&format!("{percent:3.0} % · faults {count} · {}", self.workloads));
            while start.elapsed() < calm_until && !self.interrupt.is_requested() {
                self.pause()?;
            }
        }
        Ok(())
    }

    /// Waits until all nodes and workloads work again, and checks the data.
    fn recover(&mut self) -> Result<()> {
        self.await_service()?;
        for address in &self.operator.addresses {
            let counters = self.workloads.counters();
            counters.check(address, counters.acknowledged())?;
        }
        self.operator.insist("verify")?;
        self.await_progress()?;
        self.scan_logs()
    }

    fn finish(&mut self, archive: &Path) -> Result<()> {
        self.say("waiting for the last jobs and messages");
        let end = Instant::now();
        while self.workloads.has_pending(end) {
            self.pause()?;
        }
        self.workloads.cancel();
        for (_, mut child) in self.children.extract_if(.., |(name, _)| *name != "archiver") {
            child.kill().and_then(|()| child.wait())?;
        }
        self.wait_for(Workloads::running, "does not stop")?;
        let (addresses, counters) = (&self.operator.addresses, self.workloads.counters());
        // Under LRU, the reads of the comparison would add entries to the log.
        let policy = ["CONFIG", "SET", "maxmemory-policy", "noeviction"];
        Client::connect(&addresses[0], TIMEOUT)?.call(&policy)?;
        self.say(&format!("all nodes hold the same {} keys", same_data::check(addresses)?));
        let acknowledged = counters.acknowledged();
        counters.check(&addresses[0], acknowledged)?;
        retry(|| backups::check(&self.operator, archive, counters, acknowledged))?;
        let report = run_to_end(self.operator.raft("inspect").arg(archive))?;
        ensure!(!report.contains("gap:"), "the archive has a gap: {report}");
        self.say(&format!("a restore from the archive holds the counters {acknowledged:?}"));
        self.pause()
    }

    fn await_service(&mut self) -> Result<()> {
        chaos::await_return(&self.operator.addresses, &mut self.cluster, &History::new()).map(drop)
    }

    fn await_progress(&mut self) -> Result<()> {
        let before = self.workloads.progress();
        self.wait_for(|workloads| workloads.stalled(&before), "has made no progress")
    }

    /// Waits until `late` names no workload.
    fn wait_for(&mut self, late: impl Fn(&Workloads) -> Option<String>, what: &str) -> Result<()> {
        let start = Instant::now();
        while let Some(name) = late(&self.workloads) {
            ensure!(start.elapsed() < TIMEOUT, "in {TIMEOUT:?} without faults, {name} {what}");
            self.pause()?;
        }
        Ok(())
    }

    /// Sleeps for a moment. Fails if a process has exited, or a workload has found an error.
    fn pause(&mut self) -> Result<()> {
        thread::sleep(POLL_INTERVAL);
        for (name, child) in &mut self.children {
            if let Some(status) = child.try_wait()? {
                bail!("the {name} has exited ({status}); see {name}.stderr");
            }
        }
        self.cluster.check()?;
        self.workloads.check()
    }

    fn spawn(&mut self, name: &'static str, command: &mut Command) -> Result<&mut Child> {
        command.stdin(Stdio::null()).stderr(self.open_log(&format!("{name}.stderr"))?);
        let child = command.spawn().map_err(|error| {
            anyhow!("cannot run {} for the {name}: {error}", command.get_program().display())
        })?;
        self.cluster.watch(&child)?;
        Ok(&mut self.children.push_mut((name, child)).1)
    }

    fn open_log(&mut self, name: &str) -> Result<File> {
        let path = self.logs.push_mut(self.plan.directory.join(name));
        Ok(File::options().create(true).append(true).open(path)?)
    }

    /// Looks for alarms in the logs, and rotates the long ones.
    fn scan_logs(&self) -> Result<()> {
        for path in &self.logs {
            let bytes = fs::read(path)?;
            let is_alarm = |line: &&str| ALARMS.iter().any(|alarm| line.contains(alarm));
            if let Some(line) = String::from_utf8_lossy(&bytes).lines().find(is_alarm) {
                bail!("{}: {line}", path.display());
            }
            if bytes.len() > MAX_LOG {
                fs::copy(path, path.with_added_extension("old"))?;
                File::create(path)?;
            }
        }
        Ok(())
    }

    fn say(&self, text: &str) {
        println!("{:9} {text}", locked(&self.timeline).clock());
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
