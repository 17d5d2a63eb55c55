//! Replaces the state of a node that has computed another result: a follower's by the leader's
//! snapshot, and a leader's by a replay of its own files.

use messages::outcomes::{Fitness, OutcomeMessage, OutcomeRecord};
use messages::{Content, LogIndex, NodeId, SnapshotMeta};
use states::Input;

use super::Server;
use crate::group::apply::replay::Replay;
use crate::group::background::BackgroundTask;
use crate::group::outbox::Job;
use crate::group::outcomes::repairs::Stage;
use crate::group::outcomes::self_check::{Rebuilt, SelfCheckTask};
use crate::group::outcomes::verifier::VerifierRole;
use crate::group::requests::no_ops::NO_OP;
use crate::machine::StateMachine;
use crate::os::log::{info, warn};

impl<M: StateMachine> Server<M> {
    pub(super) fn decides_outcomes(&self) -> bool {
        self.applier.verifier().is_some_and(|verifier| verifier.role() == VerifierRole::Decides)
    }

    pub(super) fn on_repair_request(
        &mut self,
        from: NodeId,
        applied: LogIndex,
        claim: OutcomeRecord,
    ) {
        if self.decides_outcomes() && self.replica().membership().is_member(from) {
            self.outcomes.repairs.on_request(from, applied, claim, self.now);
        }
    }

    pub(super) fn advance_repairs(&mut self) {
        if self.decides_outcomes() {
            self.outcomes.repairs.expire(self.now);
            self.begin_self_check();
            if !self.outcomes.repairs.has_claims() {
                for node in Vec::from_iter(self.outcomes.repairs.followers.keys().copied()) {
                    self.advance_repair_of(node);
                }
            }
        } else if self.applier.is_halted() {
            self.request_repair();
        }
        self.snapshots.sending.repairs = self.outcomes.repairs.recipients();
        self.install_repair();
    }

    /// Replays this leader's files up to the next digest that contradicts its state.
    fn begin_self_check(&mut self) {
        while !self.outcomes.repairs.is_checking {
            let lost = self.applier.verifier_mut().and_then(|it| it.lost_digest.take());
            let Some(claim) = lost.or_else(|| self.outcomes.repairs.take_claim()) else { return };
            let (replica, program) = (&self.raft.replica, self.settings.program());
            let snapshot = replica.snapshot().cloned();
            let first = snapshot.as_ref().map_or(LogIndex(0), |meta| meta.position.index);
            if (first..=self.applied()).contains(&claim.index) {
                let task = SelfCheckTask { program, snapshot, log: replica.log().clone(), claim };
                self.outbox.tasks.push(BackgroundTask::SelfCheck(Box::new(task)));
                self.outcomes.repairs.is_checking = true;
            }
        }
    }

    /// Accepts the result of [`BackgroundTask::SelfCheck`].
    pub fn on_self_check_result(&mut self, rebuilt: Option<Rebuilt<M>>) {
        self.outcomes.repairs.is_checking = false;
        let Some(Rebuilt { applier, record: OutcomeRecord { index, kind, digest, .. } }) = rebuilt
        else {
            return;
        };
        let is_stored = self.snapshot().is_some_and(|it| it.position.index > index)
            || self.snapshots.local.is_in_progress();
        if !self.decides_outcomes() || is_stored || self.applier.replaced.is_some() {
            // The followers ask again, and the next replay begins at the newer snapshot.
            return self.outcomes.repairs.followers.clear();
        }
        let text = format!("its state after entry {index} was not the one that its files produce");
        warn!("this node has rebuilt its state, since {text}");
        self.outcomes.repair_requests.repaired.get_or_insert(text);
        self.outcomes.repairs.followers.clear();
        self.applier.rewind(applier);
        self.applier.machine().on_installed();
        if let Some(verifier) = self.applier.verifier_mut() {
            verifier.records.truncate(index);
            verifier.records.set_digest(index, kind, digest);
        }
        self.health.digests.on_installed();
        self.requests.timers.clear();
        self.startup_log_replay = Replay::new(self.settings.resident_bytes);
    }

