//! Reports a replicated method that does not return, and thereby blocks its node.

use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::{lock, logs};

/// Time after which a running method is reported.
const LIMIT: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub struct Watchdog(Arc<Mutex<Running>>);

/// The method that is running, or that ran last.
#[derive(Default)]
struct Running {
    /// When the method started, or `None` once it has returned.
    since: Option<Instant>,
    /// The index of the command's log entry, or `None` for a query.
    entry: Option<u64>,
    method: String,
}

/// A guard that marks a method as running until it is dropped.
pub struct Activity<'a>(&'a Watchdog);

impl Watchdog {
    pub fn watch(&self, entry: Option<u64>, method: &str) -> Activity<'_> {
        let mut running = lock(&self.0);
        (running.since, running.entry) = (Some(Instant::now()), entry);
        method.clone_into(&mut running.method);
        Activity(self)
    }

    /// Returns the start and the description of a method that has exceeded the limit.
    pub fn overdue(&self) -> Option<(Instant, String)> {
        let running = lock(&self.0);
        Some((running.since.filter(|since| since.elapsed() >= LIMIT)?, running.describe()))
    }

    pub async fn run(self) {
        let mut reported = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some((since, activity)) = self.overdue() else { continue };
            if reported.replace(since) == Some(since) {
                continue;
            }
            let message = format!(
                "{activity} has not returned after {LIMIT:?}. If it never does, correct the \
                 method and restart the node"
            );
            log::error!("{message}");
            tokio::time::sleep(INTERVAL).await;
            // Fall back to stderr: a loop in C code, such as a regular expression match, never lets
            // `logging` run.
            if logs::is_stalled(INTERVAL) {
                let _ = writeln!(std::io::stderr(), "{message}");
            }
        }
    }
}

impl Running {
    fn describe(&self) -> String {
        match self.entry {
            Some(index) => format!("the command {}() in log entry {index}", self.method),
            None => format!("the query {}()", self.method),
        }
    }
}

impl Activity<'_> {
    pub fn describe(&self) -> String {
        lock(&self.0.0).describe()
    }
}

impl Drop for Activity<'_> {
    fn drop(&mut self) {
        lock(&self.0.0).since = None;
    }
}
