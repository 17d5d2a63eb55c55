//! Compares the verdict on a cluster's health with reality. Each seed draws a cluster and up to three
//! lasting faults. The leader is asked for its verdict, and each claim is then tried on a replay of
//! the seed: a write, a read, and writes after stopping the nodes that may supposedly fail.
//!
//! A claim that does not hold is *optimistic*. If the cluster does better than claimed, the verdict is
//! *pessimistic*. That is *needless* unless the cluster owes it to a node that nobody can rely on: one
//! that gets no entries from the leader, so that its disk may hang unnoticed, or one that has reported
//! a damaged log, and may therefore discard its files at any moment.

use std::collections::BTreeMap;

use messages::{Learner, Level, Membership, NodeId, NodeKind, Operation};
use rand::RngExt;
use rand::seq::IndexedRandom;
use servers::group::admin::requests::Order;
use servers::group::api::Outcome;
use servers::group::background::BackgroundEvent;
use servers::group::health::verdict::{ClusterVerdict, Evidence, Situation};
use servers::group::server::Event;
use servers::monitoring::warnings::{PollInputs, Warnings};
use servers::peers::registry::PeerRegistry;
use servers::storage::Damage;
use servers::storage::scrub::Found;
use states::random::SplitMix64;
use states::{Micros, Space};
use unit_tests::driver::Setup;

use crate::bench::{Bench, command, query, verdict_of};

/// Time from the faults to the verdict, in milliseconds. A broken link shows in the health reports
/// after at most 2.5 s and one and a half election timeouts.
const SETTLING: u64 = 4_000;
/// Interval at which a node looks for problems.
const LOOK_INTERVAL: u64 = 500;
/// Time in which a working cluster answers, and in which one must have recovered from a failure.
const PROMPTLY: u64 = 200;
const FAILOVER: u64 = 12_000;
/// A witness's budget that the write after the faults uses up, in bytes.
const SMALL_BUDGET: u64 = 2_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Down(u64),
    /// Nothing reaches the node.
    Deaf(u64),
    /// Nothing from the node arrives.
    Mute(u64),
    OneWay(u64, u64),
    Cut(u64, u64),
    FullDisk(u64),
    HangingDisk(u64),
    DamagedLog(u64),
}

#[derive(Debug)]
struct Case {
    seed: u64,
    voters: u64,
    standbys: u64,
    /// The budget of the last voter and its `abandon_after`, if it is a witness.
    witness: Option<(u64, Option<Micros>)>,
    faults: Vec<Fault>,
    /// Whether anything is written between the faults and the verdict.
    is_written: bool,
}

impl Case {
    fn draw(seed: u64) -> Case {
        let random = &mut SplitMix64::new(seed);
        let shapes = [
            (3, 0, false),
            (3, 0, false),
            (3, 0, true),
            (3, 2, false),
            (4, 0, false),
            (5, 0, false),
            (5, 0, false),
            (5, 0, true),
        ];
        let (voters, standbys, has_witness) = *shapes.choose(random).unwrap();
        let budgets =
            [(1 << 20, None), (SMALL_BUDGET, None), (SMALL_BUDGET, Some(Micros(500_000)))];
        let witness = has_witness.then(|| *budgets.choose(random).unwrap());
        let size = voters + standbys;
        let faults = Vec::from_iter((0..random.random_range(1..=3)).map(|_| {
            let node = random.random_range(1..=size);
            let other = (node + random.random_range(0..size - 1)) % size + 1;
            match random.random_range(0..16) {
                0..2 => Fault::Down(node),
                2 => Fault::Deaf(node),
                3 => Fault::Mute(node),
                4..8 => Fault::OneWay(node, other),
                8..11 => Fault::Cut(node, other),
                11..13 => Fault::FullDisk(node),
                13..15 => Fault::HangingDisk(node),
                _ => Fault::DamagedLog(node),
            }
        }));
        // A disk only shows that it hangs when it is given something to write.
        let hangs = faults.iter().any(|fault| matches!(fault, Fault::HangingDisk(_)));
        Case {
            seed,
            voters,
            standbys,
            witness,
            faults,
            is_written: hangs || random.random_bool(0.5),
        }
    }

    fn nodes(&self) -> Vec<u64> {
        (1..=self.voters + self.standbys).collect()
    }

    fn is_witness(&self, node: u64) -> bool {
        self.witness.is_some() && node == self.voters
    }

    fn hanging_disks(&self) -> Vec<u64> {
        let hangs = |it: &Fault| if let Fault::HangingDisk(node) = it { Some(*node) } else { None };
        self.faults.iter().filter_map(hangs).collect()
    }

