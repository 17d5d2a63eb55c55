//! Runs the rounds of a profile. A round has one fault, after which all nodes and workloads must
//! recover. Nothing that the runner keeps may grow with the duration.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::login;
use console::signals::Interrupt;
use linearizability::kv;
use testbed::Builder;
use testbed::faults::FaultTarget;
use testbed::history::{CommandOutcome, Connection, History};
use testbed::ports::Ports;

use super::cluster::{Ends, FaultyCluster, PROXY};
use super::faults::{Fault, Injector, Round};
use super::profiles::{Length, Profile};
use super::threads::Threads;
use super::workloads::growth::Timeline;
use super::workloads::{Kind, Workload};
use super::{kinds, locked};
use crate::cluster_options::TIMEOUT;
use crate::operator::Operator;

/// Maximum time after a fault until all nodes serve clients again.
const RETURN: Duration = Duration::from_secs(20);
/// Maximum time to wait for a reply from a node without faults.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Settings of a run.
#[derive(Debug)]
pub struct Plan {
    /// What the run does.
    pub profile: Profile,
    /// The cluster to start. Its size and directory are replaced.
    pub cluster: Builder,
    /// The program under test.
    pub program: PathBuf,
    /// Whether the cluster starts on an older program, and is upgraded before the first round.
    pub upgrades: bool,
    /// Directory for everything that the run leaves. It must be empty.
    pub directory: PathBuf,
    /// Seed for the choice of faults, commands and heavy loads.
    pub seed: u64,
    /// Skips the remaining rounds when it is requested.
    pub interrupt: Interrupt,
}

impl Plan {
    /// Returns the directory for the nodes' data and for backups.
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of faults of each kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// Number of acknowledged writes in the history that was checked for linearizability.
    pub acknowledged: u64,
    /// Everything that went wrong, one sentence each. Empty if the run passed.
    pub failures: Vec<String>,
}

/// Runs a cluster as planned, and prints its progress. The nodes never outlive the calling thread,
/// however it ends.
///
/// # Errors
/// If the profile is invalid, or the cluster cannot be started. Other failures are in the report.
pub fn run(plan: &Plan) -> Result<Report> {
    plan.profile.validate()?;
    let mut run = Run::start(plan)?;
    let (mut workloads, mut injector) = (Vec::new(), Injector::new(plan));
    let exercised = run.exercise(&mut workloads, &mut injector);
    run.threads.cancel();
    injector.print_statistics();
    let Ends { storage, stopped, full, refilled } = run.cluster.ends();
    println!(
        "nodes     {storage} exited after a failed sync · {stopped} after SIGTERM · {full} \
         survived a full disk · {refilled} were refilled"
    );
    // The workloads' verdicts come first, since a wrong result explains a time-out that follows.
    let mut results = Vec::from_iter(workloads.iter_mut().map(|it| it.conclude(&mut run)));
    let Run { cluster, mut report, .. } = run;
    results.extend([exercised, cluster.shut_down()]);
    let errors = results.into_iter().filter_map(Result::err);
    report.failures.extend(errors.map(|error| format!("{error:#}")));
    report.failures.dedup();
    Ok(report)
}

/// What the workloads and faults of a run share.
pub(super) struct Run<'a> {
    pub plan: &'a Plan,
    pub cluster: FaultyCluster,
    pub operator: Operator,
    pub threads: Threads,
    pub timeline: Arc<Mutex<Timeline>>,
    /// The operations that are checked for linearizability.
    pub history: Arc<History>,
    /// Processes other than nodes, none of which may exit.
    pub children: Vec<(&'static str, Child)>,
    /// The port of `raft proxy`, if the run has one.
    pub proxy: Option<Ports>,
    pub logs: Vec<PathBuf>,
    pub report: Report,
}

