//! The initial members reach other nodes in reports and in the log, whatever a list says.

use messages::{ClusterId, NodeId};
use servers::storage::Identity;

use crate::bench::Bench;

#[test]
fn a_leader_logs_the_initial_members_over_those_of_a_replaced_directory() {
    let mut bench = Bench::newest(5);
    bench.run_for(1_000);
    assert_eq!(bench.server(1).replica().membership().version, 0);
    bench.node(3).setup.size = 3; // as version 0.3.0 could create the directory
    bench.erase(3);
    bench.restart(3);
    assert_eq!(bench.server(3).replica().membership().voters.len(), 3);
    bench.run_for(3_000);
    let members = bench.server(3).replica().membership();
    assert_eq!((members.voters.len(), members.version, members.contacts.len()), (5, 1, 0));
}

#[test]
fn a_status_has_a_row_for_each_member_whether_listed_or_named_or_not() {
    let members = [(NodeId(1), "a".to_owned()), (NodeId(2), "b".to_owned())].into();
    let identity = Identity { cluster: ClusterId(7), node: NodeId(1), members, joined: false };
    let own = config::Member { name: "a".into(), client: "a:1".into(), peer: "a:2".into() };
    let names = admin::protocol::status::Names {
        cluster: identity.cluster,
        members: admin::client::members::known(&identity, &[own]),
        silent_after: Default::default(),
        transport: String::new(),
    };
    let status =
        admin::protocol::status::cluster_status(&Bench::newest(3).server(1).status(), &names);
    let rows = Vec::from_iter(status.members.iter().map(|row| (&*row.name, &*row.address)));
    assert_eq!(rows, [("a", "a:1"), ("b", ""), ("0000000000000003", "")]);
}
