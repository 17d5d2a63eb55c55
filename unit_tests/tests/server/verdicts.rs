//! The verdict on a cluster's health, for hand-picked situations. `verdict_trials` compares it with
//! reality for generated ones.

use messages::health::RefusedClients;
use messages::{Content, Membership, NodeId};
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::health::verdict::{ClusterVerdict, Evidence, Obstacle, Situation};
use servers::group::server::Event;
use states::{Micros, Space};

use crate::bench::{Bench, command, verdict_of};

/// Time in which every fault shows in the health reports, in milliseconds.
const REPORTED: u64 = 3_000;

fn ids<const N: usize>(numbers: [u64; N]) -> Vec<NodeId> {
    numbers.map(NodeId).into()
}

fn verdict(bench: &Bench) -> ClusterVerdict {
    verdict_of(bench, 1)
}

/// Healthy voters, of which node 1 leads, with these broken links.
fn situation(voters: u64, broken_links: &[(u64, u64)]) -> Situation {
    let broken_links = broken_links.iter().map(|(from, to)| (NodeId(*from), NodeId(*to))).collect();
    Situation {
        membership: Membership::of((1..=voters).map(NodeId)).into(),
        leader: Some(NodeId(1)),
        healthy: (1..=voters).map(NodeId).collect(),
        evidence: Evidence { broken_links, ..Evidence::default() },
    }
}

fn change_voters(bench: &mut Bench, voters: &[u64]) -> Result<AdminSuccess, AdminError> {
    let version = bench.server(1).status().membership.version;
    let wanted = Membership { version, ..Membership::of(voters.iter().copied().map(NodeId)) };
    bench.server_mut(1).administer(Order::Change(wanted.into()));
    bench.run_for(100);
    bench.server_mut(1).finished_admin_requests().pop().expect("a result").1
}

#[test]
fn a_healthy_cluster_can_lose_any_node() {
    let mut bench = Bench::newest(3);
    bench.run_for(REPORTED);
    let expected = ClusterVerdict {
        obstacle: None,
        serves_reads: true,
        survives: 1,
        dispensable: ids([1, 2, 3]),
        copies: 3,
        broken_links: Vec::new(),
        unverified: Vec::new(),
    };
    assert_eq!(verdict(&bench), expected);
}

#[test]
fn a_follower_that_sends_but_receives_nothing_never_counts() {
    let mut bench = Bench::newest(3);
    bench.cut(1, 3);
    bench.cut(2, 3);
    bench.run_for(500);
    for _ in 0..100 {
        bench.run_for(100);
        assert_eq!((verdict(&bench).survives, verdict(&bench).dispensable), (0, ids([3])));
    }
}

#[test]
fn a_cut_between_the_followers_makes_the_leader_essential() {
    let mut bench = Bench::newest(3);
    bench.run_for(1_000);
    bench.cut(2, 3);
    bench.run_for(REPORTED);
    let ClusterVerdict { survives, dispensable, broken_links, .. } = verdict(&bench);
    assert_eq!((survives, dispensable), (0, ids([2, 3])));
    assert_eq!(broken_links, [(NodeId(2), NodeId(3))]);
    assert_eq!(change_voters(&mut bench, &[2, 3]), Err(AdminError::Lags(NodeId(3))));
    assert!(change_voters(&mut bench, &[1, 2]).is_ok());
}

#[test]
fn members_that_report_nothing_are_not_counted() {
    let mut bench = Bench::newest(3);
    bench.lose(|content| matches!(content, Content::HealthReport(_)));
    (2..=3).for_each(|node| bench.restart(node));
    bench.run_for(REPORTED);
    assert_eq!(verdict(&bench).survives, 0);
}

#[test]
fn a_new_voter_is_unverified_until_the_others_have_reported_it() {
    let mut bench = Bench::newest(3);
    let mut wanted = Membership::of(ids([1, 2]));
    wanted.learners.insert(messages::Learner {
        node: NodeId(3),
        joins: false,
        replaces: [].into(),
    });
    bench.server_mut(1).administer(Order::Change(wanted.into()));
    bench.run_for(REPORTED);
    assert!(change_voters(&mut bench, &[1, 2, 3]).is_ok());
    assert_eq!((verdict(&bench).survives, verdict(&bench).unverified), (1, ids([3])));
    bench.run_for(REPORTED);
    assert_eq!((verdict(&bench).survives, verdict(&bench).unverified), (1, ids([])));
}

