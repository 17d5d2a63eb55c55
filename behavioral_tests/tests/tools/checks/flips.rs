//! Tests of what must follow a flipped bit that a snapshot has carried to a majority.

use messages::Level;

use super::*;

/// Flips a bit of the leader of three nodes, whose snapshot then fills a lagging follower.
fn after_a_copy_of_wrong_data(verify_every: u64) -> World<impl Workload> {
    let mut world = calm_world(move |conditions| {
        (conditions.first_level, conditions.verify_every) = (Level::NEWEST, verify_every);
        (conditions.snapshot_bytes, conditions.kept_bytes, conditions.pinned_bytes) = (2_000, 0, 0);
    });
    world.run_until(3 * SECOND, |_| false).expect("a healthy start");
    let leader = world.nodes.iter().position(Node::is_leader).expect("a leader");
    let lagging = (leader + 1) % 3;
    world.asked = vec![leader];
    isolate(&mut world, lagging);
    // An even number shows only in deep digests.
    world.nodes[leader].flip(2).expect("the leader runs");
    world.run_until(3 * SECOND, |_| false).expect("no violation");
    world.repair_links();
    let is_copied = world.run_until(3 * SECOND, |world| !world.nodes[lagging].has_right_data());
    assert_eq!(is_copied, Ok(true));
    world.conditions.think = SECOND;
    world
}

/// Runs on until the only node with the right data is suspect.
fn with_an_outnumbered_node() -> World<impl Workload> {
    let mut world = after_a_copy_of_wrong_data(10 * SECOND);
    let is_outnumbered = |node: &Node<_>| node.is_suspect() && node.has_right_data();
    let is_found = world.run_until(15 * SECOND, |world| world.nodes.iter().any(is_outnumbered));
    assert_eq!(is_found, Ok(true));
    world
}

#[test]
#[ignore = "slow"]
fn a_flip_that_a_majority_has_copied_is_left_to_a_person() {
    assert_eq!(with_an_outnumbered_node().await_healing(0), Ok(()));
}

/// Damages the log of the follower that is not suspect. It cannot heal: only the leader is healthy.
fn with_damage_beside_a_suspect() -> (World<impl Workload>, usize) {
    let mut world = with_an_outnumbered_node();
    let follower = world.nodes.iter().position(|it| !it.is_suspect() && !it.is_leader());
    let follower = follower.expect("a second follower");
    // A flip may hit a snapshot or a segment that is about to go, which does no harm.
    let is_damaged = (0..10).any(|_| {
        world.flip_at(follower, true);
        let is_found = world.run_until(15 * SECOND, |it| it.nodes[follower].needs_repair());
        is_found.expect("no violation")
    });
    assert!(is_damaged);
    (world, follower)
}

#[test]
#[ignore = "slow"]
fn a_person_heals_a_damaged_node_beside_a_suspect_one() {
    let (mut world, _) = with_damage_beside_a_suspect();
    assert_eq!(world.heal_flips(), Ok(()));
}

#[test]
#[ignore = "slow"]
fn a_person_heals_a_node_that_cannot_start_beside_a_suspect_one() {
    let (mut world, damaged) = with_damage_beside_a_suspect();
    world.kill(damaged).expect("no violation");
    assert_eq!(world.call_all_back(), Ok(()));
}

#[test]
#[ignore = "slow"]
fn a_copied_flip_must_be_reported() {
    refuses(after_a_copy_of_wrong_data(0).await_healing(0), "stays so");
}

#[test]
#[ignore = "slow"]
fn earlier_snapshots_excuse_no_flip() {
    let mut world = after_a_copy_of_wrong_data(10 * SECOND);
    // The follower may need a second snapshot for what it has missed during the first.
    world.run_until(SECOND, |_| false).expect("no violation");
    refuses(world.await_healing(world.snapshots_installed()), "stays so");
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_far_behind_catches_up_before_the_last_flip() {
    let mut world = calm_world(|conditions| {
        (conditions.first_level, conditions.verify_every) = (Level::NEWEST, SECOND);
        (conditions.window, conditions.append_bytes, conditions.snapshot_bytes) = (1, 1, u64::MAX);
        (conditions.delay, conditions.think) = (5_000, 1_000);
    });
    world.run_until(3 * SECOND, |_| false).expect("a healthy start");
    let leader = world.nodes.iter().position(Node::is_leader).expect("a leader");
    let lagging = (leader + 1) % 3;
    world.asked = vec![leader];
    isolate(&mut world, lagging);
    let is_behind = world.run_until(60 * SECOND, |world| world.entries_behind() > 1_000);
    assert_eq!(is_behind, Ok(true));
    // After a restart a node must be confirmed again.
    world.kill((leader + 2) % 3).expect("no violation");
    world.repair_links();
    world.run_until(2 * SECOND, |_| false).expect("no violation");
    world.conditions.think = SECOND;

    world.let_all_compare().expect("no violation");
    world.flip_at(lagging, false);
    assert_eq!(world.await_healing(world.snapshots_installed()), Ok(()));
}
