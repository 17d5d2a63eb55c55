//! Determines the members with which an empty directory is created. Must never leave out a voter,
//! even one that is missing from the member lists of the nodes that answer.

use std::collections::BTreeMap;

use messages::NodeId;

use super::probe_round::ProbeRound;
use super::{Context, Report};
use crate::storage::Identity;

/// Returns the reports that describe the same membership as the leader's.
fn reports_with_same_membership<'a>(
    round: &'a ProbeRound,
    leader: &Report,
) -> impl Iterator<Item = &'a Report> {
    let wanted = (leader.term, leader.members_version);
    round
        .reports()
        .filter(move |it| (it.term, it.members_version) == wanted && !it.voters.is_empty())
}

/// Returns the names of the members, as far as any node knows them.
pub(super) fn names(round: &ProbeRound, leader: &Report) -> BTreeMap<NodeId, String> {
    let mut names = leader.names();
    for (node, name) in reports_with_same_membership(round, leader).flat_map(Report::names) {
        if !names.values().any(|known| *known == name) {
            names.entry(node).or_insert(name);
        }
    }
    names
}

/// Returns the member with this name.
pub(super) fn named(round: &ProbeRound, leader: &Report, name: &str) -> Option<NodeId> {
    names(round, leader).into_iter().find(|(_, known)| known == name).map(|(node, _)| node)
}

/// Returns the identity of a directory that replaces a member's, or the reason to wait.
pub(super) fn replacement_identity(
    context: &mut Context,
    round: &ProbeRound,
    leader: &Report,
    node: NodeId,
) -> Result<Identity, &'static str> {
    let (members, joined) = (names(round, leader), leader.members_version > 0);
    let identity = Identity { cluster: leader.cluster, node, members, joined };
    if joined {
        return match context.has_committed_members(leader) {
            true => Ok(identity),
            false => Err("a membership change is not committed yet"),
        };
    }
    // No log entry records the membership, so the directory must name all initial members.
    let is_named = |voter| identity.members.contains_key(voter);
    if reports_with_same_membership(round, leader).flat_map(|report| &report.voters).all(is_named) {
        return Ok(identity);
    }
    Err("the nodes that answer do not know the names of all voters")
}

impl Context {
    /// Returns whether the leader has committed its membership entry. If that entry were lost, the
    /// new directory would be left without members.
    fn has_committed_members(&mut self, leader: &Report) -> bool {
        // A busy leader always has uncommitted entries, so wait for the last index of its first
        // report.
        self.awaited_membership_commit.take_if(|(term, _)| *term != leader.term);
        leader.commit >= self.awaited_membership_commit.get_or_insert((leader.term, leader.last)).1
    }
}
