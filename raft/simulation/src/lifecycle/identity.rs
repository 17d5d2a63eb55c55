//! How a host gets its identity: as an initial member, under a new id, or in the place of a lost
//! directory.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, NodeId};
use servers::group::admin::requests::Order;
use servers::lifecycle::{CreateParameters, LifecycleEvent};
use states::Micros;

use super::action_checks::{Evidence, Round};
use crate::checks::Violation;
use crate::coverage::{BOOTSTRAPPED, JOINED, JOINED_REPLACED};
use crate::node::Node;
use crate::workload::Workload;
use crate::world::World;

impl<W: Workload> World<W> {
    /// Checks the identity of a directory that is about to be created, and gives it to the host.
    pub(super) fn assign_identity(
        &mut self,
        node: usize,
        CreateParameters { identity, replaces, .. }: &CreateParameters,
        evidence: &Evidence,
    ) -> Result<(), Violation> {
        let id = identity.node;
        let fail = |what| Err(format!("lifecycle: {identity} {what}"));
        if self.is_bootstrap_pending() {
            self.cluster.id = identity.cluster;
            self.report.coverage.add_extra(BOOTSTRAPPED);
        }
        if identity.cluster != self.cluster.id {
            return fail("is of another cluster");
        }
        // A witness counts no quorum. If it is late, it takes the present members for the initial ones.
        let counts_quorums = !identity.joined && !self.is_witness(node);
        if counts_quorums && identity.members != self.cluster.initial_members {
            return fail("counts a quorum among other members than the initial ones");
        }
        if replaces.is_some() {
            if identity.joined && !self.stated.is_in_log(|index| self.checks.committed_term(index))
            {
                return fail("relies on the log for its members, which no committed entry states");
            }
            if !evidence.round.misses(id, Micros(self.conditions.election)) {
                return fail("replaces a member that no leader misses");
            }
            self.check_interval(id, &evidence.round)?;
            if !self.cluster.initial_members.contains_key(&id) {
                self.report.coverage.add_extra(JOINED_REPLACED);
            }
        } else if evidence.was_member {
            return fail("undoes its removal");
        } else if self.cluster.host(id).is_some() && self.nodes[node].start_count() > 0 {
            return fail("begins again, and forgets its promises");
        } else {
            self.nodes[node].begin_as_new();
        }
        let member = self.member(node);
        self.nodes[node].id = id;
        self.cluster.assign(id, member);
        self.stated.assign(id, member);
        Ok(())
    }

    /// Whether the hosts have yet to bootstrap their cluster.
    pub(crate) fn is_bootstrap_pending(&self) -> bool {
        self.conditions.scenario.bootstraps
            && !self.report.coverage.extra().contains_key(BOOTSTRAPPED)
    }

    pub(super) fn check_interval(&self, id: NodeId, round: &Round) -> Result<(), Violation> {
        match self.was_just_replaced(id, round) {
            true => Err(format!("lifecycle: {id} is replaced twice within the interval")),
            false => Ok(()),
        }
    }

    /// Whether the leaders of a round must know of a replacement within the interval. They measure
    /// it in log time, which may jump a little at an election.
    pub(super) fn was_just_replaced(&self, id: NodeId, round: &Round) -> bool {
        self.observed.fences.iter().any(|(position, fence)| {
            (fence.node, fence.emptied) == (id, true)
                && self.now < fence.written + self.conditions.scenario.replacement_interval * 3 / 4
                && position.index.0 <= round.committed
                && Some(position.term) <= round.oldest_leader()
                && self.checks.committed_term(position.index) == Some(position.term)
        })
    }

    pub(crate) fn on_join(&mut self, process: u64) -> Result<(), Violation> {
        let Some(node) = self.host_of(process) else { return Ok(()) };
        let result = self.add_member(node).map_err(str::to_owned);
        self.pass(node, LifecycleEvent::Joined(result))
    }

    /// Does what `raft member add` does, but leaves it to the next attempt to see the result.
    fn add_member(&mut self, node: usize) -> Result<(), &'static str> {
        let leader = self.nodes.iter().position(Node::is_leader).ok_or("there is no leader")?;
        self.crossing((node, leader)).ok_or("the leader does not answer")?;
        let (id, mut members) = (self.nodes[node].id, self.members().expect("there is a leader"));
        if members.is_member(id) {
            return Ok(());
        }
        if members.all().any(|other| self.cluster.host(other) == Some(node)) {
            return Err("its name is taken");
        }
        members.learners.insert(Learner { node: id, joins: true, replaces: BTreeSet::new() });
        self.administer(Order::Change(Arc::new(members)));
        self.report.coverage.add_extra(JOINED);
        Err("the result is uncertain")
    }
}
