//! The server's part in snapshots: taking them, receiving them from a leader, and sending them to
//! followers whose next entry is no longer in the log. Must never touch a disk. The rules decide
//! which follower needs a snapshot.

mod chunks;
mod exports;
mod failure_backpressure;
mod idle_detection;
mod obsolete;
mod receiving;
mod sending;
mod witness_snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{LogIndex, LogPosition, NodeId, Operation, SnapshotMeta};
use states::{Log, Micros, Replica, Time};

use crate::group::api::{NoSnapshot, SnapshotError};
use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::group::settings::ServerSettings;
use crate::machine::StateMachine;
use crate::os::log::warn;
use crate::storage::format::snapshot;
use crate::storage::snapshot_files::{Taken, Whole};
use crate::storage::{Damage, Job};

pub(crate) use self::chunks::{Marked, Part, next_of_database, witness_file};
pub use self::chunks::{
    Replicated, all_chunks, file, machine_chunks, of_machine, restore, restore_by,
};
use self::exports::Exports;
use self::failure_backpressure::Repairs;
use self::idle_detection::Lull;
use self::obsolete::Obsolete;
use self::receiving::Receiving;
use self::sending::Sending;
use self::witness_snapshots::Passed;

/// Time without another attempt after a snapshot has failed.
const RETRY: Micros = Micros(1_000_000);
/// While the state machine keeps failing, that time doubles up to this, unless somebody waits.
const LONGEST_RETRY: Micros = Micros(60_000_000);
/// The longest such time while writes are throttled, if one of them may have repaired the state.
const RETRY_AFTER_REPAIR: Micros = Micros(4_000_000);
/// Factor by which the log must have grown less for a snapshot in a lull.
const EARLIER_IN_A_LULL: u64 = 16;
/// For a snapshot in a lull, the log must have grown by `storage.snapshot` divided by this.
const LEAST_IN_A_LULL: u64 = 4;
/// Bytes of the log that a microsecond of applying counts for, since a start repeats that work.
/// Plain writes take less time for their size.
const BYTES_A_MICROSECOND: u64 = 8;
/// Work below this is not worth a snapshot, however small `storage.snapshot` is.
const LEAST_WORK: Micros = Micros(500_000);

/// What a server remembers about snapshots.
pub(super) struct SnapshotTables<M> {
    pub own: Snapshots,
    /// Set if the state machine is on disk.
    pub exports: Option<Exports>,
    /// Set at a witness.
    pub passed: Option<Passed>,
    pub obsolete: Obsolete,
    pub sending: Sending,
    /// The witnesses that were told to skip to a snapshot, and until when they have to do so.
    pub skipping: BTreeMap<NodeId, Time>,
    pub receiving: Receiving<M>,
    /// The commit index when the leader's last snapshot could not be restored.
    pub unrestored_at: Option<LogIndex>,
    /// No entries are applied, since a copy of the state would take too much memory.
    pub has_backpressure: bool,
}

impl<M: StateMachine> SnapshotTables<M> {
    /// Creates the tables for a replica whose snapshot, if it has one, has `size` bytes.
    pub fn new(settings: &ServerSettings, replica: &Replica, size: u64, is_on_disk: bool) -> Self {
        let newest = replica.snapshot().map(|meta| (meta.clone(), size));
        SnapshotTables {
            own: Snapshots::new(newest, settings, replica.config.pinned_bytes),
            exports: is_on_disk.then(Exports::default),
            passed: (!settings.kind.holds_data()).then(|| Passed::new(settings)),
            obsolete: Obsolete::default(),
            skipping: BTreeMap::new(),
            sending: Sending::new(settings, &replica.config),
            receiving: Receiving::new(),
            unrestored_at: None,
            has_backpressure: false,
        }
    }
}

/// What is known of the file of the newest snapshot.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum File {
    /// Nothing speaks against it.
    #[default]
    Sound,
    /// It is to be read again.
    Doubted,
    /// It is being read.
    BeingRead,
    /// It is damaged, and is to be replaced from memory.
    Damaged,
}

