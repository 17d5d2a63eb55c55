//! The database of a simulated node whose state machine is on disk.

use servers::machine::StateMachine;
use servers::storage::Disk;

use super::Node;
use crate::disk::databases::{Image, OperatorMistake};

impl<M: StateMachine> Node<M> {
    pub(crate) fn database(&self) -> Option<Image> {
        self.disk.any_database()
    }

    /// Does this in place of the planned damage. Returns false if none is planned.
    pub(crate) fn damage_database(&mut self, mistake: &OperatorMistake) -> bool {
        let is_planned = std::mem::take(&mut self.flips.is_planned);
        if is_planned {
            self.disk.apply_operator_mistake(mistake);
            self.flips.is_unreadable = true;
        }
        is_planned
    }

    /// Whether it has an export of this run, or more than one database.
    pub fn has_spare_copies(&self) -> bool {
        let is_new = |name: &String| self.up.as_ref().is_some_and(|up| !up.found.contains(name));
        let is_export = |name: &String| name.starts_with("export-") && is_new(name);
        self.disk.databases() > 1 || self.disk.list().iter().flatten().any(is_export)
    }
}
