//! Quorum calculations. This is the only place that defines a quorum: a majority of the voters and,
//! during a membership change (joint consensus), also a majority of the new voters (paper, section
//! 6: "agreement requires separate majorities from both the old and new configurations"). When
//! votes, acknowledgements or heartbeat replies are counted, a voter that has not responded counts
//! as not agreeing.

use std::collections::BTreeSet;

use messages::{Membership, NodeId};

/// Returns whether the voters for which `agrees` returns true form a quorum. During joint
/// consensus, that takes a majority of both the old and the new voters.
pub fn is_quorum(membership: &Membership, agrees: impl Fn(NodeId) -> bool) -> bool {
    is_majority(&membership.voters, &agrees)
        && (!membership.is_joint() || is_majority(&membership.next_voters, &agrees))
}

/// Returns the highest value `v` such that `value_of` is at least `v` for a quorum of the voters.
/// For example, given each voter's match index, it returns the highest index stored on a quorum.
/// Returns the default value if there are no voters.
pub fn highest_reached_by_quorum<V: Ord + Copy + Default>(
    membership: &Membership,
    value_of: impl Fn(NodeId) -> V,
) -> V {
    let by_current = highest_reached_by_majority(&membership.voters, &value_of);
    if !membership.is_joint() {
        return by_current;
    }
    by_current.min(highest_reached_by_majority(&membership.next_voters, &value_of))
}

/// Returns whether `agrees` returns true for more than half of `voters`.
pub fn is_majority(voters: &BTreeSet<NodeId>, agrees: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().filter(|voter| agrees(**voter)).count() >= majority_size(voters.len())
}

/// Checks the witnesses (voters without a state machine) in a set of voters: there may be at most
/// one, and the other voters must form a majority without it. Returns an error message if the set
/// violates that, and `None` if it is valid.
pub fn witness_rule_violation(
    voters: &BTreeSet<NodeId>,
    is_witness: impl Fn(NodeId) -> bool,
) -> Option<&'static str> {
    match voters.iter().filter(|voter| is_witness(**voter)).count() {
        0 => None,
        1 if is_majority(voters, |voter| !is_witness(voter)) => None,
        1 => Some("a witness needs at least two data nodes beside it"),
        _ => Some("a cluster can have only one witness"),
    }
}

/// Returns how many more healthy voters can fail without losing the quorum. The result is negative
/// if the healthy voters already do not form a quorum.
pub fn remaining_fault_tolerance(
    membership: &Membership,
    is_healthy: impl Fn(NodeId) -> bool,
) -> i64 {
    let tolerance_of = |voters: &BTreeSet<NodeId>| {
        more_failures(voters.iter().filter(|voter| is_healthy(**voter)).count(), voters.len())
    };
    let current = tolerance_of(&membership.voters);
    if membership.is_joint() { current.min(tolerance_of(&membership.next_voters)) } else { current }
}

/// Returns how many more nodes can fail without losing the majority, if `alive` of `members` voters
/// are running. The result is negative if the majority is already lost.
pub fn more_failures(alive: usize, members: usize) -> i64 {
    alive as i64 - majority_size(members) as i64
}

/// Returns the highest value `v` such that `value_of` is at least `v` for a majority of `voters`,
/// or the default value if there are no voters.
fn highest_reached_by_majority<V: Ord + Copy + Default>(
    voters: &BTreeSet<NodeId>,
    value_of: impl Fn(NodeId) -> V,
) -> V {
    // This runs several times in each turn, so avoid allocating for clusters of up to 7 voters.
    let (mut on_stack, mut on_heap) = ([V::default(); 7], Vec::new());
    let values = on_stack.get_mut(..voters.len()).unwrap_or_else(|| {
        on_heap.resize(voters.len(), V::default());
        &mut on_heap
    });
    values.iter_mut().zip(voters).for_each(|(value, voter)| *value = value_of(*voter));
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(majority_size(values.len()) - 1).copied().unwrap_or_default()
}

/// Returns the smallest number of nodes that is a majority of `voters` nodes.
fn majority_size(voters: usize) -> usize {
    voters / 2 + 1
}