/// The snapshot that is in place, and the next one of this node's own state machine.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The newest snapshot in place, and the size of its file in bytes.
    newest: Option<(SnapshotMeta, u64)>,
    file: File,
    taking: Option<Taking>,
    /// When a snapshot has last failed.
    failed_at: Option<Time>,
    /// Why a snapshot has failed since the last `take_error`.
    error: Option<SnapshotError>,
    /// The state machine's last error and the pause after it, until a snapshot is in place.
    failure: Option<(String, Micros)>,
    /// The system's error if the disk was too full, until a snapshot is in place.
    no_space: Option<String>,
    /// Index that a requested snapshot must cover, whatever the growth of the log.
    wanted: LogIndex,
    /// Configured growth of the log after which a snapshot is taken, in bytes.
    growth: u64,
    /// Configured limit of the log that is kept for followers, in bytes.
    pinned_bytes: usize,
    /// See [`ServerSettings::log_bytes`].
    log_bytes: u64,
    /// Size of the entries between the newest snapshot in place and the last that began, in bytes.
    uncovered: u64,
    lull: Lull,
    repairs: Repairs,
}

/// State of a snapshot of this node's state machine that is not in place yet.
enum Taking {
    /// The snapshot is being written.
    Begun,
    /// The snapshot is complete; the writer thread puts it in place.
    Whole(Whole),
}

impl Snapshots {
    pub fn new(
        newest: Option<(SnapshotMeta, u64)>,
        settings: &ServerSettings,
        pinned_bytes: usize,
    ) -> Snapshots {
        let (growth, log_bytes) = (settings.snapshot_bytes, settings.log_bytes);
        Snapshots { newest, growth, pinned_bytes, log_bytes, ..Snapshots::default() }
    }

    pub fn newest(&self) -> Option<&(SnapshotMeta, u64)> {
        self.newest.as_ref()
    }

    /// Returns the growth of the log after which the next snapshot is taken, in bytes.
    pub fn due_after(&self) -> u64 {
        self.size().max(self.growth)
    }

    /// Returns how long the log after the newest snapshot should get at most, in bytes. A start
    /// replays it, and the disk must hold it.
    fn room(&self) -> u64 {
        self.log_bytes.max(self.pinned_bytes as u64).max(2 * self.size())
    }

    /// Estimates the size of the next snapshot, as if each entry had added data.
    pub fn next_size(&self, logged: u64) -> u64 {
        self.size() + self.uncovered + logged
    }

    fn size(&self) -> u64 {
        self.newest().map_or(0, |(_, size)| *size)
    }

    /// Returns the growth of the log from which on a snapshot is taken in a lull, in bytes. Else a
    /// store that was filled and is then only read would repeat all that at each start.
    fn due_in_a_lull_after(&self) -> u64 {
        (self.due_after() / EARLIER_IN_A_LULL).max(self.growth / LEAST_IN_A_LULL)
    }

    /// Returns the limit of the log: the larger the snapshots are, the more may stay for followers
    /// that are behind.
    pub fn log_limit(&self) -> usize {
        self.log_limit_for(self.size())
    }

    pub fn log_limit_for(&self, size: u64) -> usize {
        let usual = self.growth.max(1);
        let grown = self.pinned_bytes as u128 * u128::from(size) / u128::from(usual);
        usize::try_from(grown).unwrap_or(usize::MAX).max(self.pinned_bytes)
    }

    /// Returns whether the log may not grow until a snapshot is in place. `logged` bytes were
    /// applied since the last one began.
    pub fn is_overdue(&self, logged: u64) -> bool {
        (self.uncovered + logged) / 2 > self.room()
    }

    /// Returns whether a leader may append this batch. While a snapshot is overdue because of the
    /// state machine, only a command can remove the cause, so a few small ones are admitted.
    pub fn admits(&mut self, batch: &[Operation], logged: u64, now: Time) -> bool {
        !self.is_overdue(logged) || (self.failure.is_some() && self.repairs.admit(batch, now))
    }

    /// Returns how many bytes of the present snapshot should be written after `logged` bytes of log.
    /// Then it ends before the log has twice its size, or half of its room more.
    pub fn owed(&self, logged: u64) -> u64 {
        self.share(self.size(), logged).max(logged / 2)
    }

