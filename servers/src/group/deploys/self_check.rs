//! Before a leader replaces a follower's state, it replays its own snapshot and log. If that gives
//! the follower's state, it is the leader's memory that is wrong, as after a flipped bit or a query
//! that has changed it.

use messages::LogIndex;
use messages::digests::StateSummary;
use messages::outcomes::DigestKind;

use super::{Deploys, decides_outcomes};
use crate::group::apply::applier::Applier;
use crate::group::background::{BackgroundTask, SelfCheckTask};
use crate::group::outbox::Outbox;
use crate::group::outcomes::hash_state;
use crate::group::snapshots::{ReplicatedState, SnapshotState, restore};
use crate::group::view::ClusterView;
use crate::machine::StateMachine;
use crate::os::log::warn;
use crate::os::panics::catch;
use crate::storage::snapshot_files::SnapshotFiles;
use crate::storage::{self, Disk, Fetcher};

/// A replayed state that has the claimed digest.
pub struct Rebuilt<M> {
    pub(crate) applier: Applier<M>,
    digest: StateSummary,
}

impl SelfCheckTask {
    /// Replays the files into a fresh state. Returns that state if it has the claimed digest.
    pub fn run<M: StateMachine, D: Disk>(
        self,
        files: &SnapshotFiles<D>,
        mut state: ReplicatedState<M>,
    ) -> Option<Rebuilt<M>> {
        let SelfCheckTask { program, snapshot, log, claim } = self;
        let replay = move || {
            let disk = files.disk();
            if let Some(meta) = &snapshot {
                restore(
                    &mut storage::snapshot(&disk, files.cluster(), meta.position).ok()?,
                    &mut state,
                )
                .ok()?;
            }
            let (mut applier, mut fetcher) =
                (Applier::new(state, snapshot.as_ref()), Fetcher::default());
            applier.set_program(program);
            applier
                .apply_all(&log, claim.index, usize::MAX, |piece| fetcher.read(&disk, piece))
                .ok()?;
            applier.check().ok()?;
            let digest = hash_state(applier.deployment.digest_steps(&mut applier.machine));
            let agrees =
                digest.digest.content == claim.digest.content && !claim.digest.is_missing();
            agrees.then_some(Rebuilt { applier, digest })
        };
        catch(replay).ok().flatten()
    }
}

impl Deploys {
    /// Replays this leader's files up to the next digest that contradicts its state.
    pub(super) fn begin_self_check(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
        outbox: &mut Outbox,
    ) {
        while !self.repairs.is_checking {
            let lost = applier.deployment.verifier_mut().and_then(|it| it.lost_digest.take());
            let Some(claim) = lost.or_else(|| self.repairs.take_claim()) else { return };
            let (replica, program) = (view.replica(), view.settings.program());
            let snapshot = replica.snapshot().cloned();
            let first = snapshot.as_ref().map_or(LogIndex(0), |meta| meta.position.index);
            // An earlier digest may be another program's, and says nothing about this node's memory.
            let own = applier.deployment.verifier().map_or(first, |it| it.decides_after.next());
            if (first.max(own)..=applier.applied()).contains(&claim.index) {
                let task = SelfCheckTask { program, snapshot, log: replica.log().clone(), claim };
                outbox.tasks.push(BackgroundTask::SelfCheck(Box::new(task)));
                self.repairs.is_checking = true;
            }
        }
    }

    /// Handles the result of a [`SelfCheckTask`]. Returns whether that has replaced this node's state.
    pub fn on_self_check_result<M: StateMachine>(
        &mut self,
        view: ClusterView,
        rebuilt: Option<Rebuilt<M>>,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
    ) -> bool {
        self.repairs.is_checking = false;
        let Some(Rebuilt { applier: replayed, digest }) = rebuilt else { return false };
        let index = replayed.applied();
        // States that differ only in the order of a list have the same content.
        let recorded = applier.deployment.verifier().and_then(|it| it.records.get(index));
        if recorded.is_some_and(|it| it.digest.content == digest.digest.content) {
            return false;
        }
        let is_stored = snapshots.newest().is_some_and(|it| it.position.index > index)
            || (snapshots.local.is_in_progress() && !self.checks.holds_snapshot());
        if !decides_outcomes(applier) || is_stored || applier.replaced.is_some() {
            // The followers ask again, and the next replay begins at the newer snapshot.
            self.repairs.clear();
            return false;
        }
        let text = format!("its state after entry {index} was not the one that its files produce");
        warn!("this node has rebuilt its state, since {text}");
        self.repair_requests.repaired.get_or_insert(text);
        self.repairs.clear();
        if self.checks.abandon().is_some() {
            snapshots.local.cancel();
        }
        applier.rewind(replayed);
        applier.machine().hosting().on_installed();
        if let Some(verifier) = applier.deployment.verifier_mut() {
            verifier.records.truncate(index);
            verifier.records.set_digest(index, view.settings.version, DigestKind::Cheap, &digest);
        }
        true
    }
}
