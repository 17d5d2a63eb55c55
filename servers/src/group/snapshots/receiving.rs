//! Receiving a snapshot from a leader: first its parts, then its file, then the state restored from
//! it. The Raft core decides at each step whether it is still wanted.

use messages::{LogIndex, NodeId, SnapshotMeta, SnapshotPart};
use states::Input;

use super::ReplicatedState;
use crate::group::apply::disk_machine::OnDisk;
use crate::group::background::BackgroundTask;
use crate::machine::StateMachine;
use crate::storage::snapshot_files::{Stored, Whole};

/// What this node has of a leader's snapshot.
pub(crate) struct SnapshotReceiver<M> {
    /// Parts that arrived in this turn, with their senders.
    parts: Vec<(NodeId, SnapshotPart)>,
    /// The last index of the snapshot that is partly on disk.
    begun: Option<LogIndex>,
    /// A snapshot that was received completely. It is being restored, or awaits a decision of the
    /// Raft core.
    received: Option<Whole>,
    restored: Option<(SnapshotMeta, ReplicatedState<M>)>,
}

impl<M: StateMachine> SnapshotReceiver<M> {
    pub fn new() -> SnapshotReceiver<M> {
        SnapshotReceiver { parts: Vec::new(), begun: None, received: None, restored: None }
    }

    /// Keeps a part until the end of the turn. Returns the input that asks whether it is wanted.
    pub fn on_part(&mut self, from: NodeId, part: SnapshotPart) -> Input {
        let (term, meta) = (part.term, part.meta.clone());
        self.parts.push((from, part));
        Input::SnapshotPart { from, term, meta, complete: false }
    }

    pub fn take_parts(&mut self) -> Vec<(NodeId, SnapshotPart)> {
        std::mem::take(&mut self.parts)
    }

    pub fn on_stored(&mut self, meta: &SnapshotMeta, stored: &Stored) {
        self.begun = stored.whole.is_none().then_some(meta.position.index);
    }

    /// Returns the task that removes a partly received snapshot, if the log has caught up with it.
    pub fn abandon(&mut self, commit: LogIndex) -> Option<BackgroundTask> {
        self.begun.take_if(|index| *index <= commit).map(BackgroundTask::Abandon)
    }

    /// Returns the file of this snapshot if it is complete here.
    pub fn file(&self, meta: &SnapshotMeta) -> Option<&Whole> {
        self.received.as_ref().filter(|whole| whole.meta == *meta)
    }

    pub fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    pub fn has_file(&self) -> bool {
        self.received.is_some()
    }

    /// Replaces the received file. Returns the task that removes the previous one.
    pub fn keep_file(&mut self, whole: Option<Whole>) -> Option<BackgroundTask> {
        std::mem::replace(&mut self.received, whole).map(BackgroundTask::Discard)
    }

    /// Returns the metadata of the snapshot that has been restored.
    pub fn restored(&self) -> Option<&SnapshotMeta> {
        self.restored.as_ref().map(|(meta, _)| meta)
    }

    /// Replaces the restored state. Returns the task that removes the previous state's database.
    pub fn keep_restored(
        &mut self,
        restored: Option<(SnapshotMeta, ReplicatedState<M>)>,
    ) -> Option<BackgroundTask> {
        let (_, (mut former, _)) = std::mem::replace(&mut self.restored, restored)?;
        OnDisk::of(&mut former)?.checkpoint.take().map(BackgroundTask::Discard)
    }

    /// Takes the state and the file of the snapshot that the Raft core installs.
    pub fn install(&mut self, meta: &SnapshotMeta) -> (ReplicatedState<M>, Whole) {
        let (_, restored) = self.restored.take().expect("a snapshot was restored");
        (restored, self.received.take_if(|whole| whole.meta == *meta).expect("it was received"))
    }
}