    /// Like [`owed`](Self::owed), but only for the room, and even if each entry has added data.
    pub fn due(&self, logged: u64) -> u64 {
        let is_begun = matches!(self.taking, Some(Taking::Begun));
        if is_begun { self.share(self.size() + self.uncovered, logged) } else { 0 }
    }

    fn share(&self, size: u64, logged: u64) -> u64 {
        let half = self.room() / 2 + 1;
        u64::try_from(u128::from(logged) * u128::from(size) / u128::from(half)).unwrap_or(u64::MAX)
    }

    /// Requests a snapshot that covers this index. Returns the index, unless there is nothing to
    /// cover.
    pub fn want(&mut self, index: LogIndex) -> Option<LogIndex> {
        self.wanted = index;
        if self.newest_position().index >= index {
            self.doubt();
        }
        (index > LogIndex(0)).then_some(index)
    }

    fn newest_position(&self) -> LogPosition {
        self.newest().map_or(LogPosition::ZERO, |(meta, _)| meta.position)
    }

    /// Returns whether a snapshot was begun, and is not in place yet.
    pub fn is_taking(&self) -> bool {
        self.taking.is_some()
    }

    /// Returns whether nothing speaks against the file of the newest snapshot.
    pub fn is_sound(&self) -> bool {
        self.file == File::Sound
    }

    /// Has the file of the newest snapshot read again, if there is one.
    pub fn doubt(&mut self) {
        if self.is_sound() && self.newest.is_some() {
            self.file = File::Doubted;
        }
    }

    pub fn scrub_if_doubted(&mut self) -> Option<BackgroundTask> {
        (self.file == File::Doubted).then(|| {
            self.file = File::BeingRead;
            BackgroundTask::Scrub(Some(self.newest_position()))
        })
    }

    /// Has the newest snapshot replaced if it is damaged, and older ones removed.
    pub fn on_scrub(
        &mut self,
        only: Option<LogPosition>,
        damaged: Vec<(LogPosition, Damage)>,
    ) -> Option<BackgroundTask> {
        let newest = self.newest_position();
        if only == Some(newest) && self.file == File::BeingRead {
            self.file = File::Sound;
        }
        let mut older = Vec::new();
        for (position, damage) in damaged {
            if position.index < newest.index {
                warn!("{damage}; it is removed, as there is a newer snapshot");
                older.push(snapshot::name(position));
            } else if position == newest && self.file != File::Damaged {
                warn!("{damage}; a snapshot from memory replaces it");
                self.file = File::Damaged;
            }
        }
        (!older.is_empty()).then_some(BackgroundTask::Remove(older))
    }

    pub fn take_error(&mut self) -> Option<SnapshotError> {
        self.error.take()
    }