    fn advance_repair_of(&mut self, node: NodeId) {
        let Some(repair) = self.outcomes.repairs.followers.get_mut(&node) else { return };
        let (needed, applied) = (repair.applied.next(), self.applier.applied());
        let covered = self.raft.replica.snapshot().map_or(LogIndex(0), |it| it.position.index);
        match (&repair.stage, &mut self.snapshots.on_disk_machine_exports) {
            (Stage::Checked, _) if applied < needed => {
                repair.stage = Stage::Proposed;
                self.step(Input::ProposeNoOp(NO_OP));
            }
            (Stage::Checked | Stage::Proposed | Stage::Snapshotting, None) if covered >= needed => {
                repair.stage = Stage::Sending;
                self.snapshots.sending.restart(node);
                self.snapshots.sending.add(vec![node]);
            }
            (Stage::Checked | Stage::Proposed, Some(exports)) if applied >= needed => {
                repair.stage = Stage::Sending;
                self.snapshots.sending.restart(node);
                exports.add_followers(vec![node], needed.max(covered), self.now);
            }
            (Stage::Checked | Stage::Proposed | Stage::Snapshotting, None) if applied >= needed => {
                repair.stage = Stage::Snapshotting;
                if !self.snapshots.local.is_in_progress() {
                    self.request_snapshot();
                }
            }
            // The transfer has failed.
            (Stage::Sending, exports)
                if !self.snapshots.sending.includes(node)
                    && exports.as_ref().is_none_or(|it| !it.has_followers()) =>
            {
                repair.stage = Stage::Checked;
            }
            _ => {}
        }
    }

    fn request_repair(&mut self) {
        let Some(leader) = self.other_leader() else { return };
        if !self.snapshots.receiving.has_file()
            && self.outcomes.repair_requests.may_request(self.now)
        {
            let claim = self
                .applier
                .verifier()
                .and_then(|it| it.differing_digest())
                .cloned()
                .unwrap_or_default();
            let request = OutcomeMessage::Repair { applied: self.applied(), claim };
            self.send(leader, Content::Outcomes(request));
        }
    }

    /// Returns whether this node needs the snapshot to repair its state, although its log has the
    /// same entries.
    pub(super) fn needs_as_repair(&self, meta: &SnapshotMeta) -> bool {
        self.applier.is_halted()
            && (self.applied().next()..=self.replica().commit_index())
                .contains(&meta.position.index)
    }

    /// Continues from the restored snapshot of a repair, and installs its file.
    fn install_repair(&mut self) {
        let receiving = &self.snapshots.receiving;
        let restored = receiving.restored().filter(|meta| receiving.file(meta).is_some());
        let is_taken =
            self.is_unloaded() || self.raft.effects().restored_snapshot_to_activate.is_some();
        let Some(meta) = restored.filter(|_| !is_taken).cloned() else { return };
        if !self.needs_as_repair(&meta) {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None));
        } else if meta.position.index <= self.replica().log().durable_index() {
            let snapshot_to_install = Some(self.install(&meta));
            self.outbox.jobs.push(Job { snapshot_to_install, ..Job::default() });
        }
    }

    /// Records and logs a repair, if the state differed. Must be called before a snapshot replaces
    /// the state.
    pub(super) fn note_repair(&mut self) {
        let Some(difference) = self.applier.describe_difference() else { return };
        self.outcomes.repair_requests.on_ended(false, self.now);
        // A node without a snapshot has applied history that no later program has to reproduce.
        if self.snapshot().is_none() && !self.health.own.has_caught_up() {
            info!("continuing from the leader's snapshot, since {difference}");
        } else {
            warn!("continuing from the leader's snapshot, since {difference}");
            self.outcomes.repair_requests.repaired.get_or_insert(difference);
        }
    }

    /// Returns why this node's program cannot continue, if no other node can help.
    pub(super) fn refusal(&self) -> Option<String> {
        if self.outcomes.fitness != Fitness::SetAside {
            return None;
        }
        let is_set_aside = |voter| {
            voter == self.replica().id
                || self
                    .peers
                    .current_report(voter)
                    .is_some_and(|it| it.fitness == Fitness::SetAside)
        };
        let why = if self.outcomes.repair_requests.has_failed {
            "it cannot read the leader's snapshot either"
        } else if self.other_leader().is_none() && self.roster().data_voters().all(is_set_aside) {
            "no node can provide the recorded state"
        } else {
            return None;
        };
        let difference = self.applier.describe_difference()?;
        Some(format!(
            "{difference}; {why}. The data is unchanged: start the previous program. If the \
             program is the same, a command is not deterministic: correct it, and start once with \
             `accept_differences`"
        ))
    }
}
