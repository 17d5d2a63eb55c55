//! Passes admin requests to the Raft core. They come from an operator, from a follower that wants
//! another leader, or from the server itself.

use std::sync::Arc;

use messages::{Content, LogIndex, NodeId};
use states::Role;

use super::Server;
use crate::group::admin::requests::{AdminError, AdminSuccess, Order};
use crate::machine::StateMachine;

/// The priority that marks an offer as an operator's request for a transfer. No configuration
/// allows this value.
const OPERATOR_REQUEST_PRIORITY: u64 = u64::MAX;

impl<M: StateMachine> Server<M> {
    /// Submits an admin request. Returns its number, under which
    /// [`Server::finished_admin_requests`] has the result.
    pub fn administer(&mut self, order: Order) -> u64 {
        if let Order::Change(wanted) = &order
            && let Some(voter) = self.voter_blocking_change(wanted)
        {
            return self.admin.requests.refuse(AdminError::Lags(voter));
        }
        if order == Order::RaiseLevel
            && let Some(member) = self.member_with_older_archiver()
        {
            return self.admin.requests.refuse(AdminError::OlderArchiver(member));
        }
        self.admin.requests.add(order, self.now, self.settings.client_timeout)
    }

    /// Returns the results since the last call, each with the number of its admin request.
    pub fn finished_admin_requests(&mut self) -> Vec<(u64, Result<AdminSuccess, AdminError>)> {
        self.admin.requests.take_results()
    }

    /// Makes the server's own admin requests that are due, and passes all pending ones to the Raft
    /// core.
    pub(super) fn advance_admin(&mut self) {
        self.update_campaign_eligibility();
        self.log_members();
        self.raise_level_if_due();
        self.step_admin_requests();
    }

    /// Returns whether snapshots have failed for so long that this node refuses writes as a leader.
    pub(super) fn lacks_snapshots(&self) -> bool {
        self.snapshots.local.machine_failure().is_some()
            && self.snapshots.local.is_log_over_twice_budget(self.applier.bytes_since_snapshot())
    }

    /// Tells the Raft core whether this node must not campaign, because it is unfit to lead.
    pub(super) fn update_campaign_eligibility(&mut self) {
        let (own, is_unfit) = (&self.health.own, self.is_unfit_to_decide());
        let awaits_rebuild = own.awaits_rebuild() && self.state().role() != Role::Leader;
        self.raft.replica.set_campaigning_disabled(
            self.leadership.must_step_down
                || own.is_wrong_or_suspect()
                || awaits_rebuild
                || is_unfit,
        );
    }

    /// Lets a leader log the initial members once a directory has been replaced. Older versions
    /// could create that directory with too few members, and the entry overrules them.
    fn log_members(&mut self) {
        let replica = self.replica();
        let members = replica.membership();
        if members.version == 0
            && members.all().any(|node| replica.log().latest_fence_index(node) > LogIndex(0))
            && self.settings.initial_voters.as_ref() == Some(&members.voters)
            && self.has_committed_as_leader()
            && self.now >= self.admin.next_log_members_attempt
        {
            let members = Arc::clone(members);
            self.admin.next_log_members_attempt = self.now + replica.config.election;
            self.administer(Order::Change(members));
        }
    }

    pub(super) fn step_admin_requests(&mut self) {
        while let Some(order) = self.admin.requests.next_input(self.applier.level(), &self.raft) {
            self.step(order);
        }
    }

    /// Asks the leader, which may be this node, to transfer leadership. There is no reply.
    pub fn ask_for_transfer(&mut self) {
        let Some(leader) = self.leadership().leader else { return };
        if leader != self.replica().id {
            if !self.replica().config.is_plain_protocol() {
                self.send(leader, Content::OfferToLeadWithPriority(OPERATOR_REQUEST_PRIORITY));
            }
        } else if !self.admin.requests.has_transfer() {
            self.administer(Order::HandOver(None));
        }
    }

    pub(super) fn on_offer(&mut self, from: NodeId, priority: u64) {
        if priority != OPERATOR_REQUEST_PRIORITY {
            self.leadership.offers.receive(from, priority, &self.raft, self.now);
        } else if self.state().role() == Role::Leader && self.replica().membership().is_member(from)
        {
            self.ask_for_transfer();
        }
    }
}