    pub fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|(why, _)| why.as_str()).or(self.no_space.as_deref())
    }

    /// Returns when the last snapshot has failed for lack of space, unless another has begun.
    pub fn lacked_space_at(&self) -> Option<Time> {
        self.failed_at.filter(|_| self.no_space.is_some() && self.taking.is_none())
    }

    /// Takes a snapshot if the log has grown enough since the last one, in bytes or in work, or if
    /// one was requested.
    pub fn take_if_due(
        &mut self,
        now: Time,
        log: &Log,
        applier: &mut Applier<impl StateMachine>,
    ) -> Option<BackgroundTask> {
        let (newest, is_damaged) = (self.newest_position(), self.file == File::Damaged);
        let is_on_disk = applier.machine.on_disk().is_some(); // then a start repeats no work
        let worked =
            if is_on_disk || applier.worked() < LEAST_WORK { 0 } else { applier.worked().0 };
        let grown = applier.logged().max(worked * BYTES_A_MICROSECOND);
        let is_lull = self.lull.note(now, grown, self.growth);
        let due_after = if is_lull { self.due_in_a_lull_after() } else { self.due_after() };
        let is_due = grown >= due_after
            || self.wanted > newest.index
            || is_damaged
            || self.failure.is_some()
            || self.is_overdue(applier.logged());
        let pause = match self.failure {
            Some(_) if self.wanted > newest.index => RETRY,
            Some((_, pause)) if applier.logged() > 0 && self.is_overdue(applier.logged()) => {
                pause.min(RETRY_AFTER_REPAIR)
            }
            Some((_, pause)) => pause,
            None => RETRY,
        };
        let retry = self.failed_at.map(|at| at + pause);
        if self.taking.is_some() || Some(now) < retry || !is_due {
            return None;
        }
        let meta = meta_at(log, applier)?;
        let position = meta.position;
        if newest > position || (newest == position && !is_damaged) {
            return None;
        }
        // A node that has joined does not know the initial members, and others may install its
        // snapshot.
        if meta.membership.voters.is_empty() && !is_damaged {
            return None;
        }
        let logged = applier.logged();
        let task = match is_on_disk {
            true => BackgroundTask::Checkpoint(applier.checkpoint(meta)?),
            false => BackgroundTask::Take { meta, chunks: applier.snapshot()? },
        };
        self.taking = Some(Taking::Begun);
        self.uncovered += logged;
        Some(task)
    }

    /// Takes a witness's snapshot at this place, or else replaces a damaged one.
    pub fn take_without_state(
        &mut self,
        now: Time,
        place: Option<SnapshotMeta>,
    ) -> Option<BackgroundTask> {
        if self.taking.is_some() || self.failed_at.is_some_and(|at| now < at + RETRY) {
            return None;
        }
        let damaged = self.newest().filter(|_| self.file == File::Damaged);
        let meta = place.or_else(|| damaged.map(|(meta, _)| meta.clone()))?;
        self.taking = Some(Taking::Begun);
        Some(BackgroundTask::Take { meta, chunks: chunks::without_state() })
    }

    /// Returns the job that puts a snapshot in place. It goes through the writer's queue: the
    /// entries that the snapshot covers are in it already.
    pub fn on_taken(&mut self, taken: Taken, now: Time) -> Option<Job> {
        self.error = Some(match taken {
            Taken::NoSpace { why } => {
                warn!("no space left for a snapshot: {why}");
                self.no_space = Some(why);
                SnapshotError::NotTaken(NoSnapshot::NoSpace)
            }
            Taken::Failed { why } => {
                warn!("discarded a snapshot, since the state machine has failed: {why}");
                let pause = self.failure.take().map_or(RETRY, |(_, last)| Micros(2 * last.0));
                self.failure = Some((why.clone(), pause.min(LONGEST_RETRY)));
                SnapshotError::Machine(why)
            }
            Taken::Whole(whole) => {
                self.taking = Some(Taking::Whole(whole.clone()));
                return Some(Job { keep: Some(whole), ..Job::default() });
            }
        });
        (self.taking, self.failed_at) = (None, Some(now));
        self.wanted = LogIndex(0); // those who wait for one are told
        None
    }

    /// Notes that a snapshot is in place, whether it was taken here or received. Returns the
    /// position of a damaged one that it replaces.
    pub fn on_in_place(&mut self, whole: &Whole) -> Option<LogPosition> {
        self.taking.take_if(|taking| matches!(taking, Taking::Whole(own) if own == whole));
        // A received snapshot may have been put in place before, and be newer.
        if self.newest_position().index > whole.meta.position.index {
            return None;
        }
        (self.uncovered, self.failure, self.no_space) = (0, None, None);
        let (before, _) = self.newest.replace((whole.meta.clone(), whole.size)).unzip();
        let was_damaged = std::mem::take(&mut self.file) == File::Damaged;
        before.filter(|_| was_damaged).map(|meta| meta.position)
    }
}

/// Returns what a snapshot of the applied state covers.
pub(crate) fn meta_at(log: &Log, applier: &Applier<impl StateMachine>) -> Option<SnapshotMeta> {
    let index = applier.applied();
    let (position, time) = (LogPosition { term: log.term_at(index)?, index }, applier.time);
    let membership = Arc::clone(log.membership_at(index));
    let (level, wall) = (applier.level(), log.wall_at(index, time));
    let (fences, roles) = (log.fences_at(index), Arc::clone(log.roles_at(index)));
    Some(SnapshotMeta { position, time, membership, level, wall, fences, roles })
}
