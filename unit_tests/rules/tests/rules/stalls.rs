//! When a leader that cannot commit gives up leadership.

use messages::NodeId;
use rules::Cluster;
use states::{PeerObservations, Role};

/// Returns whether n1 keeps leading while it cannot commit: n4 and n5 are running but out of its
/// reach, and n3 answers heartbeats but stores no entry.
fn keeps_leading(receiving_snapshot: Option<NodeId>) -> bool {
    let mut cluster = Cluster::new(5);
    cluster.elect(1);
    cluster.cut(4);
    cluster.cut(5);
    cluster.node_mut(1).raft.set_voter_health_observations(PeerObservations {
        running_but_unreachable: vec![NodeId(4), NodeId(5)],
        receiving_snapshot,
        ..PeerObservations::default()
    });
    cluster.propose(1, 1, None);
    (0..200).all(|_| {
        cluster.timeout(1);
        cluster.deliver(Some(1), None);
        cluster.write_all(1);
        cluster.write_all(2);
        cluster.deliver(None, Some(1));
        cluster.node(1).role() == Role::Leader
    })
}

/// A new leader would start the transfer again, and might also give up before it completes.
#[test]
fn a_leader_stays_while_a_snapshot_reaches_the_voter_that_its_quorum_lacks() {
    assert!(keeps_leading(Some(NodeId(3))));
    assert!(!keeps_leading(None));
}
