//! Keeps the leadership, and with it the clients that look for the leader, away from a node whose
//! settings make it refuse clients.
//!
//! Such a node still campaigns. It may have the longest log, or all nodes may refuse clients, and an
//! operator needs a leader to repair that.

use messages::NodeId;
use messages::outcomes::Fitness;
use states::{Micros, Role};

use super::Server;
use crate::group::admin::requests::Order;
use crate::machine::StateMachine;

/// Election timeouts between two transfer attempts. Requests wait during each attempt.
const TRANSFER_INTERVAL_ELECTIONS: u64 = 4;

impl<M: StateMachine> Server<M> {
    /// Records whether this node's settings make it refuse clients that other nodes may serve.
    pub fn set_refuses_clients(&mut self, refuses: bool) {
        self.admin.refuses_clients = refuses;
        self.health.digests.repeat_report();
    }

    /// Returns whether a member refuses clients, as far as this node knows.
    pub(crate) fn refuses_clients(&self, node: NodeId) -> bool {
        if node == self.replica().id {
            return self.admin.refuses_clients;
        }
        self.peers.current_report(node).is_some_and(|it| it.fitness == Fitness::RefusesClients)
    }

    /// Returns whether this leader should prefer another voter to one that refuses clients.
    pub(super) fn has_better_leader_than(&self, voter: NodeId) -> bool {
        let serves = |node| !self.refuses_clients(node) && self.is_healthy(node) == Some(true);
        self.refuses_clients(voter) && self.roster().data_voters().any(serves)
    }

    /// Transfers leadership if this node refuses clients that another voter would serve.
    pub(super) fn transfer_if_refusing_clients(&mut self) {
        if self.state().role() == Role::Leader
            && self.has_better_leader_than(self.replica().id)
            && !self.admin.requests.has_transfer()
            && self.now >= self.admin.next_resign_attempt
        {
            let interval = Micros(TRANSFER_INTERVAL_ELECTIONS * self.replica().config.election.0);
            self.admin.next_resign_attempt = self.now + interval;
            self.administer(Order::HandOver(None));
        }
    }
}