#[test]
fn full_disks_refuse_writes_but_neither_reads_nor_the_removal_of_a_dead_node() {
    let mut bench = Bench::newest(3);
    (2..=3).for_each(|node| bench.tell(node, Event::Space(Space::Full)));
    bench.run_for(1_000);
    bench.stop(3);
    bench.run_for(REPORTED);
    let ClusterVerdict { obstacle, serves_reads, copies, .. } = verdict(&bench);
    assert_eq!((obstacle, serves_reads, copies), (Some(Obstacle::FullDisks), true, 0));
    assert!(change_voters(&mut bench, &[1, 2]).is_ok());
}

#[test]
fn a_witness_is_a_copy_only_while_it_keeps_writes() {
    for (abandon_after, at_the_budget) in
        [(None, (Some(Obstacle::FullWitness), 0)), (Some(Micros(1)), (None, 1))]
    {
        let mut bench = Bench::with_witness(2_000, abandon_after);
        assert_eq!(verdict(&bench).copies, 2, "both data nodes");
        bench.stop(2);
        bench.run_for(1_000);
        assert_eq!(verdict(&bench).copies, 2, "the leader and the witness");
        bench.submit(1, vec![command(&"a".repeat(3_000))]);
        bench.run_for(1_000);
        assert_eq!((verdict(&bench).obstacle, verdict(&bench).copies), at_the_budget);
    }
}

#[test]
fn one_data_node_that_reaches_a_majority_is_enough_but_a_witness_is_not() {
    // Without nodes 1 and 5, only node 2 is connected to both others.
    let mut situation = situation(5, &[(3, 4)]);
    assert_eq!(situation.verdict().survives, 2);
    situation.evidence.witnesses = ids([2]);
    assert_eq!(situation.verdict().survives, 1);
}

#[test]
fn a_joint_configuration_needs_both_majorities() {
    let mut situation = situation(6, &[]);
    let next_voters = ids([4, 5, 6]).into_iter().collect();
    situation.membership = Membership { next_voters, ..Membership::of(ids([1, 2, 3])) }.into();
    assert_eq!(situation.verdict().survives, 1);
    // The leader reaches all of them, but it leaves at the end of the change.
    situation.evidence.broken_links = vec![(NodeId(4), NodeId(5))];
    assert_eq!(situation.verdict().dispensable, ids([1, 2, 3, 4, 5]));
    situation.healthy = ids([1, 2, 3, 4]);
    assert_eq!(situation.verdict().obstacle, Some(Obstacle::NoMajority));
}

#[test]
fn full_memory_leaves_reads_and_the_fault_tolerance_alone() {
    let mut situation = situation(3, &[]);
    situation.evidence.obstacle = Some(Obstacle::FullMemory);
    let ClusterVerdict { obstacle, serves_reads, survives, .. } = situation.verdict();
    assert_eq!((obstacle, serves_reads, survives), (Some(Obstacle::FullMemory), true, 1));
}

#[test]
fn a_huge_cluster_with_a_broken_link_is_underestimated_rather_than_searched() {
    assert_eq!(situation(13, &[(2, 3)]).verdict().survives, 6);
    assert_eq!(situation(41, &[]).verdict().survives, 20);
    assert_eq!(situation(41, &[(2, 3)]).verdict().survives, 2);
}

#[test]
fn a_node_that_refuses_clients_is_not_relied_on_but_can_be_stopped() {
    for (refusing, dispensable) in
        [(ids([3]), ids([3])), (ids([2, 3]), ids([2, 3])), (ids([1, 2, 3]), ids([1, 2, 3]))]
    {
        let mut situation = situation(3, &[]);
        situation.evidence.refusing_clients =
            refusing.iter().map(|node| (*node, RefusedClients::All)).collect();
        let verdict = situation.verdict();
        let (obstacle, copies) =
            if refusing.len() == 3 { (Some(Obstacle::AccessSettings), 0) } else { (None, 3) };
        assert_eq!((verdict.obstacle, verdict.survives, verdict.copies), (obstacle, 0, copies));
        assert_eq!((verdict.serves_reads, verdict.dispensable), (obstacle.is_none(), dispensable));
    }
}
