//! The one guard for changes of the voters: a change must not lower the number of failures that the
//! cluster survives. Only a removal or a takeover, which the operator has asked for, is exempt. All of
//! this is pure.

use std::collections::BTreeSet;

use messages::{Learner, NodeId};
use states::quorum;

use super::verdict::{Evidence, Situation};

/// How a change would lower the number of failures that a cluster survives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weakening {
    /// The number of failures that the cluster survives now.
    pub before: i64,
    /// The number of failures that it would survive after the change; negative if no leader could
    /// commit.
    pub after: i64,
    /// The broken links between the future voters, each as sender and receiver.
    pub broken_links: Vec<(NodeId, NodeId)>,
}

/// Why a healthy learner does not become a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PromotionObstacle {
    /// The promotion would lower the number of failures that the cluster survives.
    Weakens(Weakening),
    /// The future voters would break this rule for witnesses.
    WitnessRule(&'static str),
    /// A majority of the future voters must be healthy data nodes, and these voters are not healthy.
    UnhealthyVoters(Vec<NodeId>),
}

impl Situation {
    /// Returns how a change to these voters would weaken the cluster: as it is, or once all its nodes
    /// are healthy again.
    pub fn weakening(&self, voters: &BTreeSet<NodeId>) -> Option<Weakening> {
        // A full disk still takes membership changes, which may be the way to replace it.
        let evidence = Evidence { full: Vec::new(), ..self.evidence.clone() };
        let repaired = Situation {
            healthy: self.membership.all().chain(voters.iter().copied()).collect(),
            evidence: Evidence { witnesses: evidence.witnesses.clone(), ..Evidence::default() },
            ..self.clone()
        };
        [Situation { evidence, ..self.clone() }, repaired].into_iter().find_map(|now| {
            let changed = now.with_voters(voters.clone());
            let before = now.with_voters(now.membership.voters.clone()).tolerance();
            let (after, broken_links) =
                (changed.tolerance(), Vec::from_iter(changed.broken_links()));
            // Without a healthy majority a learner may be the remedy, but not one that is cut off.
            let is_weaker = after < before || (after < 0 && !broken_links.is_empty());
            is_weaker.then_some(Weakening { before, after, broken_links })
        })
    }

    fn tolerance(&self) -> i64 {
        if self.can_commit_without(&[]) { self.tolerated_failures() } else { -1 }
    }

    /// Returns what keeps a promotion that results in these voters from beginning.
    pub fn promotion_obstacle(&self, voters: &BTreeSet<NodeId>) -> Option<PromotionObstacle> {
        let is_witness = |node| self.evidence.witnesses.contains(&node);
        let is_healthy = |node| self.healthy.contains(&node);
        if let Some(weakening) = self.weakening(voters) {
            Some(PromotionObstacle::Weakens(weakening))
        } else if let Some(rule) = quorum::witness_rule_violation(voters, is_witness) {
            Some(PromotionObstacle::WitnessRule(rule))
        } else if quorum::is_majority(voters, |node| is_healthy(node) && !is_witness(node)) {
            None
        } else {
            let unhealthy = voters.iter().copied().filter(|node| !is_healthy(*node));
            Some(PromotionObstacle::UnhealthyVoters(unhealthy.collect()))
        }
    }

    /// Returns the healthy learners that are to vote but cannot yet, each with the reason. Learners may
    /// be promoted together, so each is judged alone, and together with those before it.
    pub fn waiting_learners(&self) -> Vec<(NodeId, PromotionObstacle)> {
        let promote = |voters: &BTreeSet<NodeId>, learner: &Learner| {
            &(voters - &learner.replaces) | &BTreeSet::from([learner.node])
        };
        let (mut together, mut waiting) = (self.membership.voters.clone(), Vec::new());
        let learners = self.membership.learners.iter();
        for learner in learners.filter(|it| it.joins && self.healthy.contains(&it.node)) {
            let (alone, all) =
                (promote(&self.membership.voters, learner), promote(&together, learner));
            let obstacle = match self.weakening(&all) {
                Some(weakening) => Some(PromotionObstacle::Weakens(weakening)),
                None => self.promotion_obstacle(&alone),
            };
            if !matches!(obstacle, Some(PromotionObstacle::Weakens(_))) {
                together = all;
            }
            waiting.extend(obstacle.map(|obstacle| (learner.node, obstacle)));
        }
        waiting
    }
}
