//! Which members count as healthy, and when a node is ready.

use messages::{Learner, Membership, NodeId};
use servers::group::admin::requests::{AdminError, Order};
use servers::group::background::BackgroundEvent;
use servers::group::health::member_health::UnhealthyReason;
use servers::group::server::Event;
use servers::lifecycle::{LifecycleStatus, ServiceState};
use servers::storage::Damage;
use servers::storage::scrub::Found;

use crate::bench::{Bench, command, query, verdict_of};

fn survived(bench: &Bench, leader: u64) -> i64 {
    verdict_of(bench, leader).survives
}

/// Three nodes, of which the third answers heartbeats but has not stored the last write.
fn with_a_lagging_node() -> Bench {
    let mut bench = Bench::newest(3);
    bench.run_for(1_000); // until the followers have reported that they hear each other
    assert_eq!(survived(&bench, 1), 1);
    bench.slow_disks(&[3]);
    bench.submit(1, vec![command("a")]);
    bench.run_for(2_500);
    bench
}

#[test]
fn a_new_leader_counts_no_member_before_that_has_its_log() {
    let mut bench = with_a_lagging_node();
    assert_eq!(survived(&bench, 1), 0);
    bench.server_mut(1).administer(Order::HandOver(Some(NodeId(2))));
    bench.run_for(100);
    assert_eq!(survived(&bench, 2), 0);
    bench.slow_disks(&[]);
    bench.run_for(100);
    assert_eq!(survived(&bench, 2), 1);
}

#[test]
fn a_silent_member_is_not_healthy_although_it_has_everything() {
    let mut bench = Bench::newest(3);
    bench.isolate(3);
    bench.run_for(500);
    assert_eq!(survived(&bench, 1), 0);
}

fn damage_log(bench: &mut Bench, node: u64) {
    let log = Some(Damage { file: "log".into(), offset: 0, what: "garbage" });
    bench.tell(node, Event::Background(BackgroundEvent::Probed(Found { log, ..Found::default() })));
    bench.run_for(1);
}

#[test]
fn a_damaged_member_is_not_healthy_even_where_nodes_compare_no_data() {
    let mut bench = Bench::newest(3);
    damage_log(&mut bench, 3);
    assert_eq!(survived(&bench, 1), 0);
    bench.restart(3);
    bench.run_for(2_000);
    assert_eq!(survived(&bench, 1), 1);
}

#[test]
fn a_learner_is_promoted_only_when_it_is_healthy() {
    let mut bench = Bench::newest(3);
    damage_log(&mut bench, 3);
    let mut wanted = Membership::of([1, 2].map(NodeId));
    let learner = Learner { node: NodeId(3), joins: true, replaces: [].into() };
    wanted.learners.insert(learner);
    for _ in ["removes the voter", "adds the learner"] {
        wanted.version = bench.server(1).status().membership.version;
        bench.server_mut(1).administer(Order::Change(wanted.clone().into()));
        bench.run_for(1_000);
    }
    let voters = |bench: &Bench| bench.server(1).status().membership.voters.len();
    assert_eq!(voters(&bench), 2);
    bench.restart(3);
    bench.run_for(500);
    assert_eq!(voters(&bench), 3);
}

#[test]
fn a_node_whose_requests_wait_for_the_listed_hosts_is_not_ready() {
    let check = Bench::newest(3).server(1).self_check();
    let is_ready = |service| {
        LifecycleStatus { service, ..LifecycleStatus::default() }.why_not_ready(&check).is_none()
    };
    assert_eq!([ServiceState::Open, ServiceState::Pending].map(is_ready), [true, false]);
}

#[test]
fn a_membership_change_must_leave_a_healthy_majority() {
    let mut bench = with_a_lagging_node();
    let number =
        bench.server_mut(1).administer(Order::Change(Membership::of([1, 3].map(NodeId)).into()));
    bench.run_for(1);
    assert_eq!(
        bench.server_mut(1).finished_admin_requests(),
        [(number, Err(AdminError::Lags(NodeId(3))))]
    );
}

#[test]
fn a_node_is_ready_when_it_counts_and_has_applied_its_leaders_commit_index() {
    let mut bench = Bench::newest(3);
    let readiness = |bench: &Bench| bench.server(3).self_check().readiness;
    bench.erase(3);
    bench.restart(3);
    assert_eq!(readiness(&bench), Err(UnhealthyReason::Leaderless));
    bench.slow_disks(&[2]);
    bench.submit(1, vec![command("a")]);
    bench.run_for(500);
    assert_eq!(readiness(&bench), Err(UnhealthyReason::Uncounted));
    bench.slow_disks(&[]);
    bench.run_for(500);
    assert_eq!(readiness(&bench), Err(UnhealthyReason::Behind));
    bench.submit(3, vec![query("a")]);
    bench.run_for(1);
    assert_eq!(readiness(&bench), Ok(()));
}

#[test]
fn a_learner_is_promoted_only_when_the_new_voters_reach_each_other() {
    for (from, to) in [(2, 3), (3, 2)] {
        let mut bench = Bench::newest(3);
        bench.cut(from, to);
        let mut wanted = Membership::of([1, 2].map(NodeId));
        let learner = Learner { node: NodeId(3), joins: false, replaces: [NodeId(1)].into() };
        for joins in [false, true] {
            wanted.learners = [Learner { joins, ..learner.clone() }].into();
            wanted.version = bench.server(1).status().membership.version;
            bench.server_mut(1).administer(Order::Change(wanted.clone().into()));
            bench.run_for(5_000);
        }
        let members = |bench: &Bench| bench.server(2).status().membership;
        assert_eq!(members(&bench).learners, wanted.learners);
        bench.heal();
        bench.run_for(5_000);
        assert_eq!(members(&bench).voters, [2, 3].map(NodeId).into());
    }
}
