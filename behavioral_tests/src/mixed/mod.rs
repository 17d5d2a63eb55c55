//! Runs random pairs of heavy workloads on a cluster without faults. Beside them, a light client checks
//! its own replies: it must see no error and no disconnection, and there must be no election.
//! Every few rounds, the leader's links slow down instead, and it must give way.

mod slow_link;
mod workloads;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::{Client, Reply};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use testbed::{Builder, Cluster};

use self::workloads::{IMPATIENT, WORKLOADS, Workload};
use crate::cluster_options::TIMEOUT;

/// Small enough that the workloads reach the limits of the data and of the clients' buffers. The timing
/// is the default one.
const SETTINGS: &[(&str, &str)] = &[("RAFT_MEMORY", "512MiB")];
/// How long each pair of workloads runs.
const ROUND: Duration = Duration::from_secs(5);
/// Every round whose number is a multiple of this has a slow link.
const SLOW_LINK_EVERY: u64 = 12;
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

/// Runs rounds for about this long, and prints a line for each.
///
/// # Errors
/// If a client gets an error or a wrong reply, is disconnected, or the term changes.
pub fn run(cluster: Builder, duration: Duration, seed: u64) -> Result<()> {
    let mut cluster = cluster.settings(SETTINGS).links().start()?;
    let (addresses, mut random) = (cluster.addresses(), StdRng::seed_from_u64(seed));
    workloads::prepare(&mut Connection::open(&addresses[0])?).context("cannot prepare the data")?;
    let (mut leader, mut view, _) = cluster.wait_for_leader(Instant::now())?;
    println!("seed {seed}; node {leader} leads");
    let end = Instant::now() + duration;
    for round in (1_u64..).take_while(|_| Instant::now() < end) {
        if round.is_multiple_of(SLOW_LINK_EVERY) {
            let what = format!("round {round}: slow links from node {leader}");
            let took = slow_link::run(&mut cluster, leader).with_context(|| what.clone())?;
            println!("{what}: writes succeed after {} ms", took.as_millis());
            let committed = cluster.highest_commit_index();
            cluster.wait_until_applied(committed)?;
            (leader, view, _) = cluster.wait_for_leader(Instant::now())?;
            continue;
        }
        let [first, second, light] = [(); 3].map(|()| random.random_range(0..addresses.len()));
        let pair = [first, second].map(|node| (WORKLOADS.choose(&mut random).expect("some"), node));
        let names = pair.map(|(workload, node)| format!("{} at {}", workload.name, node + 1));
        let what = format!("round {round}: {}, light client at {}", names.join(" and "), light + 1);
        let longest = run_round(&pair, light, &addresses).with_context(|| what.clone())?;
        check_term(&mut cluster, view.term).with_context(|| what.clone())?;
        println!("{what}: its longest wait is {} ms", longest.as_millis());
    }
    cluster.shut_down()
}

fn check_term(cluster: &mut Cluster, term: u64) -> Result<()> {
    let (_, view, _) = cluster.wait_for_leader(Instant::now())?;
    ensure!(view.term == term, "an election has raised the term from {term} to {}", view.term);
    Ok(())
}

/// Returns the light client's longest wait.
fn run_round(pair: &[(&Workload, usize)], light: usize, addresses: &[String]) -> Result<Duration> {
    let is_over = &AtomicBool::new(false);
    let is_overloaded = pair.iter().any(|(workload, _)| workload.name == IMPATIENT);
    thread::scope(|scope| {
        let mut clients = Vec::new();
        for &(workload, node) in pair {
            for number in 0..workload.clients {
                clients.push(scope.spawn(move || {
                    let result = repeat(workload, number, &addresses[node], is_over);
                    // Heavy writes compete with those that overload the cluster, and may be refused.
                    let is_refusal =
                        |it: &anyhow::Error| it.root_cause().to_string().starts_with("TRYAGAIN");
                    match result {
                        Err(error) if is_overloaded && is_refusal(&error) => Ok(()),
                        result => result.context(workload.name),
                    }
                }));
            }
        }
        let longest = check_light_client(&addresses[light]).context("the light client");
        is_over.store(true, Relaxed);
        let join = |client: ScopedJoinHandle<Result<()>>| {
            client.join().unwrap_or_else(|_| Err(anyhow!("a client has panicked")))
        };
        let results = Vec::from_iter(clients.into_iter().map(join));
        longest.and_then(|longest| results.into_iter().collect::<Result<()>>().map(|()| longest))
    })
}

fn repeat(workload: &Workload, number: usize, address: &str, is_over: &AtomicBool) -> Result<()> {
    let mut connection = Connection::open(address)?;
    while !is_over.load(Relaxed) {
        (workload.step)(&mut connection, number)?;
    }
    Ok(())
}

/// Writes, reads its writes, and reads keys that have just expired, for one round.
fn check_light_client(address: &str) -> Result<Duration> {
    let (mut client, end) = (Connection::open(address)?, Instant::now() + ROUND);
    let (ok, ttl) = (Reply::Status("OK".into()), (PAUSE.as_millis() / 2).to_string());
    let mut longest = Duration::ZERO;
    client.expect(&["SET", "light:count", "0"], &ok)?;
    for count in (1..).take_while(|_| Instant::now() < end) {
        let steps: [(&[&str], Reply); 4] = [
            (&["INCR", "light:count"], Reply::Integer(count)),
            (&["SET", "light:brief", "value", "PX", &ttl], ok.clone()),
            (&["GET", "light:brief"], Reply::Nil),
            (&["GET", "light:count"], Reply::Bulk(count.to_string().into())),
        ];
        for (words, expected) in steps {
            let begun = Instant::now();
            client.expect(words, &expected)?;
            longest = longest.max(begun.elapsed());
            thread::sleep(PAUSE);
        }
    }
    Ok(longest)
}
