//! Performs one background task on the calling thread. The [worker](super::worker) calls these
//! functions, and so does the simulator, which has no threads.

use crate::group::apply::disk_machine::{self, OnDisk};
use crate::group::background::{BackgroundEvent, BackgroundTask};
use crate::group::outcomes::hash_state;
use crate::group::snapshots::{ReplicatedState, restore};
use crate::machine::{DigestSteps, StateMachine};
use crate::os::log::{info, warn};
use crate::storage::scrub::Found;
use crate::storage::snapshot_files::{SnapshotFiles, Whole};
use crate::storage::{DISPUTED_DATA, Disk, OpenError, WRONG_DATA, WalError};
use messages::health::{ConsistencyCheck, StateDigest};
use states::DiskReadRange;

/// Computes a digest, unless `should_continue` returns false between two steps.
pub(super) fn digest(
    check: ConsistencyCheck,
    steps: DigestSteps,
    mut should_continue: impl FnMut() -> bool,
) -> Option<BackgroundEvent> {
    let mut steps = steps.map(|step| should_continue().then_some(step));
    let value = steps.try_fold(0, |sum: u64, step| Some(sum.wrapping_add(step?)))?;
    Some(BackgroundEvent::Digested(StateDigest { check, value }))
}

/// Does a task, except one that needs a fresh state. Returns its result, if there is one at once.
///
/// # Errors
/// If the disk fails.
pub fn perform<D: Disk>(
    snapshot_files: &mut SnapshotFiles<D>,
    task: BackgroundTask,
) -> Result<Option<BackgroundEvent>, WalError> {
    match task {
        BackgroundTask::Take { meta, chunks } => {
            Ok(snapshot_files.begin_snapshot(&meta, chunks)?.map(BackgroundEvent::Taken))
        }
        BackgroundTask::Checkpoint(checkpoint) => {
            let size = snapshot_files.disk().size_of_database(&checkpoint.directory);
            Ok(Some(BackgroundEvent::Checkpointed(
                snapshot_files.take_checkpoint(checkpoint)?,
                size,
            )))
        }
        BackgroundTask::Store { from, part } => {
            let stored = snapshot_files.store_part(from, &part)?;
            if let Some(why) = &stored.lost {
                warn!("threw away a partial snapshot from node {from}: {why}");
            }
            let (term, meta) = (part.term, part.meta);
            Ok(Some(BackgroundEvent::Stored { from, term, meta, stored }))
        }
        BackgroundTask::Read { to, position, offset, length } => {
            let bytes = match snapshot_files.read(position, offset, length) {
                Err(error) if error.damage().is_some() => None,
                read => read?,
            };
            Ok(Some(BackgroundEvent::Read { to, position, offset, bytes }))
        }
        BackgroundTask::Fetch(fetch) => {
            let piece = DiskReadRange {
                first: fetch.first,
                last: fetch.last,
                max_bytes: DiskReadRange::DEFAULT_MAX_BYTES,
            };
            Ok(Some(BackgroundEvent::Fetched(fetch, snapshot_files.fetch(piece))))
        }
        BackgroundTask::Load(piece) => {
            Ok(Some(BackgroundEvent::Loaded(piece, snapshot_files.fetch(piece))))
        }
        BackgroundTask::Discard(whole) => snapshot_files.discard(&whole).map(|()| None),
        BackgroundTask::Abandon(index) => snapshot_files.abandon(index).map(|()| None),
        BackgroundTask::Retire(names) => snapshot_files.retire(&names).map(|()| None),
        BackgroundTask::Remove(names) => snapshot_files.remove_obsolete(&names).map(|()| None),
        BackgroundTask::Digest { check, steps } => Ok(digest(check, steps, || true)),
        BackgroundTask::Scrub(only) => {
            Ok(Some(BackgroundEvent::Scrub(only, snapshot_files.scrubber(|| true).read(only))))
        }
        BackgroundTask::Probe => {
            snapshot_files.disk().yield_spares(0); // other programs may have filled the disk
            let found = snapshot_files.scrubber(|| true).probe();
            Ok((found != Found::default()).then_some(BackgroundEvent::Probed(found)))
        }
        BackgroundTask::MarkAsWrong => snapshot_files.mark(WRONG_DATA, true).map(|()| None),
        BackgroundTask::MarkAsDisputed(is_disputed) => {
            snapshot_files.mark(DISPUTED_DATA, is_disputed).map(|()| None)
        }
        BackgroundTask::HashState { index, hashed, steps } => {
            Ok(Some(BackgroundEvent::StateHashed(index, hashed, hash_state(steps))))
        }
        // These are up to the driver, which has the state machine.
        BackgroundTask::Restore(_) | BackgroundTask::SelfCheck(_) => Ok(None),
    }
}

/// Restores a received snapshot. Returns `None` and logs a warning if the state machine cannot
/// restore it.
///
/// # Errors
/// If the disk fails.
pub fn restore_snapshot<M: StateMachine, D: Disk>(
    snapshot_files: &mut SnapshotFiles<D>,
    whole: &Whole,
    mut replicated: ReplicatedState<M>,
) -> Result<Option<ReplicatedState<M>>, WalError> {
    let done = match OnDisk::of(&mut replicated.0) {
        Some(disk) => disk_machine::import(disk, &mut replicated.1, snapshot_files, whole)
            .map(|()| replicated.0.raise_level(whole.meta.level)),
        None => snapshot_files
            .reader(whole)
            .and_then(|mut reader| restore(&mut reader, &mut replicated)),
    };
    match done {
        Ok(()) => {
            log_restored(whole);
            Ok(Some(replicated))
        }
        Err(OpenError::Io(error)) if !error.is_unreadable() => Err(error),
        Err(error) => {
            warn!("cannot restore a received snapshot: {}", error.describe_for_received_file());
            Ok(None)
        }
    }
}

pub(super) fn log_restored(whole: &Whole) {
    info!("restored a snapshot up to {}, {} bytes", whole.meta.position, whole.size);
}
