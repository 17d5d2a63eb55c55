//! A node that cannot expect an answer from a leader forwards nothing, so its refusals are certain.

use messages::{Learner, Membership, NodeId};
use servers::group::admin::requests::Order;
use servers::group::api::{NodeRefusal, Outcome};

use crate::bench::{Bench, command, forwards};

fn change_members(bench: &mut Bench, mut wanted: Membership) {
    wanted.version = bench.server(1).status().membership.version;
    bench.server_mut(1).administer(Order::Change(wanted.into()));
    bench.run_for(60);
}

#[test]
fn a_removed_node_refuses_commands_from_the_moment_it_knows() {
    let mut bench = Bench::newest(3);
    change_members(&mut bench, Membership::of([1, 2].map(NodeId)));
    for _ in ["its leader was just heard", "its leader is silent"] {
        let write = bench.submit(3, vec![command("a")]);
        bench.run_for(3_000);
        assert_eq!(bench.outcome(write), Some(&Outcome::Refused(NodeRefusal::NotAMember)));
    }
    assert_eq!(forwards(&bench), []);
}

#[test]
fn a_learner_keeps_commands_while_it_hears_no_leader() {
    let mut bench = Bench::newest(3);
    let mut wanted = Membership::of([1, 2].map(NodeId));
    wanted.learners.insert(Learner { node: NodeId(3), joins: false, replaces: [].into() });
    change_members(&mut bench, wanted);
    bench.isolate(3);
    let forwarded = bench.submit(3, vec![command("a")]);
    bench.run_for(1_000);
    let refused = bench.submit(3, vec![command("b")]);
    bench.run_for(2_000);
    let delayed = bench.submit(3, vec![command("c")]);
    bench.run_for(1_000);
    bench.heal();
    bench.run_for(200);
    assert!(matches!(bench.outcome(forwarded), Some(Outcome::Uncertain { .. })));
    assert!(matches!(bench.outcome(refused), Some(Outcome::NoLeader { .. })));
    assert!(matches!(bench.outcome(delayed), Some(Outcome::Done { .. })));
}
