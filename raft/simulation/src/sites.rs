//! Two sites that trade places by planned takeovers. The first two sets of hosts are the sites, and
//! an odd host is a plain learner. The check must never take the sites from a log.

use std::collections::BTreeSet;

use messages::{Learner, Membership, NodeId};
use servers::group::admin::requests::Order;

use crate::checks::Violation;
use crate::profiles::Fault;
use crate::workload::Workload;
use crate::world::World;

pub(crate) const TAKEN_OVER: &str = "second site has taken over";

impl<W: Workload> World<W> {
    fn sites(&self) -> [BTreeSet<NodeId>; 2] {
        let size = self.conditions.nodes / 2;
        [0, size].map(|first| self.cluster.ids().skip(first).take(size).collect())
    }

    /// Asks a leader to swap the sites, or first to make the second one stand by.
    pub(crate) fn take_over(&mut self) {
        let leader = self.nodes.iter().find(|node| node.is_leader());
        let Some(log) = leader.and_then(|it| it.replica()).map(|it| it.log()) else { return };
        let (members, [first, second]) = (log.membership(), self.sites());
        if members.voters == second {
            self.report.coverage.add_extra(TAKEN_OVER);
        }
        let learner = |node| match second.contains(&node) {
            true => Learner::new_standby_placeholder(node),
            false => Learner { node, joins: false, replaces: BTreeSet::new() },
        };
        let wanted = if members.learners.is_empty() {
            let learners = members.voters.difference(&first).copied().map(learner).collect();
            Membership { voters: first, learners, ..Membership::clone(members) }
        } else {
            log.roles().swap_voters_and_standbys(members)
        };
        self.administer(Order::Change(wanted.into()));
    }

    /// Checks that one site votes in a node's log, and that just the other one stands by.
    pub(crate) fn check_sites(&self, node: usize) -> Result<(), Violation> {
        let swaps = self.conditions.scenario.faults.contains(&Fault::Takeover);
        let Some(replica) = self.nodes[node].replica().filter(|_| swaps) else { return Ok(()) };
        let members = replica.membership();
        if members.is_joint() || [0, self.conditions.nodes].contains(&members.voters.len()) {
            return Ok(());
        }
        let found = [members.voters.clone(), replica.log().roles().standbys_among(members)];
        let [first, second] = self.sites();
        if found != [first.clone(), second.clone()] && found != [second, first] {
            return Err(format!("sites: the voters and standbys of {} are {found:?}", replica.id));
        }
        Ok(())
    }
}
