//! People who change the members and let other nodes lead, at random moments. Must never know more
//! than a leader tells them.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, MAX_LEASE_MICROS, Membership, NodeId};
use rand::RngExt;
use servers::group::admin::requests::Order;

use crate::checks::Violation;
use crate::node::Node;
use crate::settings::Kind;
use crate::workload::Workload;
use crate::world::{Event, World};

/// Longest time until all nodes vote again, microseconds. Some need a snapshot first, at the lowest
/// rate.
const LONGEST_RETURN: u64 = 60_000_000;

/// Time within which a node that is not paused takes a turn, microseconds.
const NEXT_TURN: u64 = 1_000;

/// The lease durations that the operator sets, in microseconds.
const LEASES: [u64; 4] = [0, 25_000, MAX_LEASE_MICROS, MAX_LEASE_MICROS];

impl<W: Workload> World<W> {
    pub(crate) fn schedule_admin_request(&mut self) {
        if self.conditions.admin_request_every > 0
            && (self.conditions.changes || self.conditions.transfers)
        {
            let at =
                self.now + self.operator.random_range(1..2 * self.conditions.admin_request_every);
            self.schedule(at, Event::AdminRequest);
        }
    }

    pub(crate) fn on_admin_request(&mut self) {
        self.schedule_admin_request();
        if self.conditions.admin_request_every == 0 {
            return; // the time with faults is over
        }
        let changes = self.conditions.changes
            && (!self.conditions.transfers || self.operator.random_bool(0.7));
        if changes {
            self.report.faults.add(Kind::Change);
            self.change_members();
        } else {
            self.report.faults.add(Kind::HandOver);
            self.transfer_leadership();
        }
        if self.conditions.leases && self.operator.random_bool(0.7) {
            let at = self.now + self.operator.random_range(0..5_000);
            // If the others heard a leader that transfers leadership, they would still elect the
            // next one.
            self.schedule(at, Event::CutOff { is_deaf: !changes });
        }
    }

    /// Asks a leader to transfer leadership to a random node, or to any.
    pub(crate) fn transfer_leadership(&mut self) {
        let named = self.operator.random_bool(0.5);
        let place = self.operator.random_range(0..self.nodes.len());
        let to = named.then_some(self.nodes[place].id);
        self.administer(Order::HandOver(to));
    }

    /// Asks a leader for a random change of the members.
    pub(crate) fn change_members(&mut self) {
        // The next voters might lack an intact majority, which would leave little to test.
        if self.conditions.scenario.profile.is_none() && !self.nodes.iter().all(Node::is_intact) {
            return;
        }
        let Some(members) = self.members() else { return };
        let wanted = self.draw_members(&members);
        self.trace(|| format!("change the members to {wanted:?}"));
        self.administer(Order::Change(Arc::new(wanted)));
    }

    /// Asks a leader to remove the member that has a host's name.
    pub(crate) fn remove_member(&mut self, host: usize) {
        let Some(mut members) = self.members() else { return };
        members.voters.retain(|id| self.cluster.host(*id) != Some(host));
        members.learners.retain(|it| self.cluster.host(it.node) != Some(host));
        self.administer(Order::Change(Arc::new(members)));
    }