impl Run<'_> {
    fn start(plan: &Plan) -> Result<Run<'_>> {
        let (profile, directory) = (&plan.profile, plan.directory.display());
        let is_used = fs::read_dir(&plan.directory).is_ok_and(|mut files| files.next().is_some());
        ensure!(!is_used, "{directory} is not empty; name another directory");
        fs::create_dir_all(plan.data()).with_context(|| format!("cannot create {directory}"))?;
        let builder = plan.cluster.clone().resize(profile.nodes).witness(profile.has_witness);
        let mut builder = builder.directory(&plan.data()).links().settings(profile.settings);
        for kind in &profile.workloads {
            builder = builder.settings(kind.settings());
        }
        let mut variables = Vec::new();
        if let Some(password) = profile.password {
            builder = builder.settings(&[("RAFT_CLIENT_PASSWORD", password)]);
            variables.push((config::PASSWORD_VARIABLE, password.into()));
            login::prefer(None, Some(password.into()));
        }
        let further = kinds::FURTHER.into_iter().filter(|kind| !profile.without.contains(kind));
        let (directory, history) = (plan.directory.clone(), History::new());
        let cluster =
            FaultyCluster::start(&builder, directory, further.collect(), profile.lease, &history)?;
        let (program, addresses) = (plan.program.clone(), cluster.addresses());
        let login = profile.password.map(|it| format!(", password {it}")).unwrap_or_default();
        println!("addresses {}{login}", addresses.join(","));
        Ok(Run {
            plan,
            operator: Operator { program, addresses, variables },
            threads: Threads::default(),
            timeline: Arc::new(Mutex::new(Timeline::new())),
            history,
            children: Vec::new(),
            proxy: None,
            logs: cluster.logs(),
            report: Report::default(),
            cluster,
        })
    }

    fn exercise(
        &mut self,
        workloads: &mut Vec<Box<dyn Workload>>,
        injector: &mut Injector,
    ) -> Result<()> {
        self.await_service()?;
        // The proxy uses no nodes of 0.6.0.
        if self.plan.profile.has_proxy && !self.plan.upgrades {
            self.start_proxy()?;
        }
        for kind in &self.plan.profile.workloads {
            workloads.extend(kind.start(self)?);
        }
        self.await_progress()?;
        if self.plan.upgrades {
            self.upgrade(workloads)?;
        }
        let rounds = self.rounds(workloads, injector);
        self.report.faults = injector.counts();
        rounds?;
        self.finish(workloads)
    }

    fn start_proxy(&mut self) -> Result<()> {
        let address = self.proxy.insert(Ports::claim(1).context("no port is free")?).address(0);
        let (nodes, directory) =
            (self.operator.addresses.join(","), self.plan.data().join("proxy"));
        fs::create_dir(&directory)?;
        let mut proxy = Command::new(&self.plan.program);
        proxy.args(["proxy", "--listen", &address.to_string(), "--at", &nodes]);
        let pid = self.spawn("proxy", proxy.current_dir(&directory).process_group(0))?.id();
        locked(&self.cluster.processes).insert(PROXY, (pid, directory));
        let is_closed =
            |_: &Threads| TcpStream::connect(address).is_err().then(|| "the proxy".into());
        self.wait_for(is_closed, "does not listen")
    }

    /// Returns where applications connect: to the proxy, or else to the nodes.
    pub fn application_addresses(&self) -> Vec<String> {
        let of_proxy = self.proxy.as_ref().map(|port| vec![port.address(0).to_string()]);
        of_proxy.unwrap_or_else(|| self.operator.addresses.clone())
    }

    fn upgrade(&mut self, workloads: &mut [Box<dyn Workload>]) -> Result<()> {
        for node in 1..=self.cluster.nodes() {
            locked(&self.timeline).mark("upgrade");
            self.cluster.install(node, &self.plan.program)?;
            self.await_service()?;
            self.check_recovery(workloads)?;
            self.say(&format!("node {node} is upgraded"));
        }
        locked(&self.timeline).mark("upgrade");
        self.say(self.operator.insist("upgrade")?.trim());
        Ok(())
    }

    fn rounds(
        &mut self,
        workloads: &mut [Box<dyn Workload>],
        injector: &mut Injector,
    ) -> Result<()> {
        let Plan { profile, interrupt, .. } = self.plan;
        let (duration, rounds) = match profile.length {
            Length::Time(duration) => (duration, usize::MAX),
            Length::Passes(passes) => (Duration::MAX, passes.saturating_mul(profile.faults.len())),
        };
        if !profile.is_one_round() {
            interrupt.spare_process();
        }
        let start = Instant::now();
        for (number, fault) in profile.faults.iter().cycle().take(rounds).enumerate() {
            let left = duration.saturating_sub(start.elapsed());
            if left.is_zero() || interrupt.is_requested() {
                break;
            }
            let round = injector.plan_round(self, number, *fault, left)?;
            let what = format!("round {}, {}", number + 1, fault.name());
            let (notes, healed) = self.round(workloads, injector, &round).context(what.clone())?;
            self.say(&format!("{what}: {}", notes.join(" · ")));
            while healed.elapsed() < profile.calm
                && start.elapsed() < duration
                && !interrupt.is_requested()
            {
                self.pause()?;
            }
        }
        Ok(())
    }

    /// Returns what there is to say about the round, and when its fault was healed.
    fn round(
        &mut self,
        workloads: &mut [Box<dyn Workload>],
        injector: &mut Injector,
        round: &Round,
    ) -> Result<(Vec<String>, Instant)> {
        workloads.iter_mut().try_for_each(|it| it.begin_round(self, round))?;
        let mut notes = Vec::from_iter(injector.inject(self, round)?);
        // Clients of unaffected nodes must get their replies without the help of the healing.
        let heals_first = round.unaffected.is_empty();
        if heals_first {
            injector.heal(self, round)?;
        }
        for workload in workloads.iter_mut() {
            notes.extend(workload.end_round(self, round)?);
        }
        if !heals_first {
            injector.heal(self, round)?;
        }
        // The round's clients have ended by now, since a node need not catch up during an overload.
        injector.await_catch_up(self, round)?;
        let healed = Instant::now();
        // Without a fault, the next round's clients must be served at once, even after an overload.
        if round.fault != Fault::None {
            notes.push(format!("all nodes serve after {:.1?}", self.await_service()?));
        }
        self.check_recovery(workloads)?;
        notes.extend(injector.check_term(self, round)?);
        notes.extend(self.threads.progress().iter().map(|(name, count)| format!("{name} {count}")));
        Ok((notes, healed))
    }

    /// Runs the workloads' checks of a healthy cluster, and waits until their threads work again.
    fn check_recovery(&mut self, workloads: &mut [Box<dyn Workload>]) -> Result<()> {
        self.cluster.check()?;
        workloads.iter_mut().try_for_each(|it| it.check_recovery(self))?;
        self.await_progress()
    }

    fn finish(&mut self, workloads: &mut [Box<dyn Workload>]) -> Result<()> {
        let end = Instant::now();
        while self.threads.has_pending(end) {
            self.pause()?;
        }
        self.threads.cancel();
        workloads.iter_mut().try_for_each(|it| it.stop(self))?;
        self.wait_for(Threads::running, "does not stop")?;
        workloads.iter_mut().try_for_each(|it| it.check_data(self))?;
        self.pause()
    }

    /// Waits until every loss is repaired, and then until each node has accepted a write. Returns
    /// how long the latter took.
    fn await_service(&mut self) -> Result<Duration> {
        while self.cluster.has_loss() {
            self.pause()?;
        }
        let is_checked = self.plan.profile.workloads.contains(&Kind::History);
        let history = if is_checked { Arc::clone(&self.history) } else { History::new() };
        let start = Instant::now();
        for (address, number) in self.cluster.addresses().iter().zip(1..) {
            while !takes_write(&history, address) {
                let late = start.elapsed() > RETURN;
                ensure!(!late, "node {number} does not serve {RETURN:?} after all was healed");
                self.pause()?;
            }
        }
        Ok(start.elapsed())
    }

    fn await_progress(&mut self) -> Result<()> {
        let before = self.threads.progress();
        self.wait_for(|threads| threads.stalled(&before), "has made no progress")
    }

    /// Waits until `late` names no thread.
    fn wait_for(&mut self, late: impl Fn(&Threads) -> Option<String>, what: &str) -> Result<()> {
        let start = Instant::now();
        while let Some(name) = late(&self.threads) {
            ensure!(start.elapsed() < TIMEOUT, "in {TIMEOUT:?} without faults, {name} {what}");
            self.pause()?;
        }
        Ok(())
    }

    /// Sleeps for a moment. Fails if a process has exited, or a thread has found an error.
    fn pause(&mut self) -> Result<()> {
        thread::sleep(POLL_INTERVAL);
        for (name, child) in &mut self.children {
            if let Some(status) = child.try_wait()? {
                bail!("the {name} has exited ({status}); see {name}.stderr");
            }
        }
        self.cluster.check()?;
        self.threads.check()
    }

    /// Starts a process that must run until it is removed from `children`.
    pub fn spawn(&mut self, name: &'static str, command: &mut Command) -> Result<&mut Child> {
        command.stdin(Stdio::null()).stderr(self.open_log(&format!("{name}.stderr"))?);
        let child = command.spawn().map_err(|error| {
            anyhow!("cannot run {} for the {name}: {error}", command.get_program().display())
        })?;
        self.cluster.inner().watch(&child)?;
        Ok(&mut self.children.push_mut((name, child)).1)
    }

    pub fn open_log(&mut self, name: &str) -> Result<File> {
        let path = self.plan.directory.join(name);
        let file = File::options().create(true).append(true).open(&path);
        if !self.logs.contains(&path) {
            self.logs.push(path.clone());
        }
        file.with_context(|| path.display().to_string())
    }

    pub fn say(&self, text: &str) {
        println!("{:9} {text}", locked(&self.timeline).clock());
    }
}

fn takes_write(history: &Arc<History>, address: &str) -> bool {
    let Ok(mut connection) = Connection::open(history, address, REPLY_TIMEOUT) else {
        return false;
    };
    let (outcomes, _) = connection.pipeline(&[kv::Command::Incr(b"returns".to_vec())]);
    outcomes.iter().all(CommandOutcome::is_answer)
}
