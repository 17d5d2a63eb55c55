//! Rebuilds the state of a stopped node from its directory, treating its whole log as committed.
//! Used to recover a cluster that has lost its majority, or has applied entries that it should not
//! have. Must never change the directory.

use messages::{ClusterId, Entry, LogIndex, SnapshotMeta};
use states::{DiskReadRange, Log};

use crate::group::apply::applier::Applier;
use crate::group::apply::disk_machine::{self, OnDisk};
use crate::group::apply::sessions::Sessions;
use crate::group::outcomes::Program;
use crate::group::outcomes::records::Records;
use crate::group::outcomes::verifier::Verifier;
use crate::group::server::ServerSettings;
use crate::group::snapshots::{ReplicatedState, meta_at_applied_index, restore};
use crate::machine::StateMachine;
use crate::storage::format::snapshot;
use crate::storage::retention::WithRetained;
use crate::storage::{self, Damage, Disk, Inspection, LogVerdict, OpenError, ReadExtent};

/// The state that was rebuilt from a stopped node's directory.
pub struct ReplayedNode<M> {
    /// The log position and the membership that the state corresponds to.
    pub meta: SnapshotMeta,
    /// State machine and sessions after the last entry.
    pub state: ReplicatedState<M>,
}

/// Reads the directory of a stopped node. `machine` must be new. Entries after `until` are left
/// out. A machine on disk works on a temporary copy of its
/// database.
///
/// # Errors
/// If the directory cannot be read, does not reach back to `until`, or has a damaged log while
/// `until` is not given.
pub fn read<M: StateMachine>(
    disk: &impl Disk,
    cluster: ClusterId,
    machine: M,
    until: Option<LogIndex>,
) -> Result<ReplayedNode<M>, OpenError> {
    read_as(disk, cluster, machine, until, None).map(|(node, _)| node)
}

/// Like [`read`], for an application, whose program must reproduce the recorded outcomes. Also
/// returns the number of entries whose replies were compared.
///
/// # Errors
/// Also if the program cannot continue the state, or computes another result.
pub fn read_application<M: StateMachine>(
    disk: &impl Disk,
    cluster: ClusterId,
    machine: M,
    program: Program,
) -> Result<(ReplayedNode<M>, u64), OpenError> {
    read_as(disk, cluster, machine, None, Some(program))
}

fn read_as<M: StateMachine>(
    disk: &impl Disk,
    cluster: ClusterId,
    machine: M,
    until: Option<LogIndex>,
    program: Option<Program>,
) -> Result<(ReplayedNode<M>, u64), OpenError> {
    let mut found = storage::inspect(disk)?;
    if let Some(until) = until {
        let is_damaged = matches!(found.verdict, LogVerdict::Damaged(_));
        if is_damaged || found.snapshot.as_ref().is_some_and(|meta| meta.position.index > until) {
            found = storage::inspect_from(disk, ReadExtent::Index(until))?;
        }
        if let Some(meta) = found.snapshot.as_ref().filter(|meta| meta.position.index > until) {
            let file = disk.describe(&snapshot::name(meta.position));
            let what = "this is the oldest usable snapshot, and it is later than the wanted entry";
            return Err(Damage { file, offset: 0, what }.into());
        }
        found.drop_detached_entries();
        found.evicted.remove_after(until);
        found.entries.retain(|entry| entry.position.index <= until);
    }
    let mut fetcher = found.fetcher();
    let Inspection { snapshot, evicted, entries, verdict, .. } = found;
    if let (LogVerdict::Damaged(damage), None) = (verdict, until) {
        return Err(damage.into());
    }
    let mut state = (machine, Sessions::default());
    let log = Log::recovered_with_evicted(snapshot.as_ref(), evicted, entries);
    let is_on_disk = state.0.hosting_mut().on_disk().is_some();
    if let Some(machine) = OnDisk::of(&mut state.0) {
        let may_rebuild = program.is_some_and(|it| it.accepts_differences);
        disk_machine::open_copy(machine, &mut state.1, disk, cluster, &log, may_rebuild)?;
    } else {
        disk_machine::refuse_directory(disk)?;
        if let Some(meta) = &snapshot {
            restore(&mut storage::snapshot(disk, cluster, meta.position)?, &mut state)?;
        }
    }
    let files = WithRetained::new(disk);
    let mut read = |piece| fetcher.read(&files, piece);
    let mut applier = Applier::new(state, snapshot.as_ref());
    applier.replay(&log, &mut read)?;
    if let Some(program) = program {
        let file = disk.read(storage::OUTCOMES).unwrap_or_default();
        let records = Records::read(&file, cluster, log.last().index);
        applier.set_program(program);
        applier.deployment.set_verifier(Verifier::new(
            program,
            records,
            applier.applied(),
            is_on_disk,
        ));
    }
    apply_all(applier, &log, read)
}

impl<M: StateMachine> ReplayedNode<M> {
    /// Applies further entries, such as those of an archive. They must continue the log.
    ///
    /// # Errors
    /// If the state machine fails.
    pub fn advance(self, entries: Vec<Entry>) -> Result<ReplayedNode<M>, OpenError> {
        let log = Log::recovered_after_snapshot(&self.meta, entries);
        let applier = Applier::new(self.state, Some(&self.meta));
        apply_all(applier, &log, |_| unreachable!("all entries are in memory"))
            .map(|(node, _)| node)
    }
}

fn apply_all<M: StateMachine>(
    mut applier: Applier<M>,
    log: &Log,
    read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, storage::WalError>,
) -> Result<(ReplayedNode<M>, u64), OpenError> {
    // Keep the usual apply budget, since each step is one transaction of an on-disk state machine.
    applier.apply_and_verify(log, ServerSettings::default().apply_budget, read)?;
    let meta = meta_at_applied_index(log, &applier).expect("the log holds what was applied");
    let compared = applier.deployment.verifier().map_or(0, |it| it.compared_entries);
    Ok((ReplayedNode { meta, state: applier.into_state() }, compared))
}
