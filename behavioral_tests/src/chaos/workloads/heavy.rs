//! Runs a random pair of heavy loads in each round, beside a light client that checks its own
//! replies. No reply may ever be wrong. In a round without a fault, no client may get an error or
//! be disconnected either.

mod loads;

use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::{Context, Result, bail, ensure};
use client::{CallError, Client, Reply};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::loads::{IMPATIENT, LOADS};
use super::{Round, Run, Workload};
use crate::chaos::clients::Clients;
use crate::chaos::faults::Fault;
use crate::chaos::threads::is_transient;
use crate::cluster_options::TIMEOUT;

/// Pause after an error that a fault explains.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The light client's pause between requests, and the TTL of its keys that expire.
const PAUSE: Duration = Duration::from_millis(10);

/// A client that treats every error reply as a failure.
struct Connection {
    client: Client,
    address: String,
}

impl Connection {
    fn open(address: &str) -> Result<Connection> {
        Ok(Connection { client: Client::connect(address, TIMEOUT)?, address: address.to_owned() })
    }

    fn call(&mut self, words: &[&str]) -> Result<Reply> {
        self.client.send(words).with_context(|| format!("cannot send {}", words[0]))?;
        self.receive().with_context(|| words[0].to_owned())
    }

    fn expect(&mut self, words: &[&str], expected: &Reply) -> Result<()> {
        let reply = self.call(words)?;
        ensure!(
            reply == *expected,
            "{:.60} has the reply {:.60}",
            words.join(" "),
            format!("{reply:?}")
        );
        Ok(())
    }

    fn pipeline(&mut self, commands: &[Vec<&str>]) -> Result<Vec<Reply>> {
        self.client.send_all(commands).context("cannot send a pipeline")?;
        commands.iter().map(|words| self.receive().with_context(|| words[0].to_owned())).collect()
    }

    fn receive(&mut self) -> Result<Reply> {
        match self.client.receive().context("the connection has ended")? {
            Reply::Error(text) => bail!("{text}"),
            reply => Ok(reply),
        }
    }
}

pub struct Heavy {
    random: StdRng,
    /// The description of the present round, and its clients. The first is the light one, and
    /// returns its longest wait.
    round: Option<(String, Clients<Duration>)>,
}

pub fn start(run: &Run) -> Result<Heavy> {
    let mut connection = Connection::open(&run.operator.addresses[0])?;
    loads::prepare(&mut connection).context("cannot prepare the data")?;
    Ok(Heavy { random: StdRng::seed_from_u64(run.plan.seed), round: None })
}

impl Workload for Heavy {
    fn begin_round(&mut self, run: &mut Run, round: &Round) -> Result<()> {
        // That fault needs a load that the other nodes can carry, and brings its own.
        if round.fault == Fault::SlowLeader {
            return Ok(());
        }
        let (addresses, random) = (&run.operator.addresses, &mut self.random);
        let is_faulty = round.fault != Fault::None;
        // A client of a paused or isolated leader would still be waiting when the round ends.
        let addresses = if round.unaffected.is_empty() { addresses } else { &round.unaffected };
        let [first, second, light] = [(); 3].map(|()| random.random_range(0..addresses.len()));
        let pair = [first, second].map(|node| (LOADS.choose(random).expect("some"), node));
        let is_overloaded = pair.iter().any(|(load, _)| load.name == IMPATIENT);
        let (mut clients, address) = (Clients::new(), addresses[light].clone());
        clients.spawn(move |continues| {
            let mut longest = Duration::ZERO;
            let work = |it: &mut Connection| check_light_client(it, continues, &mut longest);
            repeat(&address, is_faulty, continues, work).context("the light client")?;
            Ok(longest)
        });
        for (load, node) in pair {
            for number in 0..load.clients {
                let address = addresses[node].clone();
                clients.spawn(move |continues| {
                    match repeat(&address, is_faulty, continues, |it| (load.step)(it, number)) {
                        // Heavy writes compete with those that overload the cluster.
                        Err(error) if is_overloaded && is_refusal(&error) => Ok(Duration::ZERO),
                        result => result.map(|()| Duration::ZERO).context(load.name),
                    }
                });
            }
        }
        let names = pair.map(|(load, node)| format!("{} at {}", load.name, addresses[node]));
        let what = format!("{}, light client at {}", names.join(" and "), addresses[light]);
        self.round = Some((what, clients));
        Ok(())
    }

    fn end_round(&mut self, _: &mut Run, _: &Round) -> Result<Option<String>> {
        let Some((what, clients)) = self.round.take() else { return Ok(None) };
        let waits = clients.join().context(what.clone())?;
        Ok(Some(format!("{what}, which waits {:.0?} at most", waits[0])))
    }
}

/// Repeats a step until the round ends. Under a fault, an interrupted client connects again.
fn repeat(
    address: &str,
    is_faulty: bool,
    continues: &dyn Fn() -> bool,
    mut step: impl FnMut(&mut Connection) -> Result<()>,
) -> Result<()> {
    while continues() {
        let result = Connection::open(address).and_then(|mut connection| {
            while continues() {
                step(&mut connection)?;
            }
            Ok(())
        });
        match result {
            Err(error) if is_faulty && is_interruption(&error) => thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
    Ok(())
}

fn is_refusal(error: &anyhow::Error) -> bool {
    error.root_cause().to_string().starts_with("TRYAGAIN")
}

fn is_interruption(error: &anyhow::Error) -> bool {
    error.is::<io::Error>()
        || error.is::<CallError>()
        || is_transient(&error.root_cause().to_string())
}

/// Writes, reads its writes, and reads keys that have just expired, until the round ends.
fn check_light_client(
    client: &mut Connection,
    continues: &dyn Fn() -> bool,
    longest: &mut Duration,
) -> Result<()> {
    let (ok, ttl) = (Reply::Status("OK".into()), (PAUSE.as_millis() / 2).to_string());
    // The keys are new, since a write of an interrupted connection may still take effect.
    let [counter, brief] = ["light:count", "light:brief"].map(loads::random_key);
    client.expect(&["SET", &counter, "0"], &ok)?;
    for count in (1..).take_while(|_| continues()) {
        let steps: [(&[&str], Reply); 4] = [
            (&["INCR", &counter], Reply::Integer(count)),
            (&["SET", &brief, "value", "PX", &ttl], ok.clone()),
            (&["GET", &brief], Reply::Nil),
            (&["GET", &counter], Reply::Bulk(count.to_string().into())),
        ];
        for (words, expected) in steps {
            let begun = Instant::now();
            client.expect(words, &expected)?;
            *longest = begun.elapsed().max(*longest);
            thread::sleep(PAUSE);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use testbed::fake::FakeServer;

    use super::*;

    #[test]
    fn a_fault_excuses_an_error_but_no_wrong_reply() {
        for (reply, is_faulty, passes) in
            [("-TRYAGAIN", false, false), ("-TRYAGAIN", true, true), (":7", true, false)]
        {
            let (server, calls) =
                (FakeServer::start(move |_| Some(format!("{reply}\r\n"))), Cell::new(0));
            let continues = || calls.replace(calls.get() + 1) < 2;
            let step = |it: &mut Connection| it.expect(&["GET", "key"], &Reply::Nil);
            let result = repeat(&server.address, is_faulty, &continues, step);
            assert_eq!(result.is_ok(), passes, "{reply}: {result:?}");
        }
    }
}
