//! Tests of what the end of a run expects of nodes that have lost their disks.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, Level, Membership};
use servers::group::admin::requests::Order;

use super::*;

const LONG_APPEND: usize = 1 << 20;

/// Runs a new cluster for two seconds. Returns it with the places of its leader and its followers.
fn serving(append_bytes: usize) -> (World<impl Workload>, [usize; 3]) {
    let mut world = calm_world(move |conditions| {
        conditions.set_initial_level(Level::NEWEST);
        conditions.snapshot_bytes = u64::MAX;
        (conditions.window, conditions.append_bytes, conditions.apply_budget) =
            (1, append_bytes, 1);
        (conditions.scenario.asks_peers, conditions.scenario.replacement_interval) = (true, 0);
    });
    world.run_until(2 * SECOND, |_| false).expect("a healthy start");
    let leader = world.nodes.iter().position(Node::is_leader).expect("a leader");
    (world, [0, 1, 2].map(|step| (leader + step) % 3))
}

fn pass(world: &mut World<impl Workload>, time: u64) {
    world.run_until(time, |_| false).expect("no violation");
}

#[track_caller]
fn reach<W: Workload>(world: &mut World<W>, state: impl Fn(&World<W>) -> bool) {
    assert_eq!(world.run_until(60 * SECOND, state), Ok(true));
}

fn is_recovering(node: &Node<impl StateMachine>) -> bool {
    node.replica().is_some_and(|replica| replica.is_recovering())
}

#[test]
#[ignore = "slow"]
fn a_node_counts_once_it_has_applied_the_writes_of_its_higher_incarnation() {
    let (mut world, [leader, emptied, peer]) = serving(1);
    world.asked = vec![leader];
    pass(&mut world, 20 * SECOND);
    world.asked.clear();
    // Two incarnations end before they count, so peers remember them only until they restart.
    for _ in 0..2 {
        world.empty_disk(emptied, world.now).expect("no violation");
        reach(&mut world, |world| world.nodes[emptied].is_up());
        world.asked = vec![emptied];
        pass(&mut world, SECOND / 4);
        world.asked.clear();
        assert!(is_recovering(&world.nodes[emptied]));
    }
    let higher = world.nodes[emptied].incarnation();
    world.empty_disk(emptied, world.now + 4 * SECOND).expect("no violation");
    pass(&mut world, SECOND);
    world.conditions.append_bytes = LONG_APPEND; // so it is trusted before it has applied all
    [leader, peer].into_iter().try_for_each(|node| world.kill(node)).expect("no violation");
    reach(&mut world, |world| world.nodes[emptied].is_intact());
    assert!(world.nodes[emptied].incarnation() < higher);

    reach(&mut world, |world| world.nodes[emptied].incarnation() > higher);
    assert!(!is_recovering(&world.nodes[emptied]));
}

fn change_members(world: &mut World<impl Workload>, voters: &[usize], learners: &[usize]) {
    let mut members = Membership::of(voters.iter().map(|voter| world.nodes[*voter].id));
    for node in learners.iter().map(|learner| world.nodes[*learner].id) {
        members.learners.insert(Learner { node, joins: false, replaces: BTreeSet::new() });
    }
    pass(world, SECOND); // a leader refuses the change while one of the next voters lags
    world.administer(Order::Change(Arc::new(members.clone())));
    pass(world, 2 * SECOND);
    assert_eq!(world.members().expect("a leader").voters, members.voters);
}

/// Restarts a node on the copy of its disk, which only these hosts can tell to be older. Returns
/// whether it votes again before an operator empties it.
#[track_caller]
fn comes_back_by_itself(mut world: World<impl Workload>, copied: usize, informants: u32) -> bool {
    world.kill(copied).expect("no violation");
    world.nodes[copied].take_older_disk(informants);
    let begun = world.now;
    assert_eq!(world.call_all_back(), Ok(()));
    world.now < begun + 60 * SECOND
}

#[test]
fn an_older_copy_of_a_learner_calls_its_informant() {
    let (mut world, [leader, copied, informant]) = serving(LONG_APPEND);
    world.asked.clear();
    change_members(&mut world, &[leader, informant], &[copied]);
    world.nodes[copied].copy_disk();
    world.kill(copied).expect("no violation");
    pass(&mut world, 3 * SECOND);
    assert!(comes_back_by_itself(world, copied, 1 << informant));
}

#[test]
fn an_older_copy_is_called_by_an_informant_that_has_joined_since() {
    let (mut world, [leader, copied, informant]) = serving(LONG_APPEND);
    world.asked.clear();
    change_members(&mut world, &[leader, copied], &[]);
    world.nodes[copied].copy_disk();
    world.call_all_back().expect("the informant is added");
    pass(&mut world, SECOND); // until the informant has heard how far the other log reaches
    assert!(comes_back_by_itself(world, copied, 1 << informant));
}

#[test]
fn an_older_copy_without_an_informant_is_emptied() {
    let (mut world, [leader, copied, other]) = serving(LONG_APPEND);
    world.asked.clear();
    change_members(&mut world, &[leader, other], &[copied]);
    world.nodes[copied].copy_disk();
    assert!(!comes_back_by_itself(world, copied, 0));
}
