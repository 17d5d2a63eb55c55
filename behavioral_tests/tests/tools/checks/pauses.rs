//! Tests of simulated pauses, which delay events and must lose none that have arrived.

use super::Count;
use simulation::{Plan, Simulation, World};

#[test]
fn a_turn_that_is_paused_twice_keeps_its_events() {
    let mut world = World::new(Simulation::of(Count::default), &Plan::new(1, 0), false);
    while !world.nodes[0].is_awake() || world.nodes[0].mailbox().is_empty() {
        world.process_next_event().expect("a healthy start");
    }
    let node = &mut world.nodes[0];
    let arrived = node.mailbox().len();
    for pause in 1..=2 {
        assert!(node.gather_early());
        node.pause(world.now, false, false);
        assert!(node.resume(world.now));
        assert_eq!(node.next_turn_events().len(), arrived, "after pause {pause}");
    }
}