    fn draw_members(&mut self, members: &Membership) -> Membership {
        let mut wanted = members.clone();
        if self.conditions.leases && self.operator.random_bool(0.4) {
            wanted.lease = LEASES[self.operator.random_range(0..LEASES.len())];
            return wanted;
        }
        let random = &mut self.operator;
        let mut pick = |nodes: &BTreeSet<NodeId>| {
            let place = random.random_range(0..nodes.len().max(1));
            nodes.iter().nth(place).copied()
        };
        let voter = pick(&members.voters);
        let strangers = self.cluster.ids().filter(|id| !members.voters.contains(id)).collect();
        let stranger = pick(&strangers);
        let learner = |node, joins, replaces: Option<NodeId>| Learner {
            node,
            joins,
            replaces: replaces.into_iter().collect(),
        };
        match (self.operator.random_range(0..8), voter, stranger) {
            (0..2, Some(voter), _) => {
                wanted.voters.remove(&voter);
            }
            (2, Some(voter), _) => {
                wanted.voters.remove(&voter);
                wanted.learners.insert(learner(voter, self.operator.random_bool(0.5), None));
            }
            (3..6, _, Some(stranger)) => {
                wanted.learners.retain(|learner| learner.node != stranger);
                let replaces = voter.filter(|_| self.operator.random_bool(0.3));
                let joins = self.operator.random_bool(0.7);
                wanted.learners.insert(learner(stranger, joins, replaces));
            }
            // Several at once: only then can a majority before the change and one after it have no
            // node in common.
            (6.., ..) => {
                wanted.voters = members.all().filter(|_| self.operator.random_bool(0.5)).collect();
            }
            _ => {}
        }
        wanted
    }

    /// Returns the members according to a leader's log.
    pub fn members(&self) -> Option<Membership> {
        let leader = self.nodes.iter().find(|node| node.is_leader())?;
        leader.replica().map(|replica| (**replica.membership()).clone())
    }

    /// Submits an admin request to the cluster, if it has a leader.
    pub fn administer(&mut self, mut order: Order) {
        if let Some(leader) = self.nodes.iter().position(Node::is_leader) {
            if let Order::Change(wanted) = &mut order
                && self.conditions.scenario.asks_peers
            {
                self.add_contacts(leader, Arc::make_mut(wanted));
            }
            self.nodes[leader].administer(order);
            self.wake(leader);
        }
    }

    /// Lets all nodes vote again, since the checks at the end of a run expect the same of each.
    pub fn call_all_back(&mut self) -> Result<(), Violation> {
        self.run_until(NEXT_TURN, |_| false)?; // a node that was paused may still have an admin request
        if self.all_vote() {
            return Ok(());
        }
        // A seed may generate that the log keeps nothing for slow followers. While it grows
        // quickly, they would need one snapshot after the other.
        self.asking = false;
        let mut end = self.now + LONGEST_RETURN;
        let mut has_helped = false;
        while !self.all_vote() {
            self.await_leader()?;
            if let Some(members) = self.members().filter(|members| !members.is_joint()) {
                let strangers = self.cluster.ids().filter(|id| !members.voters.contains(id));
                // A new node must ask by itself, unless it is damaged.
                let is_damaged = |id| self.nodes.iter().any(|it| it.id == id && it.needs_repair());
                let strangers = strangers.filter(|id| self.stated.knows(*id) || is_damaged(*id));
                let learner = |node| Learner { node, joins: true, replaces: BTreeSet::new() };
                let learners: BTreeSet<Learner> = strangers.map(learner).collect();
                let gone = members.all().find(|id| self.cluster.current_host_of(*id).is_none());
                if let Some(host) = gone.and_then(|id| self.cluster.host(id)) {
                    self.remove_member(host);
                } else if learners != members.learners {
                    self.administer(Order::Change(Arc::new(Membership { learners, ..members })));
                }
            }
            self.run_until(4 * self.conditions.election, World::all_vote)?;
            if self.now > end {
                if let Some(copy) = self.nodes.iter().position(|it| it.informants() == Some(0)) {
                    self.empty_disk(copy, self.now)?;
                } else if !has_helped && self.nodes.iter().any(Node::knows_of_damage) {
                    has_helped = true;
                    self.unblock_healing()?;
                } else {
                    return Err("liveness: a minute without trouble, and some do not vote".into());
                }
                end = self.now + LONGEST_RETURN;
            }
        }
        self.resume_requests();
        Ok(())
    }

    fn all_vote(&self) -> bool {
        let votes = |node: &Node<_>| {
            node.replica().is_some_and(|replica| {
                let members = replica.membership();
                !replica.is_recovering()
                    && members.voters.len() == self.nodes.len()
                    && !members.is_joint()
                    && replica.log().membership_index() <= replica.commit_index()
            })
        };
        self.nodes.iter().all(votes)
    }
}
