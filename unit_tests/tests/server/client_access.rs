//! Nodes that refuse clients: who leads, and what may stop.

use messages::NodeId;
use messages::health::RefusedClients;
use servers::group::admin::requests::{AdminError, Order};

use crate::bench::{Bench, verdict_of};

/// Time in which a refusal shows in the health reports, in milliseconds.
const REPORTED: u64 = 3_000;

fn configure(bench: &mut Bench, nodes: &[u64], refused: RefusedClients) {
    nodes.iter().for_each(|node| {
        bench.server_mut(*node).set_refused_clients([(NodeId(*node), refused)].into())
    });
    bench.run_for(REPORTED);
}

#[test]
fn a_node_that_refuses_clients_gives_up_the_leadership_for_good() {
    for (refused, dispensable) in [(RefusedClients::Some, 3), (RefusedClients::All, 1)] {
        let mut bench = Bench::newest(3);
        configure(&mut bench, &[1], refused);
        let leader = bench.leader_among(&bench.running()).expect("a leader");
        assert_ne!(leader, 1, "{refused:?}");
        bench.server_mut(leader).administer(Order::HandOver(Some(NodeId(1))));
        bench.run_for(100);
        let (_, result) = bench.server_mut(leader).finished_admin_requests().pop().expect("done");
        assert_eq!(result, Err(AdminError::NoSuccessor));
        bench.run_for(REPORTED);
        assert_eq!(bench.leader_among(&bench.running()), Some(leader));
        assert_eq!(verdict_of(&bench, leader).dispensable.len(), dispensable, "{refused:?}");

        configure(&mut bench, &[1], RefusedClients::None);
        assert_eq!(verdict_of(&bench, leader).survives, 1);
    }
}

#[test]
fn the_leader_stays_if_no_other_node_would_serve_more_clients() {
    let mut bench = Bench::newest(3);
    let term = bench.server_mut(1).replica().term();
    configure(&mut bench, &[2, 3], RefusedClients::All);
    configure(&mut bench, &[1], RefusedClients::All);
    assert_eq!(bench.server_mut(1).replica().term(), term);
}
