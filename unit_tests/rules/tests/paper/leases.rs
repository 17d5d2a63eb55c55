//! Leases (LeaseGuard: Davis, Demirbas and Deng, SIGMOD 2026), and what they owe to a leadership
//! transfer.

use messages::{Level, LogIndex, Membership, NodeId};
use rules::Cluster;
use states::{Answer, Config};

/// A leader has given up its lease before it asks another node to stand: that one commits at once.
#[test]
fn a_leader_that_has_asked_another_to_lead_answers_no_read_by_itself() {
    let mut cluster = Cluster::with(3, Config { first_level: Level::NEWEST, ..Config::default() });
    cluster.elect(1);
    cluster.settle();
    let members = Membership::of((1..=3).map(NodeId));
    cluster.change(1, Membership { lease: 100_000, ..members });
    cluster.settle();
    let answers: Vec<Answer> = cluster.read(1).answers.into_iter().map(|(_, one)| one).collect();
    assert_eq!(answers, [Answer::ReadAt(LogIndex(2))]);
    cluster.transfer_leadership(1, Some(2));
    assert_eq!(cluster.read(1).answers, []);
}
