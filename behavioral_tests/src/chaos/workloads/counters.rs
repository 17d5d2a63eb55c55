//! Counters with one writer each. A session tells the outcome of every increment, so each reply is
//! known in advance, and a lost increment cannot hide behind an uncertain one.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::Reply;
use linearizability::kv::Command;
use testbed::history::{CommandOutcome, History, Session};

use super::counts::{out_of_bounds, read};
use super::{Run, Workload};
use crate::chaos::locked;
use crate::chaos::threads::{TIMEOUT, Worker, is_transient};
use crate::operator::retry;

const KEYS: [&str; 2] = ["counter-a", "counter-b"];
const PAUSE: Duration = Duration::from_millis(250);
/// Number of increments after which a session and its history are dropped.
const PER_SESSION: usize = 1_000;

/// A value for each counter.
pub type Values = [i64; KEYS.len()];

/// What the writers know.
#[derive(Default)]
pub struct Counters([Mutex<Count>; KEYS.len()]);

#[derive(Default)]
struct Count {
    acknowledged: i64,
    /// Number of later increments that are under way, or whose session has ended.
    uncertain: u64,
}

impl Count {
    fn check(&self, least: i64, value: i64, place: &str) -> Result<()> {
        let since = self.uncertain.saturating_add_signed(self.acknowledged - least);
        let violations = out_of_bounds(least, since, &[value]);
        ensure!(violations.is_empty(), "{place}: {}", violations.join("; "));
        Ok(())
    }
}

impl Counters {
    pub fn acknowledged(&self) -> Values {
        self.0.each_ref().map(|count| locked(count).acknowledged)
    }

    /// Checks that a node has at least these values, and no increment that was never sent.
    pub fn check(&self, address: &str, least: Values) -> Result<()> {
        for ((key, count), least) in KEYS.into_iter().zip(&self.0).zip(least) {
            let value = retry(|| read(address, key.as_bytes()))?;
            locked(count).check(least, value, &format!("{key} at {address}"))?;
        }
        Ok(())
    }
}

/// The workload, which reads the counters through each node whenever the cluster is healthy.
pub struct Check;

impl Workload for Check {
    fn check_recovery(&mut self, run: &mut Run) -> Result<()> {
        let counters = run.threads.counters();
        run.operator.addresses.iter().try_for_each(|it| counters.check(it, counters.acknowledged()))
    }

    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        self.check_recovery(run)
    }
}

pub(super) fn start(run: &mut Run) -> Check {
    for (place, key) in KEYS.into_iter().enumerate() {
        let addresses = run.operator.addresses.clone();
        run.threads.start(key, move |worker| {
            while worker.pace(PAUSE) {
                run_session(worker, &addresses, &worker.shared.counters.0[place])?;
            }
            Ok(())
        });
    }
    Check
}

fn run_session(worker: &Worker, addresses: &[String], count: &Mutex<Count>) -> Result<()> {
    let history = History::new();
    let mut session = Session::new(&history, addresses, TIMEOUT, &worker.shared.stopping);
    for _ in (0..PER_SESSION).take_while(|_| worker.pace(PAUSE)) {
        locked(count).uncertain += 1;
        let start = Instant::now();
        let outcome = session.send(&Command::Incr(worker.name.into()));
        locked(&worker.shared.latencies).push(start.elapsed());
        let mut count = locked(count);
        match outcome {
            CommandOutcome::Answered(Reply::Integer(value)) => {
                count.check(count.acknowledged + 1, value, "INCR")?;
                *count = Count { acknowledged: value, uncertain: 0 };
                worker.count();
            }
            CommandOutcome::Answered(other) => bail!("INCR was answered with {other:?}"),
            CommandOutcome::Refused(_) => count.uncertain -= 1,
            // The run ends, or the session has expired: wrong clocks make an outage seem long.
            CommandOutcome::Unknown(_) => return Ok(()),
        }
    }
    let events = session.end();
    let mut wrong = events.keys().filter_map(|event| event.strip_prefix("wrong: "));
    wrong.find(|what| !is_transient(what)).map_or(Ok(()), |what| bail!("in a session: {what}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use testbed::fake::FakeServer;

    use super::*;

    #[test]
    fn one_lost_or_doubled_increment_fails() {
        for (error, expected) in [(-1, "1 counts are lost"), (1, "1 counts are too many")] {
            let server = FakeServer::start(move |words| {
                let number = words.get(2).map_or(1, |number| number.parse().unwrap());
                Some(format!(":{}\r\n", if number < 3 { number } else { number + error }))
            });
            let worker = Worker { name: KEYS[0], shared: Arc::default() };
            let found = run_session(&worker, &[server.address], &Mutex::default()).unwrap_err();
            assert!(found.to_string().contains(expected), "{found}");
        }
    }
}
