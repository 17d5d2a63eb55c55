//! The threads that use the cluster throughout a run, and what they report. A request may fail at
//! any time, but a wrong result ends its thread, and with it the run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use client::Reply;
use client::cluster::Cluster;

use super::locked;
use super::workloads::counters::Counters;
use super::workloads::ledger::Ledger;

/// Maximum time to wait for a reply: longer than any pause of a node.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// A client moves to the next node after this many requests, on average.
const REQUESTS_PER_CONNECTION: u32 = 100;

/// The number of successes of each workload.
pub type Progress = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub struct Threads {
    shared: Arc<Shared>,
    threads: Vec<(&'static str, JoinHandle<Result<()>>)>,
    ledgers: Vec<(&'static str, Arc<Mutex<Ledger>>)>,
}

#[derive(Default)]
pub struct Shared {
    pub stopping: AtomicBool,
    progress: Mutex<Progress>,
    last_errors: Mutex<BTreeMap<&'static str, String>>,
    pub latencies: Mutex<Vec<Duration>>,
    pub counters: Counters,
}

impl Threads {
    /// Starts a thread that need not count successes.
    pub fn spawn(
        &mut self,
        name: &'static str,
        work: impl FnOnce(&Worker) -> Result<()> + Send + 'static,
    ) {
        let worker = Worker { name, shared: Arc::clone(&self.shared) };
        self.threads.push((name, thread::spawn(move || work(&worker))));
    }

    /// Starts a thread that must count successes whenever there is no fault.
    pub fn start(
        &mut self,
        name: &'static str,
        work: impl FnOnce(&Worker) -> Result<()> + Send + 'static,
    ) {
        locked(&self.shared.progress).insert(name, 0);
        self.spawn(name, work);
    }

    pub fn ledger(&mut self, name: &'static str) -> Arc<Mutex<Ledger>> {
        Arc::clone(&self.ledgers.push_mut((name, Arc::default())).1)
    }

    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    pub fn progress(&self) -> Progress {
        locked(&self.shared.progress).clone()
    }

    /// Names a workload that has had no success since `before`.
    pub fn stalled(&self, before: &Progress) -> Option<String> {
        let (name, _) = self.progress().into_iter().find(|(name, count)| before[name] == *count)?;
        let errors = locked(&self.shared.last_errors);
        Some(format!("'{name}' (last error: {})", errors.get(name).map_or("none", String::as_str)))
    }

    /// Names a thread whose end [`check`](Self::check) has not seen.
    pub fn running(&self) -> Option<String> {
        self.threads.first().map(|(name, _)| format!("'{name}'"))
    }

    /// Returns whether a job or message from before this moment is still undelivered.
    pub fn has_pending(&self, before: Instant) -> bool {
        self.ledgers.iter().any(|(_, ledger)| !locked(ledger).pending(before).is_empty())
    }

    /// Fails if a thread has found an error, or something is lost.
    pub fn check(&mut self) -> Result<()> {
        for (name, thread) in self.threads.extract_if(.., |(_, thread)| thread.is_finished()) {
            thread.join().unwrap_or_else(|_| Err(anyhow!("panicked"))).context(name)?;
        }
        let mut ledgers = self.ledgers.iter();
        ledgers.try_for_each(|(name, ledger)| locked(ledger).settle(Instant::now()).context(*name))
    }

    /// Tells the threads to end. No more deliveries are expected.
    pub fn cancel(&mut self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
        self.ledgers.clear();
    }
}

/// What one thread knows of the run.
pub struct Worker {
    pub name: &'static str,
    pub shared: Arc<Shared>,
}

impl Worker {
    /// Sleeps, and returns whether the run continues.
    pub fn pace(&self, pause: Duration) -> bool {
        let end = Instant::now() + pause;
        while !self.shared.stopping.load(Ordering::Relaxed) {
            let Some(left) = end.checked_duration_since(Instant::now()) else { return true };
            thread::sleep(left.min(Duration::from_millis(500)));
        }
        false
    }

    /// Returns the latencies of the counters' increments since the last call.
    pub fn take_latencies(&self) -> Vec<Duration> {
        std::mem::take(&mut locked(&self.shared.latencies))
    }

    pub fn count(&self) {
        *locked(&self.shared.progress).entry(self.name).or_default() += 1;
    }

    pub fn note(&self, error: impl ToString) {
        locked(&self.shared.last_errors).insert(self.name, error.to_string());
    }

    /// Sends a command once. Returns `None` after an error that a fault can explain.
    pub fn call(&self, cluster: &mut Cluster, command: &str) -> Result<Option<Reply>> {
        let words = Vec::from_iter(command.split(' '));
        let result = match cluster.call(&words) {
            Ok(Reply::Error(error)) => {
                ensure!(is_transient(&error), "{}: {error}", words[0]);
                Err(error)
            }
            other => other.map_err(|error| error.to_string()),
        };
        if result.is_err() || rand::random_ratio(1, REQUESTS_PER_CONNECTION) {
            cluster.switch_to_next_node();
        }
        Ok(result.map_err(|error| self.note(error)).ok())
    }
}

/// Returns whether a fault can explain an error. `OOM` also stands for full disks. After the proxy
/// has moved a connection, a refusal has the code `ERR`, so that no client resends its pipeline.
pub fn is_transient(error: &str) -> bool {
    let codes = ["UNCERTAIN", "CLUSTERDOWN", "LOADING", "TRYAGAIN", "OOM"];
    let is_refusal = error.starts_with("ERR ") && error.contains("; not applied");
    (is_refusal || codes.iter().any(|code| error.starts_with(code))) && !error.contains("maxmemory")
}

pub fn client(addresses: &[String]) -> Result<Cluster> {
    Ok(Cluster::new(Some(&addresses.join(",")))?.with_timeout(TIMEOUT))
}
