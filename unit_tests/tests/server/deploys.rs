//! Seeded deploys of a second program, under kills, partitions and membership changes, also with a
//! witness. No node may serve another state than was acknowledged (`docs/internals/deploys.md`).
//!
//! `DEPLOY_SEEDS=1000..1500` runs other seeds.

mod checks;
mod ledger;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use messages::{Learner, Level, NodeId, NodeKind, Operation};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use servers::group::admin::requests::Order;
use servers::group::api::{Outcome, Token};
use servers::group::requests::pending::{Grouping, Placement};
use servers::group::server::{Event, ServerSettings};
use servers::machine::hooks::Versioned;
use states::Micros;
use unit_tests::driver::Cluster;

use self::ledger::{Edit, INSTALLED, Ledger, REFUSED, Release};

const STEPS: usize = 30;
const WITNESS: u64 = 3;

struct Deploy {
    cluster: Cluster<Ledger>,
    releases: [Release; 2],
    size: u64,
    data_nodes: Vec<u64>,
    last_id: u8,
    last_read: u64,
    writes: Vec<(u8, Token)>,
    /// The reads under way, each with the writes that were answered before it began.
    reads: Vec<(Token, BTreeMap<u8, bool>)>,
    /// Whether each answered write was accepted.
    answered: BTreeMap<u8, bool>,
    /// The longest state that a node has served.
    served: Bytes,
    history: Vec<String>,
}

impl Deploy {
    fn new(new: Release, size: u64, has_witness: bool) -> Deploy {
        let old = Release { edit: Edit::None, version: 1, ..new };
        INSTALLED.set(old);
        let settings = ServerSettings { version: 1, ..ServerSettings::default() };
        let mut cluster = Cluster::favoring_node_1(size, Level::NEWEST, &settings);
        cluster.perform_tasks(true);
        if has_witness {
            cluster.node(WITNESS).setup.settings.kind = NodeKind::Witness;
            cluster.restart(WITNESS);
        }
        cluster.run_for(2_000);
        Deploy {
            cluster,
            releases: [old, new],
            size,
            data_nodes: (1..=size).filter(|id| !has_witness || *id != WITNESS).collect(),
            last_id: 0,
            last_read: 1 << 32,
            writes: Vec::new(),
            reads: Vec::new(),
            answered: BTreeMap::new(),
            served: Bytes::new(),
            history: vec![format!("{new:?}, {size} nodes, witness: {has_witness}")],
        }
    }

    fn note(&mut self, step: String) {
        self.history.push(format!("{} ms: {step}", self.cluster.now().0 / 1_000));
    }

    fn is_running(&self, id: u64) -> bool {
        self.cluster.running().contains(&id)
    }

    fn write(&mut self, at: u64) {
        self.last_id += 1;
        if self.cluster.machine(at).refuse_if_unreadable(&[self.last_id]).is_some() {
            self.last_id += 1; // a program can read what it proposes
        }
        self.note(format!("write {} at {at}", self.last_id));
        let token = self.cluster.submit(at, vec![Operation::Command(vec![self.last_id].into())]);
        self.writes.push((self.last_id, token));
    }

    fn read(&mut self, at: u64) -> Token {
        self.last_read += 1;
        let (token, arrived) = (Token(self.last_read), self.cluster.now());
        let operations = vec![Operation::Query(Bytes::new())];
        let batch = servers::group::api::Batch { arrived, operations, stale: None };
        let (placement, grouping) = (Placement::Here, Grouping::Atomic);
        self.cluster.tell(at, Event::Batch { token, batch, placement, grouping });
        self.reads.push((token, self.answered.clone()));
        token
    }

