//! Standbys, as a server treats them.

use messages::{AppendEntriesReply, AppendOutcome, Content, Learner, Membership, Message, NodeId};
use servers::group::admin::requests::Order;
use states::Micros;

use crate::bench::{Bench, query};

const STANDBY: NodeId = NodeId(4);

/// Returns the voters 1 to 3, and the standby 4.
fn with_a_standby() -> Bench {
    let mut bench = Bench::newest(4);
    let learners = [Learner::new_standby_placeholder(STANDBY)].into();
    let wanted = Membership { learners, ..Membership::of([1, 2, 3].map(NodeId)) };
    bench.server_mut(1).administer(Order::Change(wanted.into()));
    bench.run_for(500);
    assert!(bench.server(4).replica().is_standby(STANDBY));
    bench
}

/// Has node 1 append an entry.
fn restate(bench: &mut Bench) {
    let members = bench.server(1).status().membership;
    bench.server_mut(1).administer(Order::Change(members));
}

#[test]
fn a_detached_standby_keeps_its_log_and_the_leader_tells_its_lag() {
    let mut bench = with_a_standby();
    let lag = |bench: &Bench| bench.server(1).self_check().standby_lags[&STANDBY];
    let last = bench.server(4).status().last;
    bench.server_mut(4).detach(true);
    bench.run_for(1_000);
    assert_eq!(lag(&bench), Micros(0), "it lacks nothing");
    restate(&mut bench);
    bench.run_for(3_000);
    assert_eq!(bench.server(4).status().last, last);
    assert_eq!(bench.server(4).status().leader, None);
    assert!((2_900_000..=3_000_000).contains(&lag(&bench).0), "{:?}", lag(&bench));
    bench.server_mut(4).detach(false);
    bench.run_for(3_000);
    assert_eq!(lag(&bench), Micros(0));
}

#[test]
fn a_detached_node_stops_without_waiting_for_its_peers() {
    for node in [1, 2] {
        let mut bench = with_a_standby();
        bench.server_mut(node).detach(true);
        let token = bench.submit(node, vec![query("")]);
        bench.run_for(10);
        assert!(bench.outcome(token).is_none());
        bench.server_mut(node).prepare_for_shutdown();
        assert!(bench.server(node).is_drained(), "node {node}");
        bench.run_for(500);
        assert!(bench.outcome(token).is_some(), "node {node}");
    }
}

#[test]
fn a_new_leader_tells_the_lag_of_a_standby_that_is_down() {
    let mut bench = with_a_standby();
    bench.run_for(1_000);
    bench.stop(4);
    restate(&mut bench);
    bench.run_for(20_000);
    bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    bench.run_for(1_000);
    let lag = bench.server(2).self_check().standby_lags[&STANDBY];
    assert!((20_900_000..=22_100_000).contains(&lag.0), "{lag:?}");
}

#[test]
fn a_standby_counts_as_a_holder_only_with_an_entry_of_the_leaders_term() {
    let mut bench = with_a_standby();
    let written = bench.server(4).status().last.index;
    assert_eq!(bench.server_mut(1).count_durable_replicas(written), 4);
    bench.isolate(4);
    bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    bench.run_for(100);
    let outcome = AppendOutcome::Matched(written);
    let (term, message) = (
        bench.server(2).status().term,
        Message::AppendEntriesReply(AppendEntriesReply { outcome }),
    );
    bench.deliver(4, 2, vec![Content::Raft { term, message }]);
    bench.run_for(1);
    assert_eq!(bench.server(2).state().match_index(STANDBY), Some(written));
    assert_eq!(bench.server_mut(2).count_durable_replicas(written), 3);
}
