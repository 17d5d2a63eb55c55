//! The [verdict](servers::group::health::verdict) on a cluster as tools see it: with names, under the
//! key `health` of a leader's `RAFT.STATUS` and of its frames.

use std::collections::BTreeSet;

use messages::{Learner, Membership, NodeId};
use serde::{Deserialize, Serialize};
use servers::group::health::verdict::{Evidence, Situation, Verdict};

use crate::protocol::status::{ClusterStatus, MemberStatus};
pub use servers::group::health::verdict::Obstacle;

/// A [`Verdict`] in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// Whether writes work.
    pub writes: bool,
    /// Whether linearizable reads work.
    pub reads: bool,
    /// The [name](Obstacle::name) of the reason why writes do not work.
    pub obstacle: Option<String>,
    /// That reason for people.
    pub reason: Option<String>,
    /// See [`Verdict::survives`].
    pub survives: i64,
    /// See [`Verdict::dispensable`].
    pub dispensable: Vec<String>,
    /// See [`Verdict::copies`].
    pub copies: usize,
    /// See [`Verdict::broken_links`].
    pub broken_links: Vec<(String, String)>,
    /// See [`Verdict::unverified`].
    pub unverified: Vec<String>,
}

impl Health {
    pub(crate) fn new(verdict: Verdict, name: impl Fn(NodeId) -> String) -> Health {
        let names = |nodes: &[NodeId]| {
            Vec::from_iter(BTreeSet::from_iter(nodes.iter().map(|node| name(*node))))
        };
        let links = verdict.broken_links.iter().map(|(from, to)| (name(*from), name(*to)));
        Health {
            writes: verdict.obstacle.is_none(),
            reads: verdict.serves_reads,
            obstacle: verdict.obstacle.map(|it| it.name().to_owned()),
            reason: verdict.obstacle.map(|it| it.text().to_owned()),
            survives: verdict.survives,
            dispensable: names(&verdict.dispensable),
            copies: verdict.copies,
            broken_links: links.collect(),
            unverified: names(&verdict.unverified),
        }
    }

    /// Returns why writes do not work, unless they do or this version does not know the reason.
    pub fn obstacle(&self) -> Option<Obstacle> {
        Obstacle::ALL.into_iter().find(|it| Some(it.name()) == self.obstacle.as_deref())
    }

    /// Returns the verdict in a few words.
    pub fn summary(&self) -> String {
        let survives = match self.survives {
            1 => "survives 1 more failure".to_owned(),
            number => format!("survives {number} more failures"),
        };
        let lacks_storage =
            matches!(self.obstacle(), Some(Obstacle::FullDisks | Obstacle::FullWitness));
        match &self.reason {
            Some(reason) if self.survives < 0 || lacks_storage => reason.clone(),
            Some(reason) => format!("{survives}; {reason}"),
            None => survives,
        }
    }

    /// Returns a sentence for each broken link.
    pub fn link_problems(&self) -> impl Iterator<Item = String> {
        let links = self.broken_links.iter();
        links.map(|(from, to)| format!("messages from node {from} do not reach node {to}"))
    }

    /// Returns what the verdict assumes without knowing it.
    pub fn caveat(&self) -> Option<String> {
        (!self.unverified.is_empty()).then(|| {
            format!(
                "the links of {} are assumed to work: they have not been reported yet",
                list(&self.unverified)
            )
        })
    }
}

/// Formats names as `node a`, or as `nodes a, b and c`.
pub fn list(names: &[impl AsRef<str>]) -> String {
    match &Vec::from_iter(names.iter().map(AsRef::as_ref))[..] {
        [] => "no node".to_owned(),
        [one] => format!("node {one}"),
        [first @ .., last] => format!("nodes {} and {last}", first.join(", ")),
    }
}

/// Returns the members that satisfy a condition, numbered by their rows as in [`situation`].
pub(crate) fn nodes(status: &ClusterStatus, fits: impl Fn(&MemberStatus) -> bool) -> Vec<NodeId> {
    (0..)
        .zip(&status.members)
        .filter(|(_, row)| fits(row))
        .map(|(place, _)| NodeId(place))
        .collect()
}

/// Returns the situation that a leader's status and these broken links describe. Each member's id is
/// the number of its row.
pub(crate) fn situation(leader: &ClusterStatus, broken_links: &[(String, String)]) -> Situation {
    let named = |name: &String| nodes(leader, |row| row.name == *name).pop();
    let changes = |row: &MemberStatus, how| row.change.as_deref() == Some(how);
    let has_role = |row: &MemberStatus, role| row.role.as_deref() == Some(role);
    let votes_next = |row: &MemberStatus| {
        leader.changing && (changes(row, "joins") || (row.voter && !changes(row, "leaves")))
    };
    let learner = |node| Learner { node, joins: false, replaces: BTreeSet::new() };
    let membership = Membership {
        next_voters: nodes(leader, votes_next).into_iter().collect(),
        learners: nodes(leader, |row| !row.voter).into_iter().map(learner).collect(),
        ..Membership::of(nodes(leader, |row| row.voter))
    };
    let links = broken_links.iter().filter_map(|(from, to)| named(from).zip(named(to)));
    Situation {
        membership: membership.into(),
        leader: named(&leader.node),
        healthy: nodes(leader, |row| !has_role(row, "silent") && row.replicates != Some(false)),
        evidence: Evidence {
            witnesses: nodes(leader, |row| has_role(row, "witness")),
            broken_links: links.collect(),
            ..Evidence::default()
        },
    }
}
