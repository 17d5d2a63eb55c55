//! Passes admin requests to the Raft core. They come from an operator, from a follower that wants
//! another leader, or from the server itself.

use std::sync::Arc;

use messages::{Content, LogIndex, NodeId};
use states::{Micros, Role};

use super::Server;
use crate::group::admin::requests::{AdminError, AdminSuccess, Order};
use crate::group::health::member_health::Integrity;
use crate::machine::StateMachine;

/// The priority that marks an offer as an operator's request for a transfer. No configuration
/// allows this value.
const OPERATOR_REQUEST_PRIORITY: u64 = u64::MAX;
/// Time between two transfer attempts by a leader that is throttled by its snapshots. The next
/// leader may be no better.
const THROTTLED_TRANSFER_INTERVAL: Micros = Micros(10_000_000);

impl<M: StateMachine> Server<M> {
    /// Submits an admin request. Returns its number, under which
    /// [`Server::finished_admin_requests`] has the result.
    pub fn administer(&mut self, order: Order) -> u64 {
        if let Order::Change(wanted) = &order
            && let Some(voter) = self.voter_blocking_change(wanted)
        {
            return self.admin.requests.refuse(AdminError::Lags(voter));
        }
        self.admin.requests.add(order, self.now, self.settings.client_timeout)
    }

    /// Returns the results since the last call, each with the number of its admin request.
    pub fn finished_admin_requests(&mut self) -> Vec<(u64, Result<AdminSuccess, AdminError>)> {
        self.admin.requests.take_results()
    }

    /// Transfers leadership to a better node if there is one, and passes pending admin requests to
    /// the Raft core.
    pub(super) fn advance_admin(&mut self) {
        let disk = self.admin.slow_disk.input(self.now, &self.raft.replica);
        self.step(disk);
        if self.state().role() == Role::Leader && self.admin.slow_disk.should_transfer(self.now) {
            self.administer(Order::HandOver(None));
        }
        self.advance_link_trials();
        let is_held_up = self.transfer_if_held_up();
        self.admin.must_step_down = is_held_up && self.has_only_cut_off_successors();
        self.update_campaign_eligibility();
        self.log_members();
        self.compare_client_access();
        self.transfer_if_refusing_clients();
        self.raise_level_if_due();
        self.step_admin_requests();
        let is_fit = !self.admin.is_retiring
            && !self.refuses_clients(self.replica().id)
            && !self.replica().is_witness()
            && self.applier.is_trusted()
            && self.integrity() == Integrity::Intact
            && !self.replica().is_in_election_backoff(self.now)
            && !self.admin.slow_disk.is_in_doubt();
        if let Some(leader) =
            self.admin.preference.offer(self.now, &self.raft, self.applier.applied(), is_fit)
        {
            self.send(leader, Content::OfferToLeadWithPriority(self.settings.priority));
        }
    }

    /// Transfers leadership if this node refuses writes because its snapshots fail, or has applied
    /// nothing for too long because it waits for a snapshot. Returns whether it leads in such a
    /// state.
    fn transfer_if_held_up(&mut self) -> bool {
        let since = self.admin.throttled_since.unwrap_or(self.now);
        self.admin.throttled_since = self.snapshots.is_apply_paused_for_memory.then_some(since);
        let Some(led_since) = self.health.led_since else {
            let leader = self.state().leader(self.replica()).filter(|it| *it != self.replica().id);
            self.admin.previous_leader = leader.or(self.admin.previous_leader);
            return false;
        };
        // If all nodes are throttled, each leader waits twice as long as the one before.
        let elected_after = Micros(led_since.0.saturating_sub(since.0));
        let timeout = self.settings.max_busy.max(elected_after);
        let is_throttled =
            self.snapshots.is_apply_paused_for_memory && self.now > since.max(led_since) + timeout;
        let is_held_up = is_throttled || self.lacks_snapshots();
        if is_held_up
            && !self.admin.requests.has_transfer()
            && self.now >= self.admin.next_resign_attempt
        {
            self.admin.next_resign_attempt = self.now + THROTTLED_TRANSFER_INTERVAL;
            // Two throttled nodes must not pass the leadership back and forth.
            let successor = self.next_in_rotation().filter(|_| since < led_since);
            self.administer(Order::HandOver(successor));
        }
        is_held_up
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
            self.admin.must_step_down || own.is_wrong_or_suspect() || awaits_rebuild || is_unfit,
        );
    }

    /// Returns whether no transfer can succeed, but a data voter is running that this leader cannot
    /// reach. That voter can be elected with a witness's vote once the leader has stepped down.
    fn has_only_cut_off_successors(&self) -> bool {
        let others = || self.roster().data_voters().filter(|voter| *voter != self.replica().id);
        others().any(|voter| self.is_cut_off(voter))
            && others().all(|voter| self.is_healthy(voter) != Some(true))
    }

    /// Returns the healthy data voter with the next higher id, wrapping around, and passing over
    /// the previous leader.
    fn next_in_rotation(&self) -> Option<NodeId> {
        let own = self.replica().id;
        let others = self.roster().data_voters().filter(|voter| {
            *voter != own
                && Some(*voter) != self.admin.previous_leader
                && self.is_healthy(*voter) == Some(true)
                && !self.has_better_leader_than(*voter)
        });
        others.min_by_key(|voter| (*voter < own, *voter))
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

    fn step_admin_requests(&mut self) {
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
            if !self.runs_newer_version(from)
                && self.admin.preference.accepts(from, priority, self.now, &self.raft)
            {
                self.administer(Order::HandOver(Some(from)));
            }
        } else if self.state().role() == Role::Leader && self.replica().membership().is_member(from)
        {
            self.ask_for_transfer();
        }
    }
}
