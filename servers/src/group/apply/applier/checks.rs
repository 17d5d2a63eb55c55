//! The points at which the applier consults its [`Deployment`](crate::group::outcomes::deployment).

use super::{Applier, Change};
use crate::group::outcomes::Program;
use crate::group::outcomes::deployment::WithheldChanges;
use crate::machine::StateMachine;
use crate::storage::WalError;

impl<M: StateMachine> Applier<M> {
    /// Sets the program that the state machine belongs to.
    pub fn set_program(&mut self, program: Program) {
        self.deployment.set_program(program);
        self.announce_version();
    }

    /// Returns whether the log has reached a later version of the application than this program's.
    pub fn is_outdated(&self) -> bool {
        self.deployment.is_outdated(self.sessions.version())
    }

    /// Checks that the node can continue.
    ///
    /// # Errors
    /// If the state machine has failed, or its program is too old or too new for the state.
    pub fn check(&self) -> Result<(), WalError> {
        self.deployment.check(self.sessions.version())?;
        WalError::check(&self.machine)
    }

    pub(super) fn announce_version(&mut self) {
        let in_force = self.sessions.version();
        self.deployment.announce_version(&mut self.machine, in_force, !self.is_stateless);
    }

    pub(super) fn may_apply_next(&self) -> bool {
        !self.is_outdated()
            && self.deployment.may_apply_after(self.applied, self.level, self.progress.is_some())
    }

    /// Has the state compared with the records, if it is between entries.
    pub(super) fn check_state(&mut self) {
        if self.deployment.verifier().is_some() && self.is_between_entries() && !self.is_stateless {
            self.deployment.check_state(&mut self.machine, self.applied, !self.reads.is_empty());
        }
    }

    /// Ends a call of [`apply`](Self::apply).
    pub(super) fn finish_checks(&mut self) {
        self.check_state();
        if self.deployment.active_verifier(self.level).is_none() {
            return;
        }
        let withheld = self.deployment.withhold_changes();
        if self.is_between_entries() {
            self.deployment.record_digest(&mut self.machine, self.applied);
        }
        self.logged += self.deployment.take_record_growth();
        if let (Some(withheld), Some(changes)) = (withheld, &mut self.changes) {
            changes.clear();
            changes.extend(matches!(withheld, WithheldChanges::Reset).then_some(Change::Reset));
        }
    }

    /// Continues from a state that was replayed from this node's own files, although it is older.
    pub(crate) fn rewind(&mut self, replayed: Applier<M>) {
        let Applier { machine, sessions, applied, level, time, .. } = replayed;
        self.replace_state((machine, sessions), applied, level, time);
        self.deployment.last_change = applied;
    }
}
