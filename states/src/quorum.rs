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

/// Returns why these nodes cannot be the voters, unless they have at most one witness and are a
/// majority without it.
pub fn why_unsuited(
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
    // This runs several times in each turn, so the usual cluster needs no allocation.
    let (mut few, mut many) = ([V::default(); 7], Vec::new());
    let values = few.get_mut(..voters.len()).unwrap_or_else(|| {
        many.resize(voters.len(), V::default());
        &mut many
    });
    values.iter_mut().zip(voters).for_each(|(value, voter)| *value = value_of(*voter));
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(majority(values.len()) - 1).copied().unwrap_or_default()
}

/// The smallest majority of a number of voters.
fn majority(voters: usize) -> usize {
    voters / 2 + 1
}
