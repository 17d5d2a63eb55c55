//! Files that newer snapshots have made obsolete. They stay while a follower is sent what they
//! hold, or it would have to begin again after every second snapshot.

use messages::LogPosition;

use crate::group::background::BackgroundTask;
use crate::storage::files::machine;
use crate::storage::format::snapshot;

#[derive(Default)]
pub(crate) struct ObsoleteFiles(Vec<String>);

impl ObsoleteFiles {
    /// Adds files, which must be removed in this order.
    pub fn add(&mut self, names: Vec<String>) {
        self.0.retain(|name| !names.contains(name));
        self.0.extend(names);
    }

    /// Returns the task that retires the obsolete files. If the log `is_pinned`, its segments are
    /// kept, and so is a snapshot that is being sent.
    pub fn release(
        &mut self,
        is_pinned: bool,
        is_sent: impl Fn(LogPosition) -> bool,
    ) -> Option<BackgroundTask> {
        let stays = |name: &str| {
            is_pinned && !machine::is_directory(name) && snapshot::parse(name).is_none_or(&is_sent)
        };
        let names = Vec::from_iter(self.0.extract_if(.., |name| !stays(name)));
        (!names.is_empty()).then_some(BackgroundTask::Retire(names))
    }
}
