//! A data node is lost while a third one is promoted beside a witness. That must block neither
//! membership changes nor writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, Membership, NodeId};
use rand::seq::{IndexedRandom, SliceRandom};
use servers::group::admin::requests::Order;

use super::dropped_by;
use crate::checks::Violation;
use crate::coverage::LOST_IN_PROMOTION;
use crate::final_recovery::SETTLE_TIMEOUT;
use crate::node::Node;
use crate::profiles::Profile;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    /// Shrinks 4+1 to 2+1, promotes a learner, and loses any of the three data nodes for good before
    /// it has stored that change. The operator must then be able to remove the lost node.
    pub(crate) fn lose_node_during_promotion(&mut self) -> Result<(), Violation> {
        let scenario = &self.conditions.scenario;
        let applies = scenario.profile == Some(Profile::WitnessMembers) && self.nodes.len() == 5;
        let Some(witness) = scenario.witness.filter(|_| applies) else { return Ok(()) };
        self.await_whole_cluster()?;
        let mut hosts = Vec::from_iter((0..5).filter(|host| *host != witness.host));
        hosts.shuffle(&mut self.thief);
        let (old, new) = (&hosts[..2], &hosts[..3]);
        let lost = *new.choose(&mut self.thief).expect("three data nodes");
        let survivors = Vec::from_iter(new.iter().copied().filter(|host| *host != lost));
        let asked = std::mem::replace(&mut self.asked, survivors.clone());
        if !self.change_voters_to(old)? {
            return Err("liveness: 4+1 cannot become 2+1".to_owned());
        }
        self.run_until(self.conditions.election, |_| false)?;

        self.hang_disk(lost, u64::MAX);
        self.request_voters(new);
        let is_joint =
            |world: &World<W>| world.committed_members().is_some_and(Membership::is_joint);
        let has_begun = self.run_until(self.conditions.election, is_joint)?;
        self.crash_for_long(&[lost])?;
        self.hanging_disks.clear();
        if !self.change_voters_to(&survivors)? {
            return Err(
                "liveness: a node that was lost during a promotion stays a voter".to_owned()
            );
        }
        let last = self.longest_log();
        let releases = |world: &World<W>| world.witness().is_some_and(|it| dropped_by(it).0 > last);
        if !self.run_until(SETTLE_TIMEOUT, releases)? {
            return Err("liveness: nothing is released after a failed promotion".to_owned());
        }
        if has_begun {
            self.report.coverage.add_extra(LOST_IN_PROMOTION);
        }
        self.restart(lost)?;
        self.asked = asked;
        self.call_all_back()
    }

    /// Asks again and again that these data nodes and the witness vote. Returns whether they come to.
    fn change_voters_to(&mut self, data_hosts: &[usize]) -> Result<bool, Violation> {
        let voters = self.with_witness(data_hosts);
        let is_done = |world: &World<W>| {
            world.committed_members().is_some_and(|it| it.voters == voters && !it.is_joint())
        };
        for _ in 0..SETTLE_TIMEOUT / self.conditions.election {
            self.request_voters(data_hosts);
            if self.run_until(self.conditions.election, is_done)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks the leader that these data nodes and the witness vote, and that the others only learn.
    fn request_voters(&mut self, data_hosts: &[usize]) {
        let Some(members) = self.members().filter(|members| !members.is_joint()) else { return };
        let voters = self.with_witness(data_hosts);
        let learner = |node| Learner { node, joins: false, replaces: BTreeSet::new() };
        let learners = members.all().filter(|node| !voters.contains(node)).map(learner).collect();
        self.administer(Order::Change(Arc::new(Membership { voters, learners, ..members })));
    }

    fn with_witness(&self, data_hosts: &[usize]) -> BTreeSet<NodeId> {
        let votes = |host: &usize| data_hosts.contains(host) || self.is_witness(*host);
        (0..self.nodes.len()).filter(votes).map(|host| self.nodes[host].id).collect()
    }

    /// Returns the members according to a leader's log, if the leader has committed them.
    fn committed_members(&self) -> Option<&Membership> {
        let leader = self.nodes.iter().find(|node| node.is_leader()).and_then(Node::replica)?;
        (leader.log().membership_index() <= leader.commit_index()).then(|| &**leader.membership())
    }
}