    fn healthy_cluster(&self) -> Bench {
        let nodes = self.nodes();
        let mut bench = Bench::of(nodes.iter().map(|&id| {
            let mut setup = Setup::new(nodes.len() as u64, Default::default());
            (setup.id, setup.seed, setup.config.first_level) =
                (id, 10 * self.seed + id, Level::NEWEST);
            if let Some((budget, abandon_after)) = self.witness.filter(|_| self.is_witness(id)) {
                (setup.settings.kind, setup.settings.witness_log) = (NodeKind::Witness, budget);
                setup.settings.abandon_after = abandon_after;
            }
            setup
        }));
        bench.run_for(2_000);
        if self.standbys > 0 {
            let standbys = nodes.iter().skip(self.voters as usize);
            let learners =
                standbys.map(|node| Learner::new_standby_placeholder(NodeId(*node))).collect();
            let wanted = Membership { learners, ..Membership::of((1..=self.voters).map(NodeId)) };
            bench.server_mut(leader(&bench).unwrap()).administer(Order::Change(wanted.into()));
            bench.run_for(1_500);
        }
        let survives = verdict_of(&bench, leader(&bench).unwrap()).survives;
        assert_eq!(survives as u64, (self.voters - 1) / 2, "before the faults of {self:?}");
        bench
    }

    /// Returns the cluster at the moment of the verdict, and what its leader then publishes. Both are the
    /// same for each call.
    fn replay(&self) -> (Bench, Situation) {
        let mut bench = self.healthy_cluster();
        for fault in &self.faults {
            match *fault {
                Fault::Down(node) => bench.stop(node),
                Fault::Deaf(node) => self.nodes().iter().for_each(|from| bench.cut(*from, node)),
                Fault::Mute(node) => self.nodes().iter().for_each(|to| bench.cut(node, *to)),
                Fault::OneWay(from, to) => bench.cut(from, to),
                Fault::Cut(one, other) => {
                    bench.cut(one, other);
                    bench.cut(other, one);
                }
                Fault::FullDisk(node) => bench.tell(node, Event::Space(Space::Full)),
                Fault::HangingDisk(_) => bench.slow_disks(&self.hanging_disks()),
                Fault::DamagedLog(node) => {
                    let log = Some(Damage { file: "log".into(), offset: 0, what: "garbage" });
                    let found = BackgroundEvent::Probed(Found { log, ..Found::default() });
                    bench.tell(node, Event::Background(found));
                }
            }
        }
        if let Some(leader) = leader(&bench).filter(|_| self.is_written) {
            bench.submit(leader, vec![command(&"a".repeat(SMALL_BUDGET as usize))]);
        }
        let mut monitors = BTreeMap::new();
        for _ in 0..SETTLING / LOOK_INTERVAL {
            bench.run_for(LOOK_INTERVAL);
            for node in bench.running() {
                let server = bench.server(node);
                let facts = PollInputs { evidence: server.evidence(), ..PollInputs::default() };
                let warnings = monitors
                    .entry(node)
                    .or_insert_with(|| Warnings::new(server.replica().config.election));
                warnings.poll(bench.now(), &mut server.status(), &facts, &PeerRegistry::default());
            }
        }
        let situation = match leader(&bench) {
            Some(leader) => Situation::clone(monitors[&leader].situation().unwrap()),
            None => Situation {
                membership: bench.server(1).status().membership,
                leader: None,
                healthy: Vec::new(),
                evidence: Evidence::default(),
            },
        };
        (bench, situation)
    }

    /// Returns whether writes succeed again after these nodes have stopped, while the disks of the
    /// `doubted` nodes hang.
    fn survives(&self, stopped: &[u64], doubted: &[u64]) -> bool {
        let (mut bench, _) = self.replay();
        bench.slow_disks(&[&self.hanging_disks(), doubted].concat());
        for node in stopped {
            bench.stop(*node);
            if self.seed.is_multiple_of(2) {
                bench.close_connections(*node);
            }
        }
        let has_majority = |bench: &Bench| {
            2 * bench.running().iter().filter(|node| **node <= self.voters).count() as u64
                > self.voters
        };
        has_majority(&bench) && (0..FAILOVER / PROMPTLY).any(|_| succeeds(&mut bench, command("b")))
    }

    /// Returns the sets of this many voters.
    fn sets_of(&self, count: i64) -> impl Iterator<Item = Vec<u64>> {
        let sets =
            (0..1u32 << self.voters).filter(move |bits| i64::from(bits.count_ones()) == count);
        sets.map(|bits| (1..=self.voters).filter(|node| bits >> (node - 1) & 1 == 1).collect())
    }

