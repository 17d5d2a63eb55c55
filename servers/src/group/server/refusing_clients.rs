//! Keeps the leadership, and with it the clients that look for the leader, away from a node whose
//! settings make it refuse clients.
//!
//! Such a node still campaigns. It may have the longest log, or all nodes may refuse clients, and an
//! operator needs a leader to repair that.

use messages::health::ClientAccess;
use messages::{NodeId, NodeKind};
use states::Micros;

use super::Server;
use crate::group::health::client_access::{AccessMismatch, DefaultUser};
use crate::machine::StateMachine;

/// Maximum time until a comparison notices a change of the members.
const COMPARISON_INTERVAL: Micros = Micros(1_000_000);

impl<M: StateMachine> Server<M> {
    /// Records whom this node's settings admit, and the `default` user if the node knows it.
    pub fn set_client_access(&mut self, access: ClientAccess, user: Option<DefaultUser>) {
        (self.admin.client_access, self.admin.default_user) = (access, user);
        self.admin.next_access_comparison = self.now;
        self.health.digests.repeat_report();
    }

    /// Finds the members that refuse clients, after each report and otherwise once in a while.
    pub(super) fn compare_client_access(&mut self) {
        if self.now < self.admin.next_access_comparison {
            return;
        }
        self.admin.next_access_comparison = self.now + COMPARISON_INTERVAL;
        self.admin.refusing_clients = self.find_refusing_members();
    }

    fn find_refusing_members(&self) -> Vec<(NodeId, AccessMismatch)> {
        let Some(user) = &self.admin.default_user else { return Vec::new() };
        let access_of = |node| match node == self.replica().id {
            true => self.admin.client_access,
            false => self.peers.client_access(node),
        };
        let voters = Vec::from_iter(self.roster().data_voters().map(access_of));
        let judge = |node| {
            // A standby serves the clients of another site.
            let peers = if self.kind_of(node) == NodeKind::Standby { &[] } else { &voters[..] };
            Some((node, user.mismatch(access_of(node), peers)?))
        };
        self.replica().membership().all().filter_map(judge).collect()
    }

    /// Returns the members that refuse clients, as far as this node knows.
    pub(crate) fn refusing_clients(&self) -> &[(NodeId, AccessMismatch)] {
        &self.admin.refusing_clients
    }

    /// Returns whether a member refuses clients, as far as this node knows.
    pub(crate) fn refuses_clients(&self, node: NodeId) -> bool {
        self.refusing_clients().iter().any(|(refusing, _)| *refusing == node)
    }

    /// Returns whether this leader should prefer another voter to one that refuses clients.
    pub(super) fn has_better_leader_than(&self, voter: NodeId) -> bool {
        let serves = |node| !self.refuses_clients(node) && self.is_healthy(node) == Some(true);
        self.refuses_clients(voter) && self.roster().data_voters().any(serves)
    }
}
