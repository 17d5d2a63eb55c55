//! Before a leader replaces a follower's state, it replays its own snapshot and log. If that gives
//! the follower's state, it is the leader's memory that is wrong, as after a flipped bit or a query
//! that has changed it.

use messages::SnapshotMeta;
use messages::field_hashes::Agreement;
use messages::outcomes::OutcomeRecord;
use states::Log;

use super::Program;
use crate::group::apply::applier::{Applier, hash_state};
use crate::group::snapshots::{ReplicatedState, restore};
use crate::machine::StateMachine;
use crate::os::panics::catch;
use crate::storage::snapshot_files::SnapshotFiles;
use crate::storage::{self, Disk, Fetcher};

/// A background task that replays this node's files, to check its state against another node's
/// digest.
pub struct SelfCheckTask {
    pub(crate) program: Program,
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) log: Log,
    /// The other node's digest, and the entry up to which the log is replayed.
    pub(crate) claim: OutcomeRecord,
}

/// A replayed state that has the claimed digest.
pub struct Rebuilt<M> {
    pub(crate) applier: Applier<M>,
    /// The entry and the digest of that state.
    pub(crate) record: OutcomeRecord,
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
            let mut digest = hash_state(applier.machine.field_hashes());
            digest.version = program.version;
            let agrees = digest.compare(&claim.digest) == Agreement::Equal;
            agrees.then(|| Rebuilt { applier, record: OutcomeRecord { digest, ..claim } })
        };
        catch(replay).ok().flatten()
    }
}