    /// Lets time pass, and checks all that the nodes have answered meanwhile.
    fn run_for(&mut self, millis: u64) {
        self.cluster.run_for(millis);
        let reply = |token| match self.cluster.outcome(token) {
            Some(Outcome::Done { replies, .. }) => Some(replies[0].clone()),
            _ => None,
        };
        let answered =
            self.writes.iter().filter_map(|(id, it)| Some((*id, reply(*it)? != REFUSED)));
        self.answered.extend(answered);
        for (token, answered) in &self.reads {
            let Some(rows) = reply(*token) else { continue };
            let ids = BTreeSet::from_iter(rows.iter().step_by(2));
            let history = &self.history;
            let is_as_answered = |(id, is_accepted): (&u8, &bool)| ids.contains(id) == *is_accepted;
            assert!(
                answered.iter().all(is_as_answered),
                "{ids:?} after {answered:?}: {history:#?}"
            );
            let is_one_history = rows.starts_with(&self.served) || self.served.starts_with(&rows);
            assert!(is_one_history, "{:?} after {:?}: {history:#?}", &rows[..], &self.served[..]);
            self.served = std::cmp::max_by_key(rows, self.served.clone(), Bytes::len);
        }
        self.reads.retain(|(token, _)| self.cluster.outcome(*token).is_none());
        for id in self.cluster.running() {
            if self.cluster.server(id).applier().check().is_err() {
                self.note(format!("node {id} ends, since it is outdated"));
                self.cluster.stop(id);
            }
        }
    }

    fn start(&mut self, id: u64, release: usize) {
        self.note(format!("start node {id} with release {release}"));
        if self.cluster.server(id).self_check().versions.applied > self.releases[release].version {
            return self.cluster.stop(id); // its start would be refused
        }
        INSTALLED.set(self.releases[release]);
        self.cluster.node(id).setup.settings.version = self.releases[release].version;
        self.cluster.restart(id);
    }

    /// Returns what the stop has reported.
    fn stop_cleanly(&mut self, id: u64) -> Option<String> {
        self.note(format!("stop node {id}"));
        for step in 0.. {
            if !self.is_running(id) {
                return None;
            }
            let server = self.cluster.server_mut(id);
            server.prepare_for_shutdown();
            server.stop_accepting_requests();
            let is_saved = (server.is_drained() || step > 350) && server.save_state();
            self.cluster.turn(id);
            self.cluster.complete_writes(id);
            if is_saved {
                break;
            }
            assert!(step < 2_000, "node {id} does not stop: {:#?}", self.history);
            self.run_for(10);
        }
        let failure = self.cluster.server(id).stop_failure();
        self.cluster.stop(id);
        self.cluster.close_connections(id);
        failure
    }

    /// Makes a voter a learner, or a learner a voter.
    fn change_members(&mut self, id: u64) {
        let Some(leader) = self.cluster.leader_among(&self.cluster.running()) else { return };
        let present = self.cluster.server(leader).replica().membership().clone();
        let (node, mut voters) = (NodeId(id), present.voters.clone());
        let learner = Learner { node, joins: false, replaces: BTreeSet::new() };
        let is_demoted = voters.len() > 3 && voters.remove(&node);
        if present.is_joint() || !(is_demoted || voters.insert(node)) {
            return;
        }
        self.note(format!("make node {id} a {}", if is_demoted { "learner" } else { "voter" }));
        let mut wanted = present.towards(voters);
        wanted.learners = BTreeSet::from_iter(is_demoted.then_some(learner));
        self.cluster.server_mut(leader).administer(Order::Change(Arc::new(wanted)));
    }

