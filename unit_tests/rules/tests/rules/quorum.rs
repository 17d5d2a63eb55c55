//! Which sets of voters are a quorum.

use messages::{Membership, NodeId};
use states::quorum::{highest_reached_by_quorum, is_quorum};

fn voters(count: u64) -> Membership {
    Membership::of((1..=count).map(NodeId))
}

#[test]
fn more_than_half_of_the_voters_are_a_quorum() {
    let majorities = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (8, 5), (9, 5)];
    for (count, majority) in majorities {
        for agreeing in 0..=count {
            let agree = is_quorum(&voters(count), |voter| voter.0 <= agreeing);
            assert_eq!(agree, agreeing >= majority, "{agreeing} of {count}");
        }
        assert!(!is_quorum(&voters(count), |voter| voter.0 > 9), "only voters count");
    }
    assert!(!is_quorum(&Membership::default(), |_| true), "without voters nothing is decided");
}

/// Raft is safe only because of this property (paper, section 5.4.3).
#[test]
fn any_two_quorums_share_a_node() {
    for count in 1..=9 {
        let is_quorum =
            |set: &u32| is_quorum(&voters(count), |voter| set >> (voter.0 - 1) & 1 == 1);
        let quorums: Vec<u32> = (0..1 << count).filter(is_quorum).collect();
        assert!(!quorums.is_empty(), "of {count}");
        assert!(quorums.iter().all(|a| quorums.iter().all(|b| a & b != 0)), "of {count}");
    }
}

#[test]
fn a_change_needs_a_majority_of_both_halves() {
    let joint = voters(3).towards((3..=7).map(NodeId).collect());
    let agree = |agreeing: &[u64]| is_quorum(&joint, |voter| agreeing.contains(&voter.0));
    assert!(agree(&[1, 2, 4, 5, 6]));
    assert!(agree(&[1, 3, 4, 5]), "n3 counts in both");
    assert!(!agree(&[1, 2, 3, 4]), "two of five next voters");
    assert!(!agree(&[3, 4, 5, 6, 7]), "one of three present voters");
    let value_of = |voter: NodeId| [9, 5, 1, 7, 7, 7, 2][voter.0 as usize - 1];
    assert_eq!(highest_reached_by_quorum(&joint, value_of), 5);
}

#[test]
fn a_value_is_reached_when_more_than_half_have_it() {
    let table: [(&[u64], u64); 12] = [
        (&[7], 7),
        (&[3, 9], 3),
        (&[5, 1, 9], 5),
        (&[9, 9, 1], 9),
        (&[0, 0, 9], 0),
        (&[1, 2, 3, 4], 2),
        (&[4, 4, 4, 0], 4),
        (&[1, 2, 3, 4, 5], 3),
        (&[5, 5, 0, 0, 5], 5),
        (&[1, 2, 3, 4, 5, 6], 3),
        (&[1, 2, 3, 4, 5, 6, 7, 8], 4),
        (&[9, 1, 8, 2, 7, 3, 6, 4, 5], 5),
    ];
    for (values, expected) in table {
        let value_of = |voter: NodeId| values[voter.0 as usize - 1];
        assert_eq!(
            highest_reached_by_quorum(&voters(values.len() as u64), value_of),
            expected,
            "{values:?}"
        );
    }
    assert_eq!(highest_reached_by_quorum(&Membership::default(), |_| 9_u64), 0);
}
