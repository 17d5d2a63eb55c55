//! Tests of the simulator's checks: each must refuse a bad history, and accept a similar one that is right.

use bytes::Bytes;
use messages::{Entry, Item, LogIndex, LogPosition, LogTime, NodeId, Payload, Term};
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use states::Log;

use simulation::checks::{SafetyChecker, Violation};
use simulation::node::Node;
use simulation::recording_machine::Recorder;
use simulation::settings::Conditions;
use simulation::workload::Workload;
use simulation::{Plan, Simulation, World};

mod answers;
mod damage;
mod disks;
mod flips;
mod leases;
mod links;
mod logs;
mod lost_disks;
mod members;
mod message_checks;
mod node_checks;
mod once;
mod pauses;
mod recovery;
mod stickiness;

const SECOND: u64 = 1_000_000;
const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn command(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

/// An entry with one command.
fn entry(index: u64, term: u64, number: u64) -> Entry {
    Entry {
        position: LogPosition { term: Term(term), index: LogIndex(index) },
        time: LogTime(0),
        payload: Payload::Batch([Item::Command(command(number))].into()),
    }
}

fn log(entries: &[Entry]) -> Log {
    Log::recovered(entries.to_vec())
}

/// Checks that saw these entries committed.
fn committed(entries: &[Entry]) -> SafetyChecker<Count> {
    let mut checks = nothing_yet();
    commit(&mut checks, entries).expect("a good history");
    checks
}

fn commit(checks: &mut SafetyChecker<Count>, entries: &[Entry]) -> Result<(), Violation> {
    let term = entries.last().map_or(Term(1), |entry| entry.position.term);
    checks.on_commit(term, &log(entries), LogIndex(0), LogIndex(entries.len() as u64))
}

/// A state machine that counts its commands.
#[derive(Default)]
struct Count(u64);

impl StateMachine for Count {
    fn apply(&mut self, _: Applied, _: &[u8], reply: &mut Vec<u8>) {
        self.0 += 1;
        reply.extend_from_slice(&self.0.to_le_bytes());
    }

    fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
        reply.extend_from_slice(&self.0.to_le_bytes());
    }

    fn fresh(&self) -> Count {
        Count::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.0.to_le_bytes().to_vec())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let number = chunk.first_chunk().ok_or(Unreadable("a number of eight bytes"))?;
        self.0 = u64::from_le_bytes(*number);
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.0
    }
}

/// Three nodes that are yet to start, without faults. `adjust` sets what the test relies on.
fn calm_world(adjust: impl FnOnce(&mut Conditions)) -> World<impl Workload> {
    let plan = Plan { nodes: Some(3), ..Plan::new(1, 0) };
    let mut world = World::new(Simulation::of(Count::default), &plan, false);
    world.conditions = Conditions { election: 300_000, ..world.conditions.without_faults() };
    adjust(&mut world.conditions);
    world.flipping = false;
    for node in &mut world.nodes {
        *node = Node::bootstrap(&world.cluster, &world.conditions, node.id, 0);
    }
    world
}

fn isolate(world: &mut World<impl Workload>, node: usize) {
    let links = world.network.all().filter(|link| link.0 == node || link.1 == node).collect();
    world.network.cut(links);
}

fn nothing_yet() -> SafetyChecker<Count> {
    SafetyChecker::new(Count::default(), servers::group::apply::sessions::Limits::default())
}

/// The replies of a [`Recorder`] to these commands.
fn answers(numbers: &[u64]) -> Vec<Bytes> {
    let mut machine = Recorder::new(Count::default());
    let at = Applied { index: LogIndex(1), place: 0, time: LogTime(0) };
    let mut answer = |number: &u64| {
        let mut reply = Vec::new();
        machine.apply(at, &command(*number), &mut reply);
        Bytes::from(reply)
    };
    numbers.iter().map(&mut answer).collect()
}

#[track_caller]
fn refuses(verdict: Result<(), Violation>, word: &str) {
    let violation = verdict.expect_err("a bad history");
    assert!(violation.contains(word), "refused, but for another reason: {violation}");
}
