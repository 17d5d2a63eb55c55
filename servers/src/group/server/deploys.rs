//! Connects [`deploys`](crate::group::deploys) with the Raft core and the pending requests. Only the
//! node of an application runs this.

use messages::NodeId;
use states::{Input, RequestId};

use super::Server;
use crate::group::api::Outcome;
use crate::group::apply::replay::Replay;
use crate::group::deploys::repairs::needs_as_repair;
use crate::group::deploys::self_check::Rebuilt;
use crate::group::deploys::{StopStep, holds_commands, prefers_own_reply, publish_outcomes};
use crate::group::outbox::Job;
use crate::group::requests::no_ops::NO_OP;
use crate::group::requests::pending::RequestStage;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Starts verifying outcomes against the content of the outcome file. Must be called before the
    /// first turn.
    pub(crate) fn load_outcomes(&mut self, file: &[u8]) {
        self.deploys.load_records(view!(self), &mut self.applier, file);
    }

    /// Does the work that is due before entries are applied and requests are dispatched.
    pub(super) fn advance_deploys(&mut self) {
        if self.applier.deployment.verifier().is_some() {
            let (applier, snapshots) = (&mut self.applier, &mut self.snapshots);
            if self.deploys.advance(view!(self), applier, snapshots, &mut self.outbox) {
                self.step(Input::ProposeNoOp(NO_OP));
            }
            if self.view().records_outcomes() {
                self.install_repair();
            }
        }
        if self.settings.is_application() {
            let proposal = self.deploys.propose_version(view!(self), &self.applier);
            self.step(proposal);
        }
    }

    /// Continues from the restored snapshot of a repair, and installs its file.
    fn install_repair(&mut self) {
        let receiving = &self.snapshots.receiving;
        let restored = receiving.restored().filter(|meta| receiving.file(meta).is_some());
        let is_taken =
            self.is_unloaded() || self.raft.effects().restored_snapshot_to_activate.is_some();
        let Some(meta) = restored.filter(|_| !is_taken).cloned() else { return };
        if !needs_as_repair(self.view(), &self.applier, &meta) {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None));
        } else if meta.position.index <= self.replica().log().durable_index() {
            let snapshot_to_install = Some(self.install(&meta));
            self.outbox.jobs.push(Job { snapshot_to_install, ..Job::default() });
        }
    }

    /// Accepts the result of a [`SelfCheckTask`](crate::group::background::SelfCheckTask).
    pub fn on_self_check_result(&mut self, rebuilt: Option<Rebuilt<M>>) {
        if self.deploys.on_self_check_result(rebuilt, &mut self.applier, &self.snapshots) {
            self.checks.digests.on_installed();
            self.requests.timers.clear();
            self.startup_log_replay = Replay::new(self.settings.resident_bytes);
        }
    }

    /// Gives a caller the leader's reply, unless it should wait for this node's own.
    pub(super) fn on_leaders_reply(&mut self, leader: NodeId, id: RequestId, outcome: Outcome) {
        let prefers_own = prefers_own_reply(self.view(), self.machine(), leader)
            && matches!(outcome, Outcome::Done { .. })
            && self.requests.pending.get(id).is_some_and(|it| it.is_clients_write());
        if !prefers_own {
            return self.reply(id, outcome);
        }
        self.unregister_from_stage(id);
        self.requests.pending.set_stage(id, RequestStage::Asked);
        self.deploys.hold_reply(view!(self), id, outcome);
    }

    /// Updates this node's fitness, and releases held replies and commands, after entries were
    /// applied.
    pub(super) fn finish_deploys(&mut self) {
        if self.applier.deployment.verifier().is_none() {
            return;
        }
        if self.deploys.update_fitness(view!(self), &self.applier, self.admin.is_retiring) {
            self.report_at_once();
            self.update_campaign_eligibility();
        }
        for (id, outcome) in
            self.deploys.release_held_replies(&self.applier, &self.requests.pending, self.now)
        {
            self.reply(id, outcome);
        }
        self.requests.place_again |=
            self.deploys.has_held_commands && !holds_commands(self.view(), &self.applier);
    }

    /// Advances the last step of a shutdown. Returns whether the node may exit.
    pub fn save_state(&mut self) -> bool {
        let (view, has_more) = (view!(self), self.has_more_to_apply());
        let step = self.deploys.advance_stop(
            view,
            self.checks.own(),
            &self.applier,
            &mut self.snapshots,
            has_more,
        );
        if step != StopStep::Save {
            return step == StopStep::Exit;
        }
        self.update_campaign_eligibility();
        self.take_snapshot_if_due();
        publish_outcomes(view!(self), &mut self.applier, &mut self.outbox);
        let is_hashing = self.applier.deployment.verifier().is_some_and(|it| it.is_computing());
        !is_hashing && !self.snapshots.local.is_in_progress()
    }
}
