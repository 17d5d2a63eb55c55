//! The thread that compares. A server may hang for long, so the thread that holds the fence does no
//! I/O for the comparison: it only waits for this thread, and gives up in time.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use client::cluster::Cluster;
use console::progress::Progress;

use super::Options;
use super::changed_keys::ChangedKeys;
use super::live_comparison::{CatchUp, CompareStats, LiveComparison};
use super::operator::Operator;
use crate::compare::{DataOrigin, ServerPair};

/// Interval between rounds while waiting for the user's confirmation.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// Connections to the master and its replica, and a function that waits for the replica to catch
/// up.
pub struct SwitchSides {
    pub clients: [Client; 2],
    pub catch_up: CatchUp,
}

pub enum Job {
    /// Compare everything that is outstanding, since the fence comes next.
    Prepare,
    /// The master is fenced. Large keys are compared only until this time.
    Finish(Instant),
}

/// A handle to the comparing thread. It reports once when it has compared all keys, and once for
/// each job.
pub struct Worker {
    jobs: Sender<Job>,
    reports: Receiver<anyhow::Result<CompareStats>>,
}

impl Worker {
    pub fn start(sides: SwitchSides, cluster: Cluster, options: Options) -> anyhow::Result<Worker> {
        let ((jobs, job_receiver), (report, reports)) = (mpsc::channel(), mpsc::channel());
        thread::Builder::new().name("compare".into()).spawn(move || {
            // Nobody listens once the switch is over.
            let tell = |result| drop(report.send(result));
            if let Err(error) =
                run_comparison(sides, cluster, options, &job_receiver, |stats| tell(Ok(stats)))
            {
                tell(Err(error));
            }
        })?;
        Ok(Worker { jobs, reports })
    }

    pub fn submit(&self, job: Job) {
        // If the thread has ended, its next report says why.
        let _ = self.jobs.send(job);
    }

    /// Waits for the next report; `None` if there is none in time.
    pub fn report(
        &self,
        operator: &Operator,
        until: Option<Instant>,
    ) -> anyhow::Result<Option<CompareStats>> {
        operator.wait_for(&self.reports, until)?.transpose()
    }
}

fn run_comparison(
    SwitchSides { mut clients, catch_up }: SwitchSides,
    cluster: Cluster,
    options: Options,
    jobs: &Receiver<Job>,
    tell: impl Fn(CompareStats),
) -> anyhow::Result<()> {
    let pair = ServerPair::new(clients.each_mut(), DataOrigin::Replica)?;
    let (changes, stats) = (ChangedKeys::from_now(cluster)?, CompareStats::default());
    let mut comparison =
        LiveComparison { pair, catch_up, changes, options, stats, progress: Progress::default() };
    let mut job = Ok(Job::Prepare);
    loop {
        match job {
            Ok(Job::Prepare) => comparison.prepare().map(|()| tell(comparison.stats.clone()))?,
            Ok(Job::Finish(until)) => {
                return comparison.finish(until).map(|()| tell(comparison.stats));
            }
            Err(RecvTimeoutError::Timeout) => comparison.compare_changed_keys()?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        job = jobs.recv_timeout(IDLE_INTERVAL);
    }
}