    /// Returns a claim of the verdict that does not hold.
    fn false_claim(&self, verdict: &ClusterVerdict, present: &Present) -> Option<String> {
        if verdict.obstacle.is_none() && verdict.copies > present.copies {
            return Some(format!("a write gets {} copies", present.copies));
        }
        if (verdict.obstacle.is_none() && !present.writes)
            || (verdict.serves_reads && !present.reads)
        {
            return Some(format!("in fact: {present:?}"));
        }
        let singles = verdict.dispensable.iter().map(|node| vec![node.0]);
        let mut failures = Vec::from_iter(singles.chain(self.sets_of(verdict.survives)));
        failures.retain(|nodes| !nodes.is_empty() && verdict.obstacle.is_none());
        failures.sort();
        failures.dedup();
        let fatal = failures.into_iter().find(|nodes| !self.survives(nodes, &[]))?;
        Some(format!("writes stop without {fatal:?}"))
    }

    /// Returns whether the cluster survives a failure that the verdict does not allow.
    fn survives_more(&self, verdict: &ClusterVerdict, doubted: &[u64]) -> bool {
        let is_essential = |node: &u64| !verdict.dispensable.contains(&NodeId(*node));
        let survives = |nodes: Vec<u64>| self.survives(&nodes, doubted);
        verdict.obstacle.is_none()
            && (self.nodes().into_iter().filter(is_essential).any(|node| survives(vec![node]))
                || (verdict.survives > 0 && self.sets_of(verdict.survives + 1).all(survives)))
    }
}

/// What a cluster does right after the verdict.
#[derive(Debug)]
struct Present {
    reads: bool,
    writes: bool,
    copies: usize,
}

impl Present {
    fn try_out(case: &Case, bench: &mut Bench) -> Present {
        let (reads, writes) = (succeeds(bench, query("q")), succeeds(bench, command("b")));
        let Some(leader) = leader(bench).filter(|_| writes) else {
            return Present { reads, writes, copies: 0 };
        };
        let index = bench.server(leader).replica().commit_index();
        let keeps = |node: &u64| {
            let replica = bench.server(*node).replica();
            replica.log().durable_index() >= index
                && !(case.is_witness(*node) && replica.witness_discard_index() >= index)
        };
        Present { reads, writes, copies: bench.running().into_iter().filter(keeps).count() }
    }

    fn exceeds(&self, verdict: &ClusterVerdict) -> bool {
        (self.reads && !verdict.serves_reads) || (self.writes && verdict.obstacle.is_some())
    }
}

/// Returns the running leader of the newest term.
fn leader(bench: &Bench) -> Option<u64> {
    let leaders = bench.running().into_iter().filter(|node| bench.leader_among(&[*node]).is_some());
    leaders.max_by_key(|node| bench.server(*node).replica().term())
}

/// Sends a request to the leader, if there is one, and returns whether it succeeds promptly.
fn succeeds(bench: &mut Bench, request: Operation) -> bool {
    let token = leader(bench).map(|leader| bench.submit(leader, vec![request]));
    bench.run_for(PROMPTLY);
    matches!(token.and_then(|token| bench.outcome(token)), Some(Outcome::Done { .. }))
}

fn check_situations(count: u64) {
    let (mut optimistic, mut pessimistic, mut needless) = (Vec::new(), 0, Vec::new());
    for case in (0..count).map(Case::draw) {
        let (mut bench, situation) = case.replay();
        let links = situation.evidence.broken_links.iter();
        let cut_off = links.filter(|(from, _)| Some(*from) == situation.leader).map(|(_, to)| to);
        let doubted = Vec::from_iter(cut_off.chain(&situation.evidence.unsound).map(|node| node.0));
        let verdict = situation.verdict();
        let present = Present::try_out(&case, &mut bench);
        if let Some(claim) = case.false_claim(&verdict, &present) {
            optimistic
                .push(format!("{case:?}, led by {:?}: {verdict:?}, but {claim}", leader(&bench)));
        } else if present.exceeds(&verdict) || case.survives_more(&verdict, &[]) {
            pessimistic += 1;
            if present.exceeds(&verdict) || case.survives_more(&verdict, &doubted) {
                needless.push(format!("{case:?}, led by {:?}: {verdict:?}", leader(&bench)));
            }
        }
    }
    println!(
        "{count} situations: {} optimistic verdicts, {pessimistic} pessimistic ones, {} of them needlessly",
        optimistic.len(),
        needless.len()
    );
    needless.iter().for_each(|line| println!("needlessly pessimistic: {line}"));
    assert!(optimistic.is_empty(), "{}", optimistic.join("\n"));
    assert!(20 * needless.len() as u64 <= count);
}

/// `VERDICT_TRIALS` sets the number of situations.
#[test]
fn no_verdict_is_optimistic_and_few_are_needlessly_pessimistic() {
    check_situations(std::env::var("VERDICT_TRIALS").map_or(40, |count| count.parse().unwrap()));
}
