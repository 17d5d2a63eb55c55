//! What a round does to the cluster, and what the cluster must achieve meanwhile under any workload.

mod partition;
mod slow_leader;

use std::collections::BTreeMap;
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::{Client, Reply};
use testbed::Cluster;
use testbed::faults::{FaultTarget, FaultTiming, Faults};
use testbed::links::Cut;

pub use partition::Partition;

use super::kinds::MEMBERS;
use super::profiles::PHASE;
use super::runner::{Plan, Run};
use super::{by_name, locked};
use crate::cluster_options::TIMEOUT;

/// Duration of a round without a fault.
const FAULTLESS_ROUND: Duration = Duration::from_secs(5);
/// Time that clients work before nodes fail, and under the next leader before the old one returns.
const MARGIN: Duration = Duration::from_millis(300);
/// How long the leader outlives its followers in [`Fault::KillLeaderLast`].
const ALONE: Duration = Duration::from_millis(20);
/// The file that lists the faults.
const LOG: &str = "faults.txt";

const NAMES: [(&str, Fault); 13] = [
    ("none", Fault::None),
    ("random", Fault::Random),
    ("kill-leader", Fault::KillLeader),
    ("pause-leader", Fault::PauseLeader),
    ("isolate-leader", Fault::IsolateLeader),
    ("slow-leader", Fault::SlowLeader),
    ("kill-all", Fault::KillAll),
    ("kill-leader-last", Fault::KillLeaderLast),
    ("bridge", Fault::Partition(Partition::Bridge)),
    ("stale-bridge", Fault::Partition(Partition::StaleBridge)),
    ("one-way", Fault::Partition(Partition::OneWay)),
    ("mute-leader", Fault::Partition(Partition::MuteLeader)),
    ("deaf-leader", Fault::Partition(Partition::DeafLeader)),
];

/// The fault of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nothing fails, and there must be no election.
    None,
    /// Overlapping faults of all [`kinds`](super::kinds), chosen by the seed.
    Random,
    /// The leader is killed. Another node must take over, as in the next two.
    KillLeader,
    /// The leader is paused.
    PauseLeader,
    /// The leader is cut off from all other nodes.
    IsolateLeader,
    /// The leader's links are too slow for a load that the others could carry. It must give way.
    SlowLeader,
    /// All nodes are killed at once.
    KillAll,
    /// All nodes are killed, the leader last: writes that it acknowledged alone would be lost.
    KillLeaderLast,
    /// Only some links are left. A node that reaches a majority must accept a write.
    Partition(Partition),
}

impl Fault {
    /// Returns the fault with this name.
    ///
    /// # Errors
    /// Lists the names, if this is none of them.
    pub fn named(name: &str) -> Result<Fault, String> {
        by_name(&NAMES, name)
    }

    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(_, fault)| *fault == self).expect("each has a name").0
    }

    /// Returns by how much the fault and its healing may raise the term, if there is a limit.
    fn max_terms(self) -> Option<u64> {
        match self {
            Fault::None => Some(0),
            Fault::Partition(_) => Some(2),
            _ => None,
        }
    }
}

/// What is about to happen in a round.
pub(super) struct Round {
    /// Counts from 0.
    number: usize,
    pub fault: Fault,
    /// Time until the run ends.
    pub left: Duration,
    /// The addresses of the nodes whose clients may notice nothing but a pause.
    pub unaffected: Vec<String>,
    leader: usize,
    followers: Vec<usize>,
    term: u64,
}

/// Causes the faults of a run, and keeps statistics on them.
pub(super) struct Injector {
    random: Faults,
    counts: BTreeMap<&'static str, u64>,
    /// For each fault, how many times the service returned after each number of milliseconds.
    outages: BTreeMap<&'static str, BTreeMap<u128, usize>>,
    /// The term at the end of the previous round.
    term: Option<u64>,
}

impl Injector {
    pub fn new(Plan { profile, seed, .. }: &Plan) -> Injector {
        let lasts = FaultTiming::default().lasts.start..profile.longest;
        let random = Faults::new(*seed, FaultTiming { lasts, quiet: profile.quiet.clone() });
        let random = random.without(profile.without.clone());
        Injector { random, counts: BTreeMap::new(), outages: BTreeMap::new(), term: None }
    }

    pub fn plan_round(
        &self,
        run: &mut Run,
        number: usize,
        fault: Fault,
        left: Duration,
    ) -> Result<Round> {
        let cluster = run.cluster.inner();
        let (leader, view, _) = cluster.wait_for_leader(Instant::now())?;
        let followers = Vec::from_iter((1..=cluster.nodes.len()).filter(|node| *node != leader));
        let unaffected = match fault {
            Fault::None => cluster.addresses(),
            Fault::KillLeader | Fault::PauseLeader | Fault::IsolateLeader => {
                followers.iter().map(|node| cluster.node(*node).address.clone()).collect()
            }
            _ => Vec::new(),
        };
        // An election between two rounds must not escape the check of a round without a fault.
        let term = self.term.filter(|_| fault == Fault::None).unwrap_or(view.term);
        Ok(Round { number, fault, left, unaffected, leader, followers, term })
    }

