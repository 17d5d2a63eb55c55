//! Measures how long writes fail although a healthy majority is connected.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, Reply};

use super::faults::Round;
use super::runner::Run;
use super::workloads::Workload;

/// Pause between two writes through one node.
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum time to wait for a reply; longer than the nodes' own limit.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time without an acknowledged write while a healthy majority is connected.
const MAX_STALL: Duration = Duration::from_secs(10);

/// The workload that fails if a healthy majority stalls. The cluster holds the measurement, since
/// it knows when a majority is healthy.
#[derive(Default)]
pub struct Check {
    longest_stall: Duration,
}

impl Workload for Check {
    fn begin_round(&mut self, run: &mut Run, _: &Round) -> Result<()> {
        run.cluster
            .availability
            .get_or_insert_with(|| Availability::start(run.operator.addresses.clone()));
        Ok(())
    }

    fn stop(&mut self, run: &mut Run) -> Result<()> {
        if let Some(availability) = run.cluster.availability.take() {
            self.longest_stall = availability.longest_stall;
        }
        Ok(())
    }

    fn conclude(&mut self, run: &mut Run) -> Result<()> {
        self.stop(run)?;
        println!("stall     {:.1?} at most with a healthy majority", self.longest_stall);
        check(self.longest_stall)
    }
}

fn check(stall: Duration) -> Result<()> {
    ensure!(stall <= MAX_STALL, "a healthy majority acknowledged no write for {stall:.1?}");
    Ok(())
}

/// Writes through each node until it is dropped.
#[derive(Debug)]
pub struct Availability {
    acknowledged: Arc<AtomicU64>,
    /// The number of acknowledged writes at the last look, and when that was.
    seen: (u64, Instant),
    /// Time with a majority since the last acknowledged write.
    stalled: Duration,
    /// The longest such time.
    longest_stall: Duration,
}

impl Availability {
    fn start(addresses: Vec<String>) -> Availability {
        let acknowledged = Arc::new(AtomicU64::new(0));
        for address in addresses {
            let acknowledged = Arc::downgrade(&acknowledged);
            thread::spawn(move || {
                loop {
                    let is_acknowledged = writes(&address);
                    let Some(count) = acknowledged.upgrade() else { return };
                    count.fetch_add(is_acknowledged.into(), Ordering::Relaxed);
                    drop(count);
                    thread::sleep(PAUSE);
                }
            });
        }
        let (stalled, longest_stall) = Default::default();
        Availability { acknowledged, seen: (0, Instant::now()), stalled, longest_stall }
    }

    /// Notes whether a healthy majority has been connected since the last look.
    pub fn look(&mut self, has_majority: bool) {
        let now = (self.acknowledged.load(Ordering::Relaxed), Instant::now());
        let (before, since) = std::mem::replace(&mut self.seen, now);
        if now.0 > before {
            self.stalled = Duration::ZERO;
        } else if has_majority {
            self.stalled += now.1 - since;
        }
        self.record_stall(self.stalled);
    }

    /// Records a time in which no write was acknowledged, although a majority was connected.
    pub fn record_stall(&mut self, stall: Duration) {
        self.longest_stall = self.longest_stall.max(stall);
    }
}

fn writes(address: &str) -> bool {
    let Ok(mut client) = Client::connect(address, TIMEOUT) else { return false };
    matches!(client.call(&["INCR", "available"]), Ok(Reply::Integer(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fails_in_which_a_healthy_majority_stalls() {
        check(Duration::from_secs(10)).unwrap();
        let error = check(Duration::from_secs(11)).unwrap_err();
        assert_eq!(error.to_string(), "a healthy majority acknowledged no write for 11.0s");
    }
}
