//! What an embedding application needs of a server: batches that are bound to a term or a node, and
//! versions.

use messages::{Level, Operation};
use servers::group::api::{Batch, NodeRefusal, Outcome, Token};
use servers::group::requests::pending::{Grouping, Placement};
use servers::group::server::{Event, ServerSettings};

use crate::bench::{Bench, command};
use crate::requests::done;

fn submit(bench: &mut Bench, at: u64, placement: Placement, operations: Vec<Operation>) -> Token {
    let arrived = bench.now();
    let (token, batch) = (Token(arrived.0), Batch { arrived, operations, stale: None });
    bench.tell(at, Event::Batch { token, batch, placement, grouping: Grouping::Atomic });
    bench.run_for(1);
    token
}

#[test]
fn a_deposed_leaders_decision_never_reaches_its_successor() {
    let mut bench = Bench::newest(3);
    let term = Placement::InTerm(bench.server(1).leadership().term);
    let timely = submit(&mut bench, 1, term, vec![command("timely")]);
    done(bench.outcome(timely));
    bench.isolate(1);
    let cut_off = submit(&mut bench, 1, term, vec![command("cut off")]);
    bench.run_for(1_500);
    bench.heal();
    bench.run_for(500);
    let late = submit(&mut bench, 1, term, vec![command("late")]);
    assert_eq!(
        [cut_off, late].map(|token| bench.outcome(token)),
        [Some(&Outcome::Refused(NodeRefusal::Deposed)); 2]
    );
    assert_eq!(bench.machine(1).commands, ["timely"]);
}

#[test]
fn a_barrier_waits_for_its_own_node() {
    let mut bench = Bench::newest(3);
    bench.server_mut(3).apply_backpressure(true);
    bench.submit(1, vec![command("a")]);
    bench.run_for(10);
    let expired = submit(&mut bench, 3, Placement::Here, Vec::new());
    bench.run_for(15_000);
    assert_eq!(bench.outcome(expired), Some(&Outcome::Refused(NodeRefusal::Behind)));
    let barrier = submit(&mut bench, 3, Placement::Here, Vec::new());
    bench.run_for(1_000);
    assert_eq!((bench.machine(3).commands.len(), bench.outcome(barrier)), (0, None));
    bench.server_mut(3).apply_backpressure(false);
    bench.run_for(100);
    assert!(matches!(bench.outcome(barrier), Some(Outcome::Done { .. })));
    assert_eq!(bench.machine(3).commands, ["a"]);
}

fn application(size: u64) -> Bench {
    let settings = ServerSettings { version: 1, ..ServerSettings::default() };
    let mut bench = Bench::at_level(size, Level::NEWEST, &settings);
    bench.perform_tasks(true);
    bench
}

/// Restarts a node with a version, and returns the version that its log reaches.
fn upgrade(bench: &mut Bench, id: u64, version: u32) -> u32 {
    bench.node(id).setup.settings.version = version;
    bench.restart(id);
    bench.run_for(4_000);
    bench.server(id).self_check().versions.applied
}

#[test]
fn the_version_rises_to_the_lowest_of_all_members() {
    let mut bench = application(3);
    let steps = [(1, 3), (2, 3), (3, 1), (3, 2), (3, 4)];
    assert_eq!(steps.map(|(id, version)| upgrade(&mut bench, id, version)), [1, 1, 1, 2, 3]);
}

#[test]
fn a_member_that_is_down_may_return_with_any_version() {
    let mut bench = application(5);
    for id in 1..=4 {
        upgrade(&mut bench, id, 2);
    }
    bench.stop(4);
    bench.run_for(4_000);
    assert_eq!(upgrade(&mut bench, 5, 2), 1);
    assert_eq!(upgrade(&mut bench, 4, 2), 2);
}

#[test]
fn an_older_program_applies_nothing_of_a_later_version() {
    let mut bench = application(3);
    bench.submit(1, vec![command("old")]);
    bench.run_for(10);
    assert_eq!([1, 2].map(|id| upgrade(&mut bench, id, 2)), [1, 1]);
    bench.perform_tasks(false); // a snapshot after the rise would refuse the start
    assert_eq!(upgrade(&mut bench, 3, 2), 2);
    bench.submit(1, vec![command("new")]);
    bench.run_for(100);
    upgrade(&mut bench, 3, 1);
    assert_eq!(bench.machine(3).commands, ["old"]);
    assert!(bench.server(3).applier().check().unwrap_err().to_string().contains("version 2"));
}