    /// Causes the fault, and returns a note once the cluster has reacted to it as it must.
    pub fn inject(&mut self, run: &mut Run, round: &Round) -> Result<Option<String>> {
        let Round { fault, leader, ref followers, .. } = *round;
        if fault == Fault::None {
            thread::sleep(FAULTLESS_ROUND);
            return Ok(None);
        } else if fault == Fault::Random {
            self.inject_random(run, round)?;
            return Ok(Some(format!("faults {}", self.random.counts().values().sum::<u64>())));
        }
        let turn = self.counts.entry(fault.name()).or_default();
        let hub = followers[*turn as usize % followers.len()];
        *turn += 1;
        thread::sleep(MARGIN);
        record(run, &format!("{}: node {leader} leads", fault.name()))?;
        let (cluster, begun) = (&mut run.cluster, Instant::now());
        let outage = match fault {
            Fault::KillAll | Fault::KillLeaderLast => {
                if fault == Fault::KillLeaderLast {
                    cluster.kill(followers)?;
                    thread::sleep(ALONE);
                }
                cluster.kill(&Vec::from_iter(1..=cluster.nodes()))?;
                return Ok(None);
            }
            Fault::SlowLeader => slow_leader::inject(cluster.inner(), leader, followers)?,
            Fault::Partition(partition) => partition.inject(cluster.inner(), leader, hub)?,
            _ => {
                match fault {
                    Fault::KillLeader => cluster.kill(&[leader])?,
                    Fault::PauseLeader => cluster.pause(leader)?,
                    _ => cut(cluster.inner(), |from, to| from != leader && to != leader),
                }
                // The write also leaves the old leader something to catch up on.
                write(&mut connect(cluster.inner(), hub)?)?;
                let outage = begun.elapsed();
                thread::sleep(MARGIN);
                outage
            }
        };
        // Only random faults call `Availability::look` while they last.
        cluster.availability.iter_mut().for_each(|it| it.record_stall(outage));
        *self.outages.entry(fault.name()).or_default().entry(outage.as_millis()).or_default() += 1;
        Ok(Some(format!("a write succeeds after {outage:.0?}")))
    }

    fn inject_random(&mut self, run: &mut Run, round: &Round) -> Result<()> {
        let (profile, nodes) = (&run.plan.profile, run.cluster.nodes());
        let is_one_round = profile.is_one_round();
        // Short rounds of random faults replace too few members by themselves.
        let mut turns = (round.number..round.number + nodes).map(|turn| turn % nodes + 1);
        if !is_one_round
            && round.number.is_multiple_of(3)
            && !profile.without.contains(MEMBERS)
            && let Some(node) = turns.find(|node| run.cluster.allows(MEMBERS, Some(*node)))
        {
            record(run, &format!("{MEMBERS}: node {node}"))?;
            run.cluster.begin(MEMBERS, node)?;
        }
        let (mut log, mut written) = (run.open_log(LOG)?, Ok(()));
        let time = if is_one_round { round.left } else { round.left.min(PHASE) };
        self.random.run(&mut run.cluster, time, &mut |line| {
            let fault = line.split_once(" s  ").map_or(line, |(_, fault)| fault);
            if written.is_ok() {
                written = writeln!(log, "{}", locked(&run.timeline).note(fault));
            }
        })?;
        // A node that keeps a wrong clock would never see a calm phase.
        if !is_one_round {
            (1..=nodes).try_for_each(|node| run.cluster.reset_clock(node))?;
        }
        Ok(written?)
    }

    /// Undoes the fault. Random faults end by themselves.
    pub fn heal(&self, run: &mut Run, round: &Round) -> Result<()> {
        if matches!(round.fault, Fault::None | Fault::Random) {
            return Ok(());
        }
        run.cluster.links().heal();
        run.cluster.resume(round.leader)?;
        (1..=run.cluster.nodes()).try_for_each(|node| run.cluster.restart(node))
    }

    /// Waits until all nodes follow a leader, and have applied what was committed.
    pub fn await_catch_up(&self, run: &mut Run, round: &Round) -> Result<()> {
        if matches!(round.fault, Fault::None | Fault::Random) {
            return Ok(());
        }
        let cluster = run.cluster.inner();
        cluster.wait_until_all_follow()?;
        let committed = cluster.highest_commit_index();
        cluster.wait_until_applied(committed)
    }

    /// Fails if there were more elections than the fault explains.
    pub fn check_term(&mut self, run: &mut Run, round: &Round) -> Result<Option<String>> {
        let (_, view, _) = run.cluster.inner().wait_for_leader(Instant::now())?;
        self.term = Some(view.term);
        let Some(limit) = round.fault.max_terms() else { return Ok(None) };
        let rise = format!("the term rose by {}", view.term - round.term);
        ensure!(view.term <= round.term + limit, "{rise}, and the limit is {limit}");
        Ok((limit > 0).then_some(rise))
    }

    /// Returns the number of faults of each kind.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.counts
            .iter()
            .chain(self.random.counts())
            .map(|(kind, count)| (*kind, *count))
            .collect()
    }

    pub fn print_statistics(self) {
        let counts = self.counts().into_iter().map(|(kind, count)| format!("{kind} {count}"));
        println!("faults    {}", Vec::from_iter(counts).join(" · "));
        for (name, counts) in self.outages {
            let times = counts.into_iter().flat_map(|(millis, count)| vec![millis; count]);
            let times = Vec::from_iter(times);
            let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
            println!("outage    {name}: {median} ms median, {worst} ms worst");
        }
    }
}

fn record(run: &mut Run, fault: &str) -> Result<()> {
    let line = locked(&run.timeline).note(fault);
    Ok(writeln!(run.open_log(LOG)?, "{line}")?)
}

/// Cuts all links but those that are `kept`, which are restored.
fn cut(cluster: &Cluster, kept: impl Fn(usize, usize) -> bool) {
    for (from, to) in cluster.links.all() {
        cluster.links.set_cut(from, to, (!kept(from, to)).then_some(Cut::Silent));
    }
}

fn connect(cluster: &mut Cluster, node: usize) -> Result<Client> {
    Ok(Client::connect(&cluster.node(node).address, TIMEOUT)?)
}

/// Repeats a write until it succeeds.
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
