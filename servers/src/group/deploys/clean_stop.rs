//! An application's node takes a snapshot when it stops, so that the next program continues from
//! the state that this one has reached, instead of applying its commands again.

use messages::LogIndex;
use states::{Micros, Time};

use super::Deploys;
use crate::group::apply::applier::Applier;
use crate::group::integrity::local_state::{Integrity, OwnHealth};
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Maximum time that a stopping node waits for the entries that it has acknowledged.
const MAX_WAIT: Micros = Micros(1_000_000);

/// The stages in which a stopping node saves its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopStage {
    /// The node applies the entries that it has acknowledged, up to this index, but only until this
    /// time.
    Applying(LogIndex, Time),
    /// The node applies no more entries, and waits for its snapshot.
    Saving,
}

/// What a stopping node does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopStep {
    Exit,
    /// It goes on applying entries.
    Wait,
    /// It applies nothing more, and exits once its snapshot is complete.
    Save,
}

impl Deploys {
    /// Advances the last step of a shutdown, and requests the snapshot when that is due.
    pub fn advance_stop<M: StateMachine>(
        &mut self,
        view: ClusterView,
        own: &OwnHealth,
        applier: &Applier<M>,
        snapshots: &mut SnapshotState<M>,
        has_more_to_apply: bool,
    ) -> StopStep {
        let deployment = &applier.deployment;
        let can_save = deployment.verifier().is_some()
            && !deployment.is_halted()
            && own.integrity() == Integrity::Intact
            && !own.is_disputed()
            && !snapshots.receiving.has_file();
        if !can_save {
            return StopStep::Exit;
        }
        let last = view.replica().log().last().index;
        let stop = *self.stop.get_or_insert(StopStage::Applying(last, view.now + MAX_WAIT));
        if let StopStage::Applying(acknowledged, until) = stop {
            let is_behind = applier.applied() < acknowledged.min(last) || !deployment.is_trusted();
            let can_advance = has_more_to_apply || view.other_leader().is_some();
            if applier.is_within_entry() || (is_behind && can_advance && view.now < until) {
                return StopStep::Wait;
            }
            let saved = snapshots.newest().map_or(LogIndex(0), |it| it.position.index);
            // An on-disk state machine needs no snapshot: its database already holds the state.
            if deployment.last_change <= saved || snapshots.on_disk_machine_exports.is_some() {
                return StopStep::Exit;
            }
            self.stop = Some(StopStage::Saving);
            snapshots.request(view, applier.applied());
        }
        StopStep::Save
    }

    /// Returns whether this node applies no more entries, because it takes its last snapshot.
    pub fn is_saving(&self) -> bool {
        self.stop == Some(StopStage::Saving)
    }
}
