//! Tests of the time in which clients must be answered when the faults have stopped.

use super::*;

#[derive(PartialEq)]
enum CatchesUp {
    BySingleEntries,
    BySlowSnapshot,
    Never,
}

/// Leaves a leader with one follower, which lacks 400 entries. Returns whether clients were
/// answered, and the seconds that the check took.
fn await_answers_with_a_follower_that(catches_up: CatchesUp) -> (bool, u64) {
    let plan = Plan { nodes: Some(3), ..Plan::new(1, 0) };
    let mut world = World::new(Simulation::of(Count::default), &plan, false);
    world.conditions = world.conditions.without_faults();
    (world.conditions.window, world.conditions.append_bytes) = (1, 1);
    (world.conditions.snapshot_bytes, world.conditions.election) = (u64::MAX, 300_000);
    if catches_up == CatchesUp::BySlowSnapshot {
        let conditions = &mut world.conditions;
        (conditions.snapshot_bytes, conditions.kept_bytes, conditions.pinned_bytes) = (2_000, 0, 0);
        // One snapshot of some 130 bytes must take longer than clients would otherwise get.
        (conditions.snapshot_rate, conditions.snapshot_part) = (10, 2);
    }
    world.await_leader().expect("a healthy start");
    world.run_until(SECOND, |_| false).expect("no violation");
    let leader = world.nodes.iter().position(|node| node.is_leader()).expect("a leader");
    let last = |world: &World<_>| world.nodes[leader].replica().unwrap().log().last().index.0;

    world.asked = vec![leader];
    isolate(&mut world, (leader + 1) % 3);
    let far = last(&world) + 500;
    assert_eq!(world.run_until(100 * SECOND, |world| last(world) > far), Ok(true));
    if catches_up != CatchesUp::Never {
        world.repair_links();
    }
    isolate(&mut world, (leader + 2) % 3);
    (world.conditions.delay, world.conditions.stale) = (15_000, 0);
    let begun = world.now;
    let is_served = world.await_answers(4, SECOND, |_| {}).expect("no violation");
    (is_served, (world.now - begun) / SECOND)
}

#[test]
fn a_majority_that_catches_up_gets_the_time_for_it() {
    let (is_served, seconds) = await_answers_with_a_follower_that(CatchesUp::BySingleEntries);
    assert!(is_served && seconds > 8, "served: {is_served}, after {seconds} s");
}

#[test]
fn parts_of_a_snapshot_count_as_progress() {
    let (is_served, seconds) = await_answers_with_a_follower_that(CatchesUp::BySlowSnapshot);
    assert!(is_served && seconds > 8, "served: {is_served}, after {seconds} s");
}

#[test]
fn a_backlog_that_does_not_shrink_buys_no_time() {
    assert_eq!(await_answers_with_a_follower_that(CatchesUp::Never), (false, 8));
}
