//! Who votes, who holds the data and who may lead, in clusters of every shape.

use messages::{Learner, MemberRoles, MembersByKind, Membership, NodeId, NodeKind};

/// Returns the members `1..=voters`, of which the last may be a witness, and the standby 9.
fn cluster(voters: u64, has_witness: bool) -> (Membership, MemberRoles) {
    let mut members = Membership::of((1..=voters).map(NodeId));
    members.learners.insert(Learner { node: NodeId(9), joins: false, replaces: [].into() });
    let witnesses = has_witness.then_some(NodeId(voters)).into_iter().collect();
    (members, MemberRoles { witnesses, standbys: [NodeId(9)].into(), ..MemberRoles::default() })
}

fn ids(nodes: impl Iterator<Item = NodeId>) -> Vec<u64> {
    nodes.map(|node| node.0).collect()
}

#[test]
fn a_witness_only_votes_and_a_standby_only_holds_the_data() {
    let (members, roles) = cluster(3, true);
    let roster = MembersByKind::new(&members, |node| roles.kind_of(&members, node));
    assert_eq!(ids(roster.voters()), [1, 2, 3]);
    assert_eq!(ids(roster.data_holders()), [1, 2, 9]);
    assert_eq!(ids(roster.data_voters()), [1, 2]);
}

#[test]
fn copies_and_outvoting_count_only_data_voters() {
    for (voters, has_witness, copies, cannot_be_outvoted) in [
        (1, false, 1, false),
        (3, false, 2, false),
        (5, false, 3, false),
        (3, true, 1, true),
        (4, true, 2, true),
        (5, true, 2, false),
    ] {
        let (members, roles) = cluster(voters, has_witness);
        let roster = MembersByKind::new(&members, |node| roles.kind_of(&members, node));
        assert_eq!(roster.guaranteed_copies(), copies, "{voters} voters, {has_witness}");
        assert_eq!(
            roster.is_needed_for_data_majority(NodeId(1)),
            cannot_be_outvoted,
            "{voters} voters"
        );
        assert!(!roster.is_needed_for_data_majority(NodeId(9)));
    }
}

#[test]
fn clients_stay_at_their_site_and_never_go_to_a_witness() {
    let all = [NodeKind::Data, NodeKind::Witness, NodeKind::Standby];
    let serving =
        |asked| Vec::from_iter(all.into_iter().filter(|it| it.accepts_redirects_from(asked)));
    assert_eq!(all.map(serving), [[NodeKind::Data], [NodeKind::Data], [NodeKind::Standby]]);
}
