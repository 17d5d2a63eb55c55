//! An application's node takes a snapshot when it stops, so that the next program continues from
//! the state that this one has reached, instead of applying its commands again.

use messages::LogIndex;
use states::Micros;

use super::Server;
use crate::group::health::member_health::Integrity;
use crate::group::outcomes::StopStage;
use crate::machine::StateMachine;

/// Maximum time that a stopping node waits for the entries that it has acknowledged.
const MAX_WAIT: Micros = Micros(1_000_000);

impl<M: StateMachine> Server<M> {
    /// Advances the last step of a shutdown. Returns whether the node may exit.
    pub fn save_state(&mut self) -> bool {
        let can_save = self.applier.verifier().is_some()
            && !self.applier.is_halted()
            && self.integrity() == Integrity::Intact
            && !self.is_disputed()
            && !self.snapshots.receiving.has_file();
        if !can_save {
            return true;
        }
        let last = self.replica().log().last().index;
        let stop =
            *self.outcomes.stop.get_or_insert(StopStage::Applying(last, self.now + MAX_WAIT));
        if let StopStage::Applying(acknowledged, until) = stop {
            let is_behind = self.applied() < acknowledged.min(last) || !self.applier.is_trusted();
            let can_advance = self.has_more_to_apply() || self.other_leader().is_some();
            if self.is_mid_entry() || (is_behind && can_advance && self.now < until) {
                return false;
            }
            // An on-disk state machine needs no snapshot: its database already holds the state.
            if !self.has_unsaved_changes() || self.snapshots.on_disk_machine_exports.is_some() {
                return true;
            }
            self.outcomes.stop = Some(StopStage::Saving);
            self.update_campaign_eligibility();
            self.request_snapshot();
        }
        self.take_snapshot_if_due();
        self.publish_outcomes();
        let is_hashing = self.applier.verifier().is_some_and(|it| it.is_computing());
        !is_hashing && !self.snapshots.local.is_in_progress()
    }

    /// Returns whether this node applies no more entries, because it takes its last snapshot.
    pub fn is_saving(&self) -> bool {
        self.outcomes.stop == Some(StopStage::Saving)
    }

    fn has_unsaved_changes(&self) -> bool {
        self.applier.last_change() > self.snapshot().map_or(LogIndex(0), |it| it.position.index)
    }
}
