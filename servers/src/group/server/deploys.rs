//! Connects [`deploys`](crate::group::deploys) with the Raft core and the pending requests. Only the
//! node of an application runs this.

use states::Input;

use super::Server;
use crate::group::apply::replay::Replay;
use crate::group::background::BackgroundTask;
use crate::group::deploys::repairs::needs_despite_log;
use crate::group::deploys::self_check::Rebuilt;
use crate::group::deploys::{StopStep, holds_commands, makes_checks, publish_outcomes};
use crate::group::outbox::Job;
use crate::group::outcomes::verifier::Hashed;
use crate::group::requests::no_ops::NO_OP;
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
            self.advance_handover();
            let (applier, snapshots) = (&mut self.applier, &mut self.snapshots);
            if self.deploys.advance(view!(self), applier, snapshots, &mut self.outbox) {
                self.step(Input::ProposeNoOp(NO_OP));
            }
            if self.view().records_outcomes() {
                self.use_restored_snapshot();
            }
        }
        if self.settings.is_application() {
            let proposal = self.deploys.propose_version(view!(self), &self.applier);
            self.step(proposal);
        }
    }

    /// Holds back commands while this leader is about to give way, and lets that go on once a check
    /// has confirmed the successor.
    pub(super) fn advance_handover(&mut self) {
        let view = view!(self);
        let (own, members) = (view.replica().id, view.replica().membership());
        let is_leaving = members.is_joint() && !members.next_voters.contains(&own);
        self.applier.deployment.is_handing_over = makes_checks(view, &self.applier)
            && (self.admin.requests.has_planned_handover()
                || self.deploys.is_stopping()
                || is_leaving);
        let clear = |order: &_| self.deploys.clear_successor(view, &self.applier, order);
        self.admin.requests.clear_successors(self.now, clear);
    }

    /// Hashes the restored snapshot of a check, or continues from that of a repair.
    fn use_restored_snapshot(&mut self) {
        let receiving = &self.snapshots.receiving;
        let restored = receiving.restored().filter(|meta| receiving.file(meta).is_some());
        let is_taken =
            self.is_unloaded() || self.raft.effects().restored_snapshot_to_activate.is_some();
        let Some(meta) = restored.filter(|_| !is_taken).cloned() else { return };
        if !needs_despite_log(self.view(), &self.applier, &meta) {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None));
        } else if !self.applier.deployment.is_halted() {
            let ((mut machine, _), file) = self.snapshots.receiving.install(&meta);
            let (index, hashed) = (meta.position.index, Hashed::Received);
            let steps = self.applier.deployment.digest_steps(&mut machine);
            self.applier
                .deployment
                .verifier_mut()
                .into_iter()
                .for_each(|it| it.on_snapshot_hashing());
            self.outbox.tasks.push(BackgroundTask::HashState { index, hashed, steps });
            self.outbox.tasks.push(BackgroundTask::Discard(file));
            self.applier.replaced = Some(machine);
        } else if meta.position.index <= self.replica().log().durable_index() {
            let snapshot_to_install = Some(self.install(&meta));
            self.outbox.jobs.push(Job { snapshot_to_install, ..Job::default() });
        }
    }

    /// Accepts the result of a [`SelfCheckTask`](crate::group::background::SelfCheckTask).
    pub fn on_self_check_result(&mut self, rebuilt: Option<Rebuilt<M>>) {
        let (applier, snapshots) = (&mut self.applier, &mut self.snapshots);
        if self.deploys.on_self_check_result(view!(self), rebuilt, applier, snapshots) {
            self.checks.digests.on_installed();
            self.requests.timers.clear();
            self.startup_log_replay = Replay::new(self.settings.resident_bytes);
        }
    }

    /// Updates this node's fitness, and releases held commands, after entries were applied.
    pub(super) fn finish_deploys(&mut self) {
        if self.applier.deployment.verifier().is_none() {
            return;
        }
        if self.deploys.update_fitness(view!(self), &self.applier, self.admin.is_retiring) {
            self.report_at_once();
            self.update_campaign_eligibility();
        }
        if self.view().records_outcomes() {
            self.deploys.request_records(view!(self), &self.applier, &mut self.outbox);
        }
        self.requests.place_again |=
            self.deploys.has_held_commands && !holds_commands(self.view(), &self.applier);
    }

    /// Advances the last step of a shutdown. Returns whether the node may exit.
    pub fn save_state(&mut self) -> bool {
        let is_handing_over = self.view().leads() && self.admin.requests.has_transfer();
        let (view, is_busy) = (view!(self), self.has_more_to_apply() || is_handing_over);
        let (applier, snapshots) = (&mut self.applier, &mut self.snapshots);
        let step = self.deploys.advance_stop(view, self.checks.own(), applier, snapshots, is_busy);
        if step != StopStep::Save {
            self.finish_deploys();
            publish_outcomes(view!(self), &mut self.applier, &mut self.outbox);
            return step == StopStep::Exit;
        }
        self.update_campaign_eligibility();
        self.take_snapshot_if_due();
        publish_outcomes(view!(self), &mut self.applier, &mut self.outbox);
        let is_hashing =
            self.applier.deployment.verifier().is_some_and(|it| it.computing().is_some());
        !is_hashing && !self.snapshots.local.is_in_progress()
    }

    /// Returns the first difference after which this node's state was replaced.
    pub fn repaired_difference(&self) -> Option<&str> {
        self.deploys.repaired_difference()
    }

    /// Returns why a shutdown that has ended does not protect the next deploy, if it does not.
    pub fn stop_failure(&self) -> Option<String> {
        self.deploys.stop_failure(self.view(), &self.applier, &self.snapshots)
    }
}