    fn take_random_step(&mut self, random: &mut StdRng) {
        let (id, other) = (random.random_range(1..=self.size), random.random_range(1..=self.size));
        let release = usize::from(random.random_bool(0.75));
        match random.random_range(0..12) {
            _ if !self.is_running(id) => self.start(id, release),
            0 => drop(self.stop_cleanly(id)),
            1 => {
                self.stop_cleanly(id);
                self.start(id, release);
            }
            2 => {
                self.note(format!("kill node {id}"));
                self.cluster.stop(id);
            }
            3 => self.start(id, release),
            4 => {
                self.note(format!("isolate node {id}"));
                self.cluster.isolate(id);
            }
            5 => {
                self.note(format!("cut {id} to {other}"));
                self.cluster.cut(id, other);
            }
            6 | 7 => {
                self.note("heal".to_owned());
                self.cluster.heal();
            }
            8 if self.data_nodes.contains(&id) => self.change_members(id),
            _ => {}
        }
        for id in self.data_nodes.clone() {
            if self.is_running(id) && random.random_bool(0.4) {
                self.write(id);
            }
        }
        self.run_for(*[0, 1, 30, 300, 1_500].choose(random).unwrap());
        for id in self.data_nodes.clone() {
            if self.is_running(id) {
                self.read(id);
            }
        }
        self.run_for(0);
    }

    /// Returns whether all data nodes answer a read within some seconds.
    fn all_serve(&mut self) -> bool {
        (0..8).any(|_| {
            self.run_for(1_000);
            let tokens =
                Vec::from_iter(self.data_nodes.clone().into_iter().map(|id| self.read(id)));
            self.run_for(500);
            tokens.iter().all(|it| matches!(self.cluster.outcome(*it), Some(Outcome::Done { .. })))
        })
    }

    /// Finds programs with which all nodes serve, and then replaces them after clean stops.
    fn roll_out(&mut self) {
        self.cluster.heal();
        let choices = (0..1 << self.size).rev();
        let is_back = choices.into_iter().any(|choice| {
            (1..=self.size).for_each(|id| self.start(id, (choice >> (id - 1)) & 1));
            self.all_serve()
        });
        assert!(is_back, "no programs bring the nodes back: {:#?}", self.history);
        for id in 1..=self.size {
            self.stop_cleanly(id);
            self.start(id, 1);
            assert!(self.all_serve(), "the rollout is blocked: {:#?}", self.history);
        }
    }

    fn has_been_repaired(&self) -> bool {
        let is_repaired = |id| self.cluster.server(id).repaired_difference().is_some();
        self.cluster.running().into_iter().any(is_repaired)
    }
}

fn run(seed: u64) {
    use Edit::{BranchedFix, Fee, NewField, Reworded, Unreadable, Validator};
    let random = &mut StdRng::seed_from_u64(seed);
    let edits = [Edit::None, NewField, BranchedFix, Reworded, Validator, Fee, Unreadable];
    let edit = edits[seed as usize % edits.len()];
    let version = if edit == BranchedFix { 2 } else { random.random_range(1..=2) };
    // After a kill, a large state is only promised up to its last check. `checks` covers those.
    let is_cheap = edit == Fee || random.random();
    let (size, has_witness) =
        *[(1, false), (3, false), (3, true), (4, false)].choose(random).unwrap();
    let mut deploy = Deploy::new(Release { edit, version, is_cheap }, size, has_witness);
    deploy.note(format!("seed {seed}"));
    let is_harmless = matches!(edit, Edit::None | NewField | BranchedFix);
    for step in 0..=STEPS {
        if step < STEPS {
            deploy.take_random_step(random)
        } else {
            deploy.roll_out()
        }
        assert!(!is_harmless || !deploy.has_been_repaired(), "repaired: {:#?}", deploy.history);
    }
}

