//! Passes admin requests to the Raft core. They come from an operator, from a follower that wants
//! another leader, or from the server itself.

use std::sync::Arc;

use messages::{Content, LogIndex, NodeId};
use states::{Config, Micros, Role};

use super::Server;
use crate::group::admin::requests::{AdminError, AdminSuccess, Order};
use crate::group::deploys::{MAX_CHECK_WAIT, makes_checks};
use crate::machine::StateMachine;

/// The priority that marks an offer as an operator's request for a transfer. No configuration
/// allows this value.
const OPERATOR_REQUEST_PRIORITY: u64 = u64::MAX;
/// Minimum time that a planned change of leader waits for its check.
const MIN_CHECK_WAIT: Micros = Micros(2_000_000);

impl<M: StateMachine> Server<M> {
    /// Submits an admin request. Returns its number, under which
    /// [`Server::finished_admin_requests`] has the result.
    pub fn administer(&mut self, order: Order) -> u64 {
        if let Order::Change(wanted) = &order
            && let Some(voter) =
                self.members().voter_blocking_change(wanted, &self.status(), self.evidence())
        {
            return self.admin.requests.refuse(AdminError::Lags(voter));
        }
        if order == Order::RaiseLevel
            && let Some(member) = self.admin.upgrade.member_with_older_archiver(self.view())
        {
            return self.admin.requests.refuse(AdminError::OlderArchiver(member));
        }
        let own = self.replica().id;
        let ends_leadership = !order.lets_lead(own, own, self.replica().membership());
        let number = self.admin.requests.add(order, self.now, self.settings.client_timeout);
        if ends_leadership && makes_checks(self.view(), &self.applier) {
            // Callers wait meanwhile. A stopping leader has no choice but to let them.
            let usual = Micros(self.settings.client_timeout.0 / 2).max(MIN_CHECK_WAIT);
            let patience = if self.admin.is_retiring { MAX_CHECK_WAIT } else { usual };
            self.admin.requests.require_clearance(self.now + patience);
            self.advance_handover();
        }
        number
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
        if self.admin.upgrade.take_due(view!(self)) {
            self.administer(Order::RaiseLevel);
        }
        self.step_admin_requests();
    }

    /// Tells the Raft core whether this node must not campaign, because it is unfit to lead.
    pub(super) fn update_campaign_eligibility(&mut self) {
        let (own, is_unfit) = (self.checks.own(), self.deploys.is_unfit_to_decide(self.view()));
        let awaits_rebuild = own.awaits_rebuild() && self.state().role() != Role::Leader;
        self.raft.replica.set_campaigning_disabled(
            self.leadership.must_step_down()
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
            && self.view().has_committed_as_leader()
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
                self.outbox
                    .send(leader, Content::OfferToLeadWithPriority(OPERATOR_REQUEST_PRIORITY));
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

    /// Records whether an archiver of an older version holds the level back.
    pub fn set_outdated_archiver(&mut self, has_outdated_archiver: bool) {
        self.admin.upgrade.has_outdated_archiver = has_outdated_archiver;
    }

    /// Sets whether this node ignores its peers, and sends them no Raft messages. Its log then stays
    /// as it is during and after a forced takeover.
    pub fn detach(&mut self, is_detached: bool) {
        self.settings.is_detached = is_detached;
    }

    /// Returns whether the cluster may still be at a level at which this version does not serve. A
    /// node that replays its log or catches up knows the cluster's level from its data directory.
    pub(super) fn is_below_min_level(&self) -> bool {
        let Config { first_level, min_level, .. } = self.replica().config;
        let applied = self.applier.level().max(self.health.handshake.highest_applied_level());
        applied.max(first_level) < min_level
    }

    /// Returns whether this node follows a leader that has not raised the log to the minimum level,
    /// which a leader of this version does with its first entry.
    pub(crate) fn follows_below_min_level(&self) -> bool {
        let (replica, log) = (self.replica(), self.replica().log());
        self.is_below_min_level()
            && log.level() < replica.config.min_level
            && log.last().term == replica.term()
            && self.state().has_active_leader(replica)
    }
}
