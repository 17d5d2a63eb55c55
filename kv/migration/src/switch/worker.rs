//! The thread that compares. A server may be silent for long, so the thread that holds the fence only
//! waits for this one, and gives up in time.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use client::cluster::Cluster;
use console::progress::Progress;

use super::Options;
use super::changed_keys::Changes;
use super::live_comparison::{CatchUp, Tally, Tracker};
use super::operator::User;
use crate::compare::{Kinship, Pair};

/// Time between two rounds while the user thinks.
const REST: Duration = Duration::from_millis(100);

/// The master, its replica, and how to wait for that.
pub struct Sides {
    pub clients: [Client; 2],
    pub catch_up: CatchUp,
}

pub enum Job {
    /// The fence comes next.
    Prepare,
    /// The master is fenced. Large keys get the time until then.
    Finish(Instant),
}

/// Reports once when it has compared all keys, and once for each order.
pub struct Worker {
    jobs: Sender<Job>,
    reports: Receiver<anyhow::Result<Tally>>,
}

impl Worker {
    pub fn start(sides: Sides, cluster: Cluster, options: Options) -> anyhow::Result<Worker> {
        let ((jobs, ordered), (report, reports)) = (mpsc::channel(), mpsc::channel());
        thread::Builder::new().name("compare".into()).spawn(move || {
            // Nobody listens once the switch is over.
            let tell = |result| drop(report.send(result));
            if let Err(error) = work(sides, cluster, options, &ordered, |tally| tell(Ok(tally))) {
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
    pub fn report(&self, user: &User, until: Option<Instant>) -> anyhow::Result<Option<Tally>> {
        user.wait_for(&self.reports, until)?.transpose()
    }
}

fn work(
    Sides { mut clients, catch_up }: Sides,
    cluster: Cluster,
    options: Options,
    jobs: &Receiver<Job>,
    tell: impl Fn(Tally),
) -> anyhow::Result<()> {
    let pair = Pair::new(clients.each_mut(), Kinship::Replica)?;
    let (changes, tally) = (Changes::from_now(cluster)?, Tally::default());
    let mut tracker =
        Tracker { pair, catch_up, changes, options, tally, progress: Progress::default() };
    let mut job = Ok(Job::Prepare);
    loop {
        match job {
            Ok(Job::Prepare) => tracker.prepare().map(|()| tell(tracker.tally.clone()))?,
            Ok(Job::Finish(until)) => return tracker.finish(until).map(|()| tell(tracker.tally)),
            Err(RecvTimeoutError::Timeout) => tracker.keep_up()?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        job = jobs.recv_timeout(REST);
    }
}
