//! Leaves five nodes only a part of the links between them, again and again, such that one node
//! still reaches a majority in both directions. A write there must be answered, and no term may
//! rise more than an election needs. Builds `raft` first, or takes `--raft PATH`. Exits 1 if a
//! write is never answered, or terms climb.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use behavioral_tests::cluster_options::{ClusterOptions, TIMEOUT};
use behavioral_tests::command_line;
use client::{Client, Reply};
use structopt::StructOpt;
use structopt::clap::AppSettings;
use testbed::Cluster;
use testbed::links::Cut;

const NODES: usize = 5;
/// Number of entries that a node lacks when it becomes the only one that all others reach.
const MISSED: usize = 20;
/// Maximum number of terms that one partition and its end may cost.
const MOST_TERMS: u64 = 2;

/// Checks that a cluster serves wherever one node reaches a majority
#[derive(StructOpt)]
#[structopt(
    name = "half_networks",
    setting = AppSettings::DisableVersion,
    after_help = "EXAMPLE:\n    half_networks --rounds 20"
)]
struct Options {
    /// Number of partitions of each kind
    #[structopt(long, value_name = "N", default_value = "20")]
    rounds: usize,
    #[structopt(flatten)]
    cluster: ClusterOptions,
}

/// Which links are left.
#[derive(Clone, Copy, Debug)]
enum Shape {
    /// Only those of one node, which did not lead.
    Bridge,
    /// The same, but that node lacks entries, and the leader is gone.
    BridgeThatLacksEntries,
    /// Those of one node with two others, and of all other pairs only one direction.
    OneWay,
    /// All but those on which the leader sends.
    UnheardLeader,
    /// All but those on which the leader is told anything.
    DeafLeader,
}

/// One partition.
struct Partition {
    shape: Shape,
    leader: usize,
    /// The node that reaches a majority.
    hub: usize,
}

fn main() -> ExitCode {
    match run(&command_line::read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("half_networks: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let (builder, _directory) = options.cluster.cluster(NODES as u16, "half_networks-")?;
    let mut cluster = builder.links().start()?;
    let shapes = [
        Shape::Bridge,
        Shape::OneWay,
        Shape::UnheardLeader,
        Shape::DeafLeader,
        Shape::BridgeThatLacksEntries,
    ];
    let mut climbs = 0;
    for shape in shapes {
        let (mut waits, mut terms) = (Vec::new(), Vec::new());
        for round in 0..options.rounds {
            let (wait, risen) = once(&mut cluster, shape, round)
                .with_context(|| format!("{shape:?}, partition {round}"))?;
            waits.push(wait);
            terms.push(risen);
        }
        waits.sort_unstable();
        terms.sort_unstable();
        let (median, worst) = (waits[waits.len() / 2], waits[waits.len() - 1]);
        println!(
            "{shape:?}, {} times: a write was answered after {median:.0?} median and {worst:.0?} worst, terms \
             rose by {} median and {} worst",
            options.rounds,
            terms[terms.len() / 2],
            terms[terms.len() - 1]
        );
        climbs += terms.iter().filter(|risen| **risen > MOST_TERMS).count();
    }
    cluster.shut_down()?;
    ensure!(climbs == 0, "{climbs} times, terms rose by more than {MOST_TERMS}");
    Ok(())
}

/// Partitions the cluster once, and heals it. Returns the time until a write was answered, and by
/// how much the term has risen in the end.
fn once(cluster: &mut Cluster, shape: Shape, round: usize) -> Result<(Duration, u64)> {
    let (leader, view, _) = cluster.wait_for_leader(Instant::now())?;
    let hub = (leader + round % (NODES - 1)) % NODES + 1;
    let partition = Partition { shape, leader, hub };
    if let Shape::BridgeThatLacksEntries = shape {
        cut(cluster, |from, to| from != hub && to != hub);
        let mut client = connect(cluster, leader)?;
        (0..MISSED).try_for_each(|_| write(&mut client))?;
    }
    let mut client = connect(cluster, hub)?;
    let begun = Instant::now();
    cut(cluster, |from, to| partition.leaves(from, to));
    write(&mut client)?;
    let wait = begun.elapsed();
    cluster.links.heal();
    cluster.wait_until_all_follow()?;
    let (_, after, _) = cluster.wait_for_leader(Instant::now())?;
    Ok((wait, after.term - view.term))
}

impl Partition {
    /// Returns whether `to` still gets what `from` sends.
    fn leaves(&self, from: usize, to: usize) -> bool {
        let Partition { shape, leader, hub } = *self;
        let is_of = |node| from == node || to == node;
        // The two others that the hub reaches.
        let is_near = |node: usize| (node + NODES - hub) % NODES <= 2;
        match shape {
            Shape::Bridge => is_of(hub),
            Shape::BridgeThatLacksEntries => is_of(hub) && !is_of(leader),
            Shape::OneWay => (is_of(hub) && is_near(from) && is_near(to)) || from < to,
            Shape::UnheardLeader => from != leader,
            Shape::DeafLeader => to != leader,
        }
    }
}

fn cut(cluster: &Cluster, leaves: impl Fn(usize, usize) -> bool) {
    for (from, to) in cluster.links.all() {
        let cut = (!leaves(from, to)).then_some(Cut::Silent);
        cluster.links.set_cut(from, to, cut);
    }
}

fn connect(cluster: &mut Cluster, node: usize) -> Result<Client> {
    Ok(Client::connect(&cluster.node(node).address, TIMEOUT)?)
}

/// Writes until that is answered without an error.
fn write(client: &mut Client) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    loop {
        let reply = client.call(&["INCR", "written"])?;
        if let Reply::Integer(_) = reply {
            return Ok(());
        }
        ensure!(Instant::now() < end, "no write succeeds: {reply:?}");
    }
}