#[test]
fn no_deploy_changes_what_was_acknowledged() {
    let seeds = std::env::var("DEPLOY_SEEDS").unwrap_or_else(|_| "0..56".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    let failed =
        Vec::from_iter(seeds.filter(|seed| std::panic::catch_unwind(|| run(*seed)).is_err()));
    assert_eq!(failed, [0; 0], "these seeds have failed");
}

#[test]
fn a_leader_with_corrupt_memory_is_repaired_instead_of_its_followers() {
    let release = Release { edit: Edit::None, version: 1, is_cheap: true };
    let mut deploy = Deploy::new(release, 3, false);
    deploy.write(1);
    deploy.run_for(100);
    deploy.cluster.machine(1).rows.borrow_mut()[1] ^= 1;
    deploy.write(1);
    deploy.cluster.run_for(3_000);
    assert!(deploy.all_serve());
    assert_eq!(deploy.served[..], [1, 2, 2, 2]);
}

#[test]
fn corrupt_memory_in_an_idle_cluster_is_repaired_beside_a_witness() {
    for (corrupt, is_cheap, has_learner) in
        (0..8).map(|case| (1 + case % 2, case & 2 > 0, case & 4 > 0))
    {
        let release = Release { edit: Edit::None, version: 1, is_cheap };
        let mut deploy = Deploy::new(release, 3 + u64::from(has_learner), true);
        for id in (1..=deploy.size).rev() {
            deploy.cluster.node(id).setup.settings.verify_every = Micros(1_000_000);
            deploy.cluster.restart(id);
        }
        deploy.run_for(5_000);
        if has_learner {
            deploy.change_members(4); // it holds data, but cannot help to outvote anybody
        }
        deploy.write(1);
        deploy.run_for(3_000);
        deploy.cluster.machine(corrupt).rows.borrow_mut()[1] ^= 1;
        deploy.cluster.run_for(10_000);
        for &id in &deploy.data_nodes {
            let rows = deploy.cluster.machine(id).rows.borrow();
            assert_eq!(*rows, [1, 2], "node {id}, after a flip at {corrupt}: {:?}", deploy.history);
        }
    }
}

#[test]
fn a_rise_of_the_version_right_after_a_start_is_followed_by_a_snapshot() {
    let mut deploy =
        Deploy::new(Release { edit: Edit::None, version: 2, is_cheap: true }, 1, false);
    deploy.start(1, 1);
    deploy.run_for(1_000);
    let server = deploy.cluster.server(1);
    assert_eq!(server.self_check().versions.applied, 2);
    assert_eq!(server.snapshot().unwrap().position, server.replica().log().last());
}

#[test]
fn the_old_version_leads_during_a_rollout_unless_its_disk_is_slow() {
    let mut deploy =
        Deploy::new(Release { edit: Edit::None, version: 2, is_cheap: true }, 3, false);
    deploy.write(1);
    for node in [2, 3] {
        deploy.stop_cleanly(node);
        deploy.start(node, 1);
        deploy.run_for(2_000);
    }
    let cluster = &mut deploy.cluster;
    cluster.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    cluster.run_for(1_000);
    assert_eq!(cluster.leader_among(&[1, 2, 3]), Some(1));

    let before = cluster.server(2).replica().term();
    cluster.slow_disks(&[1]);
    for step in 0..200 {
        cluster.submit(2, vec![Operation::Command(vec![step + 2].into())]);
        cluster.run_for(100);
        if step % 4 == 0 {
            cluster.complete_writes(1);
        }
    }
    assert_eq!(cluster.server(2).replica().term(), before.next());
    // A transfer that fails leaves the term unchanged, but holds back writes meanwhile.
    let leader = cluster.leader_among(&[2, 3]).expect("a node of the new version leads");
    let results = cluster.server_mut(leader).finished_admin_requests();
    assert!(results.iter().all(|(_, result)| result.is_ok()), "{results:?}");
}

#[test]
fn a_witness_keeps_the_outcomes_for_a_node_that_was_down() {
    let release = Release { edit: Edit::Validator, version: 1, is_cheap: false };
    let mut deploy = Deploy::new(release, 3, true);
    deploy.stop_cleanly(2);
    deploy.write(1);
    deploy.run_for(3_000);
    assert_eq!(deploy.answered, [(1, true)].into());
    deploy.cluster.stop(1);
    deploy.start(2, 1);
    deploy.run_for(5_000);
    let read = deploy.read(2);
    deploy.run_for(15_000);
    assert!(!matches!(deploy.cluster.outcome(read), Some(Outcome::Done { .. })));
    deploy.start(1, 0);
    assert!(deploy.all_serve());
}
