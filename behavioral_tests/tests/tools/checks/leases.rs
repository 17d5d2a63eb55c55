//! Leases rest on clocks. The checks must notice when these are worse than leases allow for.

use bytes::Bytes;
use messages::{Level, MAX_LEASE_MICROS, Membership};
use servers::group::admin::requests::Order;

use super::{Count, refuses};
use simulation::checks::Violation;
use simulation::node::Node;
use simulation::settings::Conditions;
use simulation::{Chance, Plan, Workload, World};

struct Counting;

impl Workload for Counting {
    type Machine = Count;

    fn machine(&self) -> Count {
        Count::default()
    }

    fn command(&mut self, _: &mut Chance) -> Bytes {
        Bytes::new()
    }

    fn query(&mut self, _: &mut Chance) -> Bytes {
        Bytes::new()
    }
}

fn pass(world: &mut World<Counting>, micros: u64) -> Result<(), Violation> {
    let end = world.now + micros;
    while world.now < end {
        world.process_next_event()?;
    }
    Ok(())
}

/// Cuts off a leader with a lease, again and again. The clocks of the others are faster by these
/// ten-thousandths.
fn cut_off(drift: u32) -> Result<(), Violation> {
    let mut world = World::new(Counting, &Plan { nodes: Some(3), ..Plan::new(1, 0) }, false);
    world.conditions = Conditions {
        first_level: Level::NEWEST,
        leases: true,
        election: 300_000,
        batch: 1,
        stale: 0,
        sessions: 0,
        delay: 100,
        jitter: 100,
        sync: 200,
        ..world.conditions.without_faults()
    };
    for (node, drift) in world.nodes.iter_mut().zip([0, drift, drift]) {
        *node = Node::bootstrap(&world.cluster, &world.conditions, node.id, drift);
    }
    pass(&mut world, 1_000_000)?;
    let members = Membership::clone(&world.members().expect("a leader"));
    world.administer(Order::Change(Membership { lease: MAX_LEASE_MICROS, ..members }.into()));
    for _ in 0..30 {
        world.administer(Order::HandOver(Some(world.nodes[0].id)));
        pass(&mut world, 50_000)?;
        world.cut_leader_off(false);
        pass(&mut world, 450_000)?;
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn clocks_beyond_the_stated_difference_are_caught_as_stale_reads() {
    assert_eq!(cut_off(200), Ok(()));
    refuses(cut_off(30_000), "stale: ");
}
