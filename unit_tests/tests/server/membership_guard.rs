//! The guard that keeps a change of the voters from weakening the cluster.

use std::collections::BTreeSet;

use messages::{Learner, Membership, NodeId};
use servers::group::admin::requests::Order;
use servers::group::health::membership_guard::PromotionObstacle;
use servers::group::health::verdict::{Evidence, Situation};

use crate::bench::Bench;

fn ids(numbers: &[u64]) -> BTreeSet<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

/// Voters from 1 on, of which node 1 leads. All nodes up to 9 are healthy unless they are `down`.
fn situation(voters: u64, down: &[u64], broken_links: &[(u64, u64)]) -> Situation {
    let broken_links = broken_links.iter().map(|(from, to)| (NodeId(*from), NodeId(*to))).collect();
    Situation {
        membership: Membership::of((1..=voters).map(NodeId)).into(),
        leader: Some(NodeId(1)),
        healthy: (1..=9).filter(|node| !down.contains(node)).map(NodeId).collect(),
        evidence: Evidence { broken_links, ..Evidence::default() },
    }
}

fn fall(situation: &Situation, voters: &[u64]) -> Option<(i64, i64)> {
    situation.weakening(&ids(voters)).map(|it| (it.before, it.after))
}

fn learner(node: u64, replaces: &[u64]) -> Learner {
    Learner { node: NodeId(node), joins: true, replaces: ids(replaces) }
}

#[test]
fn ordinary_growth_and_replacements_pass() {
    for voters in 1..=7 {
        let grown = Vec::from_iter(1..=voters + 1);
        for down in [&[][..], &[2], &[2, 3]] {
            let now = situation(voters, down, &[]);
            assert_eq!(fall(&now, &grown).filter(|_| !down.contains(&(voters + 1))), None);
            for old in 1..=voters {
                let replaced = Vec::from_iter((1..=voters).filter(|it| *it != old).chain([9]));
                assert_eq!(fall(&now, &replaced), None, "{old} of {voters}, without {down:?}");
            }
        }
    }
    let mut with_witness = situation(2, &[], &[]);
    with_witness.evidence.witnesses = vec![NodeId(3)];
    assert_eq!(with_witness.promotion_obstacle(&ids(&[1, 2, 3])), None);
    // The new node of a replacement has joined by itself.
    assert_eq!(fall(&situation(4, &[], &[]), &[1, 2, 4]), None);
    assert_eq!(fall(&situation(4, &[3], &[]), &[1, 2, 4]), None);
    // One broken link does no harm, and a new voter may bridge it.
    assert_eq!(fall(&situation(3, &[], &[(2, 3)]), &[1, 2, 3, 4]), None);
    assert_eq!(fall(&situation(3, &[], &[(2, 4)]), &[1, 2, 3, 4]), None);
}

#[test]
fn a_voter_cannot_replace_another_of_three_even_if_that_is_down() {
    assert_eq!(fall(&situation(3, &[], &[]), &[1, 2]), Some((1, 0)));
    assert_eq!(fall(&situation(3, &[3], &[]), &[1, 2]), Some((1, 0)));
    assert_eq!(fall(&situation(5, &[], &[]), &[1, 2, 3, 4]), Some((2, 1)));
    assert_eq!(fall(&situation(4, &[2], &[]), &[1, 2, 4]), None);
}

#[test]
fn learners_that_are_harmless_only_alone_are_not_promoted_together() {
    let mut now = situation(3, &[], &[(4, 5)]);
    let learners = [learner(4, &[2]), learner(5, &[3])].into();
    now.membership = Membership { learners, ..(*now.membership).clone() }.into();
    assert!(matches!(now.waiting_learners()[..], [(NodeId(5), PromotionObstacle::Weakens(_))]));
}

#[test]
fn a_witness_waits_for_a_majority_of_healthy_data_nodes() {
    let mut now = situation(3, &[3], &[]);
    now.evidence.witnesses = vec![NodeId(4)];
    let expected = PromotionObstacle::UnhealthyVoters(vec![NodeId(3)]);
    assert_eq!(now.promotion_obstacle(&ids(&[1, 2, 3, 4])), Some(expected));
}

#[test]
fn a_learner_that_reaches_only_the_leader_waits_for_its_links() {
    let mut bench = Bench::newest(4);
    bench.cut(4, 2);
    bench.cut(3, 4);
    let mut wanted = Membership::of([1, 2, 3].map(NodeId));
    for joins in [false, true] {
        wanted.learners = [Learner { joins, ..learner(4, &[]) }].into();
        wanted.version = bench.server(1).status().membership.version;
        bench.server_mut(1).administer(Order::Change(wanted.clone().into()));
        bench.run_for(5_000);
    }
    let members = |bench: &Bench| bench.server(2).status().membership;
    assert_eq!(members(&bench).learners, wanted.learners);
    bench.heal();
    bench.run_for(5_000);
    assert_eq!(members(&bench).voters, ids(&[1, 2, 3, 4]));
}
