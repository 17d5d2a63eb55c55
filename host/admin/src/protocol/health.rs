//! The [verdict](servers::group::health::verdict) on a cluster as tools see it: with names, under the
//! key `health` of a leader's `RAFT.STATUS` and of its frames.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Learner, Membership, NodeId, NodeKind};
use serde::{Deserialize, Serialize};
use servers::group::health::membership_guard::{PromotionObstacle, Weakening};
use servers::group::health::verdict::{Evidence, Situation};

use crate::protocol::status::{ClusterStatus, MemberStatus};
pub use servers::group::health::verdict::Obstacle;

/// A [verdict](Situation::verdict) in JSON.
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
    /// The cluster keeps a leader and a quorum if any so many nodes fail.
    pub survives: i64,
    /// The members of which any one may fail.
    pub dispensable: Vec<String>,
    /// The number of members that store a new write.
    pub copies: usize,
    /// The broken links between healthy voters, each as sender and receiver.
    pub broken_links: Vec<(String, String)>,
    /// The voters whose links `survives` relies on without knowing that they work.
    pub unverified: Vec<String>,
    /// The healthy learners that are to vote but cannot yet, each with the reason for people.
    pub waiting_learners: BTreeMap<String, String>,
}

impl Health {
    pub(crate) fn new(situation: &Situation, name: impl Fn(NodeId) -> String) -> Health {
        let (verdict, waiting) = (situation.verdict(), situation.waiting_learners().into_iter());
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
            waiting_learners: waiting.map(|(it, why)| (name(it), explain(&why, &name))).collect(),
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
            None => format!("writes work; {survives}"),
        }
    }

    /// Returns a sentence for each broken link.
    pub fn link_problems(&self) -> impl Iterator<Item = String> {
        self.broken_links.iter().map(|(from, to)| link_problem(from, to))
    }

    /// Returns a sentence for each learner that waits for its promotion.
    pub fn promotion_problems(&self) -> impl Iterator<Item = String> {
        self.waiting_learners.iter().map(|(learner, why)| promotion_problem(learner, why))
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

fn link_problem(from: &str, to: &str) -> String {
    format!("messages from node {from} do not reach node {to}")
}

pub(crate) fn promotion_problem(learner: &str, why: &str) -> String {
    format!("node {learner} cannot vote yet, because {why}")
}

/// Puts the reason why a learner waits into words.
fn explain(obstacle: &PromotionObstacle, name: impl Fn(NodeId) -> String) -> String {
    match obstacle {
        PromotionObstacle::Weakens(weakening) => describe_weakening(weakening, name),
        PromotionObstacle::WitnessRule(rule) => (*rule).to_owned(),
        PromotionObstacle::UnhealthyVoters(voters) => {
            let names = Vec::from_iter(BTreeSet::from_iter(voters.iter().map(|node| name(*node))));
            format!("too few data nodes are healthy; silent or behind: {}", names.join(", "))
        }
    }
}

pub(crate) fn describe_weakening(
    Weakening { before, after, broken_links }: &Weakening,
    name: impl Fn(NodeId) -> String,
) -> String {
    let effect = match after {
        ..0 => "the new voters could not elect a leader".to_owned(),
        0 => format!("the cluster would survive no failure instead of {before}"),
        _ => format!("the failures that the cluster survives would fall from {before} to {after}"),
    };
    let links = broken_links.iter().map(|(from, to)| link_problem(&name(*from), &name(*to)));
    Vec::from_iter([effect].into_iter().chain(links)).join("; ")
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
    let kinds = leader.kinds();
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
            witnesses: nodes(leader, |row| {
                has_role(row, "witness") || kinds.get(&row.name) == Some(&NodeKind::Witness)
            }),
            broken_links: links.collect(),
            ..Evidence::default()
        },
    }
}
