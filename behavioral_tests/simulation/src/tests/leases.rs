//! Leases rest on clocks. The checks must notice when these are worse than leases allow for.

use bytes::Bytes;
use messages::Level;

use super::Count;
use crate::checks::Violation;
use crate::node::Node;
use crate::settings::Trouble;
use crate::{Chance, Plan, Workload, World};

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

/// Cuts leaders with leases off, in clusters whose clocks are faster by these ten-thousandths.
fn first_violation(drifts: [u32; 3]) -> Option<Violation> {
    (1..=8).find_map(|seed| {
        let plan = Plan { nodes: Some(3), ..Plan::new(seed, 6_000) };
        let mut world = World::new(Counting, &plan, false);
        world.trouble = Trouble {
            founded_at: Level::NEWEST,
            leases: true,
            changes: true,
            order_every: 200_000,
            clock_drift: drifts[2],
            election: 300_000,
            ..world.trouble.calm()
        };
        for (node, drift) in world.nodes.iter_mut().zip(drifts) {
            *node = Node::found(&world.cluster, &world.trouble, node.id, drift);
        }
        while world.steps() < plan.steps {
            if let Err(violation) = world.happen() {
                return Some(violation);
            }
        }
        None
    })
}

#[test]
fn clocks_beyond_the_stated_difference_are_caught_as_stale_reads() {
    assert_eq!(first_violation([0, 200, 200]), None);
    let violation = first_violation([0, 30_000, 30_000]).expect("a stale read");
    assert!(violation.starts_with("stale: "), "{violation}");
}
