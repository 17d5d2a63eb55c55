//! Quorums. Only this file decides what a quorum of the members is: a majority of the voters, and
//! while these are being changed, also a majority of the next ones (paper, section 6: "agreement
//! requires separate majorities from both the old and new configurations"). In votes,
//! acknowledgements and echoes, a voter of which nothing is known counts as not agreeing.

use std::collections::BTreeSet;

use messages::{Membership, NodeId};

/// Returns whether the voters for which `agrees` is true are a quorum.
pub fn agrees(membership: &Membership, agrees: impl Fn(NodeId) -> bool) -> bool {
    is_majority(&membership.voters, &agrees)
        && (!membership.is_joint() || is_majority(&membership.next_voters, &agrees))
}

/// Returns the highest value that a quorum has reached; the default value if there are no voters.
pub fn reached<V: Ord + Copy + Default>(
    membership: &Membership,
    value_of: impl Fn(NodeId) -> V,
) -> V {
    let by_present = reached_by(&membership.voters, &value_of);
    if !membership.is_joint() {
        return by_present;
    }
    by_present.min(reached_by(&membership.next_voters, &value_of))
}

/// Returns whether the voters for which `agrees` is true are a majority of these.
pub fn is_majority(voters: &BTreeSet<NodeId>, agrees: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().filter(|voter| agrees(**voter)).count() >= majority(voters.len())
}

/// Returns how many more of the voters that are well may fail while a quorum remains; negative if
/// there is none.
pub fn spare(membership: &Membership, is_well: impl Fn(NodeId) -> bool) -> i64 {
    let of = |voters: &BTreeSet<NodeId>| {
        more_failures(voters.iter().filter(|voter| is_well(**voter)).count(), voters.len())
    };
    let present = of(&membership.voters);
    if membership.is_joint() { present.min(of(&membership.next_voters)) } else { present }
}

/// Returns how many of `alive` nodes may fail while a majority of `members` remains.
pub fn more_failures(alive: usize, members: usize) -> i64 {
    alive as i64 - majority(members) as i64
}

fn reached_by<V: Ord + Copy + Default>(
    voters: &BTreeSet<NodeId>,
    value_of: impl Fn(NodeId) -> V,
) -> V {
    let mut values: Vec<V> = voters.iter().map(|voter| value_of(*voter)).collect();
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(majority(values.len()) - 1).copied().unwrap_or_default()
}

/// The smallest majority of a number of voters.
fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: u64) -> Membership {
        Membership::of((1..=count).map(NodeId))
    }

    #[test]
    fn more_than_half_of_the_voters_are_a_quorum() {
        let majorities = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4), (8, 5), (9, 5)];
        for (count, majority) in majorities {
            for agreeing in 0..=count {
                let agree = agrees(&voters(count), |voter| voter.0 <= agreeing);
                assert_eq!(agree, agreeing >= majority, "{agreeing} of {count}");
            }
            assert!(!agrees(&voters(count), |voter| voter.0 > 9), "only voters count");
        }
        assert!(!agrees(&Membership::default(), |_| true), "without voters nothing is decided");
    }

    /// Raft is safe only because of this property (paper, section 5.4.3).
    #[test]
    fn any_two_quorums_share_a_node() {
        for count in 1..=9 {
            let is_quorum =
                |set: &u32| agrees(&voters(count), |voter| set >> (voter.0 - 1) & 1 == 1);
            let quorums: Vec<u32> = (0..1 << count).filter(is_quorum).collect();
            assert!(!quorums.is_empty(), "of {count}");
            assert!(quorums.iter().all(|a| quorums.iter().all(|b| a & b != 0)), "of {count}");
        }
    }

    #[test]
    fn a_change_needs_a_majority_of_both_halves() {
        let joint = voters(3).towards((3..=7).map(NodeId).collect());
        let agree = |agreeing: &[u64]| agrees(&joint, |voter| agreeing.contains(&voter.0));
        assert!(agree(&[1, 2, 4, 5, 6]));
        assert!(agree(&[1, 3, 4, 5]), "n3 counts in both");
        assert!(!agree(&[1, 2, 3, 4]), "two of five next voters");
        assert!(!agree(&[3, 4, 5, 6, 7]), "one of three present voters");
        let value_of = |voter: NodeId| [9, 5, 1, 7, 7, 7, 2][voter.0 as usize - 1];
        assert_eq!(reached(&joint, value_of), 5);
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
            assert_eq!(reached(&voters(values.len() as u64), value_of), expected, "{values:?}");
        }
        assert_eq!(reached(&Membership::default(), |_| 9_u64), 0);
    }
}
