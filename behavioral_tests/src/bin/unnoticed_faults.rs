//! Lets the leader of a cluster of processes die, hang or be cut off, again and again, while
//! clients of the other nodes count as fast as they can, each on a key of its own. None of them may
//! get an error, and each key must have the number that its client was told. Builds `raft` first,
//! or takes `--raft PATH`. Exits 1 if a client noticed more than a pause.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use behavioral_tests::cluster_options::{ClusterOptions, TIMEOUT};
use behavioral_tests::command_line;
use client::{Client, Reply};
use structopt::StructOpt;
use structopt::clap::AppSettings;
use testbed::Cluster;
use testbed::links::Cut;

/// Time that clients count before a fault, and after the next leader was there.
const CALM: Duration = Duration::from_millis(300);

/// Checks that clients of the other nodes notice no fault of a leader but a pause
#[derive(StructOpt)]
#[structopt(
    name = "unnoticed_faults",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    unnoticed_faults --times 50"
)]
struct Options {
    /// Number of faults of each kind
    #[structopt(long, value_name = "N", default_value = "10")]
    times: usize,
    /// Number of clients
    #[structopt(long, value_name = "N", default_value = "50")]
    clients: usize,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

/// What happens to a leader.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Paused,
    CutOff,
}

/// What the clients of one kind of fault saw.
#[derive(Default)]
struct Seen {
    counts: u64,
    errors: BTreeMap<String, u64>,
    /// The longest wait of a client at each fault.
    waits: Vec<Duration>,
}

/// What one client saw.
#[derive(Default)]
struct Counted {
    counts: u64,
    errors: Vec<String>,
    longest: Duration,
}

fn main() -> ExitCode {
    match run(&command_line::read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("unnoticed_faults: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let (builder, _directory) = options.cluster.cluster(3, "unnoticed_faults-")?;
    let mut cluster = builder.links().start()?;
    let mut told = vec![0; options.clients];
    let mut noticed = false;
    for fault in [Fault::Killed, Fault::Paused, Fault::CutOff] {
        let mut seen = Seen::default();
        for time in 1..=options.times {
            once(&mut cluster, fault, &mut told, &mut seen)
                .with_context(|| format!("{fault:?}, time {time}"))?;
        }
        seen.waits.sort_unstable();
        let median = seen.waits.get(seen.waits.len() / 2).copied().unwrap_or_default();
        let worst = seen.waits.last().copied().unwrap_or_default();
        println!(
            "leader {fault:?} {} times: {} counts, longest wait {median:.0?} median and {worst:.0?} worst, \
             errors {:?}",
            options.times, seen.counts, seen.errors
        );
        noticed |= !seen.errors.is_empty();
    }
    ensure!(!noticed, "clients got errors");
    check(&cluster, &told)?;
    cluster.shut_down()?;
    println!("each of {} keys has as many counts as its client made", told.len());
    Ok(())
}

/// Lets the leader fail once. When it returns, all nodes follow a leader again.
fn once(cluster: &mut Cluster, fault: Fault, told: &mut [u64], seen: &mut Seen) -> Result<()> {
    let (leader, ..) = cluster.wait_for_leader(Instant::now())?;
    let others: Vec<usize> = (1..=cluster.nodes.len()).filter(|node| *node != leader).collect();
    let addresses: Vec<String> =
        others.iter().map(|node| cluster.nodes[node - 1].address.clone()).collect();
    let ends = AtomicBool::new(false);
    let counted = thread::scope(|scope| {
        let (addresses, ends) = (&addresses, &ends);
        let count =
            |key: usize| scope.spawn(move || counts(key, &addresses[key % addresses.len()], ends));
        let clients: Vec<_> = (0..told.len()).map(count).collect();
        thread::sleep(CALM);
        let struck = strike(cluster, fault, leader, &others);
        thread::sleep(CALM);
        ends.store(true, Ordering::Relaxed);
        struck?;
        let joined = clients.into_iter().map(|client| client.join().expect("no panic"));
        joined.collect::<Result<Vec<Counted>>>()
    })?;
    for (told, counted) in told.iter_mut().zip(&counted) {
        *told += counted.counts;
        seen.counts += counted.counts;
        counted.errors.iter().for_each(|word| *seen.errors.entry(word.clone()).or_default() += 1);
    }
    seen.waits.push(counted.iter().map(|counted| counted.longest).max().unwrap_or_default());
    match fault {
        Fault::Killed => cluster.start_node(leader)?,
        Fault::Paused => cluster.node(leader).resume()?,
        Fault::CutOff => cluster.links.heal(),
    }
    cluster.wait_until_all_follow()
}

/// Lets the leader fail. Returns when the others have another one.
fn strike(cluster: &mut Cluster, fault: Fault, leader: usize, others: &[usize]) -> Result<()> {
    match fault {
        Fault::Killed => cluster.kill_at_once(&[leader])?,
        Fault::Paused => cluster.node(leader).pause()?,
        Fault::CutOff => {
            for other in others {
                cluster.links.cut(leader, *other, Cut::Silent);
                cluster.links.cut(*other, leader, Cut::Silent);
            }
        }
    }
    let since = Instant::now();
    while cluster.wait_for_leader(since)?.0 == leader {
        ensure!(since.elapsed() < TIMEOUT, "no other node leads after {TIMEOUT:?}");
    }
    Ok(())
}

/// Counts as fast as one client can until `ends`. An error counts, and the client goes on.
fn counts(key: usize, address: &str, ends: &AtomicBool) -> Result<Counted> {
    let mut client = Client::connect(address, TIMEOUT)?;
    let mut counted = Counted::default();
    let key = format!("client{key}");
    while !ends.load(Ordering::Relaxed) {
        let begun = Instant::now();
        match client.call(&["INCR", &key]) {
            Ok(Reply::Integer(_)) => counted.counts += 1,
            Ok(Reply::Error(text)) => {
                let word = text.split(' ').next().unwrap_or_default();
                counted.errors.push(word.to_owned());
            }
            Ok(other) => bail!("a count was answered by {other:?}"),
            Err(_) => {
                counted.errors.push("lost".to_owned());
                client = Client::connect(address, TIMEOUT)?;
            }
        }
        counted.longest = counted.longest.max(begun.elapsed());
    }
    Ok(counted)
}

/// Checks that each key has the number of counts that were answered to its client.
fn check(cluster: &Cluster, told: &[u64]) -> Result<()> {
    let address = cluster.addresses().swap_remove(0);
    let mut client = Client::connect(&address, TIMEOUT)?;
    for (key, told) in told.iter().enumerate() {
        let reply = client.call(&["GET", &format!("client{key}")])?;
        let expected = Reply::Bulk(told.to_string().into_bytes());
        ensure!(reply == expected, "client {key} counted {told} times, and its key has {reply:?}");
    }
    Ok(())
}
