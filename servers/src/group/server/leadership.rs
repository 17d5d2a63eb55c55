//! Passes the facts to [`leadership`](crate::group::leadership), and carries out its choice. The
//! server begins no other transfer by itself.

use messages::{Content, NodeId};

use super::Server;
use crate::group::admin::requests::Order;
use crate::group::leadership::choice::{Choice, Drawback};
use crate::group::leadership::contenders::LeadershipFacts;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Updates the facts about this node, and transfers leadership if a better node could lead. It
    /// must come before requests are dispatched, so that a new leader which should give way to an
    /// older version appends none.
    pub(super) fn advance_leadership(&mut self) {
        let disk = self.leadership.slow_disk.input(self.now, &self.raft.replica);
        self.step(disk);
        let lacks_snapshots = self.snapshots.are_failing(&self.applier);
        self.leadership.observe_snapshots(
            self.snapshots.is_apply_paused_for_memory,
            lacks_snapshots,
            self.now,
        );
        self.leadership.apply_lag.update(view!(self), self.applier.applied());
        let faster = self.leadership.advance_trials(view!(self), &mut self.outbox);
        if self.leadership.update_handicap(self.now) {
            self.report_at_once();
        }
        self.leadership.offers.forget_old(&self.raft, self.now);
        self.leadership.update_step_down(self.health.assess(view!(self), self.checks.own()));
        if self.transfer_if_outranked(faster.as_deref()) {
            self.step_admin_requests();
        }
        let priority = self.settings.priority;
        let is_fit = priority > 0 && self.leadership.is_fit_to_offer(&self.leadership_facts());
        if let Some(leader) =
            self.leadership.offers.make(self.now, &self.raft, self.applier.applied(), is_fit)
        {
            self.outbox.send(leader, Content::OfferToLeadWithPriority(priority));
        }
    }

    /// Begins a transfer if one is due, and returns whether it has. `faster` are the voters to which
    /// this leader has just lost its link trials.
    pub(super) fn transfer_if_outranked(&mut self, faster: Option<&[NodeId]>) -> bool {
        let Choice::Transfer(to, reason) = self.choose_leader(faster) else { return false };
        self.leadership.on_transfer(self.replica().term(), to, reason, self.now);
        let (requests, timeout) = (&mut self.admin.requests, self.settings.client_timeout);
        match reason {
            // The successor may never catch up over these links.
            Drawback::SlowLinks => requests.add_resignation(to, self.now, timeout),
            // A check would have to wait for the very disk or snapshots that are at fault.
            Drawback::SlowDisk | Drawback::HeldUp | Drawback::Damaged | Drawback::NotReady => {
                requests.add(Order::HandOver(Some(to)), self.now, timeout);
            }
            _ => drop(self.administer(Order::HandOver(Some(to)))),
        }
        true
    }

    /// Returns whether this node should begin a transfer now.
    pub(super) fn choose_leader(&self, faster: Option<&[NodeId]>) -> Choice {
        match self.view().leads() && !self.admin.requests.has_transfer() {
            true => self.leadership.choose(&self.leadership_facts(), faster),
            false => Choice::Stay,
        }
    }

    fn leadership_facts(&self) -> LeadershipFacts<'_> {
        LeadershipFacts {
            members: self.members(),
            deploys: &self.deploys,
            version: self.applier.sessions().version(),
            is_trusted: self.applier.deployment.is_trusted(),
            is_retiring: self.admin.is_retiring,
        }
    }
}
