//! Clients that count as fast as they can, each on a key of its own. At nodes that the fault does
//! not affect, they may get no error. Each key must end with the number that its client counted.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::{Client, Reply};

use super::counts::{out_of_bounds, read};
use super::{Round, Run, Workload};
use crate::chaos::clients::Clients;
use crate::chaos::threads::is_transient;
use crate::cluster_options::TIMEOUT;

const CLIENTS: usize = 50;
/// Pause after an error that the fault explains.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Bystanders {
    clients: Option<Clients<Tally>>,
    /// For each key, the tally of all rounds.
    totals: Vec<Tally>,
}

#[derive(Clone, Debug, Default)]
struct Tally {
    acknowledged: i64,
    uncertain: u64,
    longest_wait: Duration,
}

impl Workload for Bystanders {
    fn begin_round(&mut self, run: &mut Run, round: &Round) -> Result<()> {
        let is_strict = !round.unaffected.is_empty();
        let addresses = if is_strict { &round.unaffected } else { &run.operator.addresses };
        let clients = self.clients.insert(Clients::new());
        for (number, address) in addresses.iter().cloned().cycle().take(CLIENTS).enumerate() {
            clients.spawn(move |continues| count(&key(number), &address, is_strict, continues));
        }
        Ok(())
    }

    fn end_round(&mut self, _: &mut Run, _: &Round) -> Result<Option<String>> {
        let tallies = self.clients.take().expect("the round has begun").join()?;
        self.totals.resize(CLIENTS, Tally::default());
        for (total, tally) in self.totals.iter_mut().zip(&tallies) {
            total.acknowledged += tally.acknowledged;
            total.uncertain += tally.uncertain;
        }
        let longest = tallies.iter().map(|tally| tally.longest_wait).max();
        Ok(longest.map(|wait| format!("a bystander waits {wait:.0?} at most")))
    }

    fn check_data(&mut self, run: &mut Run) -> Result<()> {
        for (number, total) in self.totals.iter().enumerate() {
            let value = read(&run.operator.addresses[0], key(number).as_bytes())?;
            let violations = out_of_bounds(total.acknowledged, total.uncertain, &[value]);
            ensure!(violations.is_empty(), "{}: {}", key(number), violations.join("; "));
        }
        let sum: i64 = self.totals.iter().map(|total| total.acknowledged).sum();
        ensure!(sum > 0, "no bystander has counted");
        run.say(&format!("the keys of {CLIENTS} bystanders hold their {sum} increments"));
        Ok(())
    }
}

fn key(number: usize) -> String {
    format!("bystander{number}")
}

fn count(key: &str, address: &str, is_strict: bool, continues: &dyn Fn() -> bool) -> Result<Tally> {
    let (mut tally, mut connection) = (Tally::default(), None);
    while continues() {
        let begun = Instant::now();
        let client = connection.take().map_or_else(|| Client::connect(address, TIMEOUT), Ok);
        let reply = client.map_err(anyhow::Error::from).and_then(|mut client| {
            tally.uncertain += 1;
            let reply = client.call(&["INCR", key])?;
            connection = Some(client);
            Ok(reply)
        });
        tally.longest_wait = tally.longest_wait.max(begun.elapsed());
        match reply {
            Ok(Reply::Integer(_)) => {
                tally.acknowledged += 1;
                tally.uncertain -= 1;
            }
            Ok(Reply::Error(text)) if !is_strict && is_transient(&text) => {
                thread::sleep(RETRY_INTERVAL);
            }
            Err(_) if !is_strict => thread::sleep(RETRY_INTERVAL),
            other => bail!("{key} at {address}: INCR was answered with {other:?}"),
        }
    }
    Ok(tally)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use testbed::fake::FakeServer;

    use super::*;

    #[test]
    fn an_error_fails_at_an_unaffected_node_and_is_uncertain_elsewhere() {
        let once = |is_strict| {
            let server = FakeServer::start(|_| Some("-UNCERTAIN no leader\r\n".to_owned()));
            let is_first = Cell::new(true);
            count("key", &server.address, is_strict, &|| is_first.replace(false))
        };
        assert!(once(true).unwrap_err().to_string().contains("UNCERTAIN"));
        assert_eq!(once(false).unwrap().uncertain, 1);
    }
}
