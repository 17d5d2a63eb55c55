//! The server's snapshot handling: taking snapshots, receiving them from the leader, and sending
//! them to followers whose next entry has been compacted away. This module must never do disk I/O.
//! The Raft state decides which follower needs a snapshot. A snapshot is *installed* once its file
//! has its final name and is durable.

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

/// Initial delay before a failed snapshot is retried.
const RETRY: Micros = Micros(1_000_000);
/// Upper limit of the retry delay, which doubles each time the state machine fails to produce a
/// snapshot. An explicitly requested snapshot ignores this backoff.
const LONGEST_RETRY: Micros = Micros(60_000_000);
/// Upper limit of the snapshot retry delay while writes are throttled, if a write was applied since
/// the last attempt. That write may have fixed the cause of the failure.
const RETRY_AFTER_REPAIR: Micros = Micros(4_000_000);
/// While there are almost no writes, the log growth that triggers a snapshot is divided by this.
const EARLIER_IN_A_LULL: u64 = 16;
/// Even while there are almost no writes, the log must grow by at least the `storage.snapshot`
/// setting divided by this to trigger a snapshot.
const LEAST_IN_A_LULL: u64 = 4;
/// Converts time spent applying entries into equivalent log growth. Slow commands thus trigger a
/// snapshot sooner, because a restart has to replay them. For plain writes, size dominates.
const BYTES_A_MICROSECOND: u64 = 8;
/// Time spent applying entries only triggers a snapshot once it reaches this total, however small
/// the `storage.snapshot` setting is.
const LEAST_WORK: Micros = Micros(500_000);

/// All of a server's snapshot state: its own snapshots, and transfers to and from other nodes.
pub(super) struct SnapshotTables<M> {
    /// This node's newest snapshot, and the scheduling of its next one.
    pub own: Snapshots,
    /// Full copies of a disk-backed state machine, for followers and backups. `None` if in memory.
    pub exports: Option<Exports>,
    /// On a witness (a voter without a state machine), the log positions at which it can compact.
    pub passed: Option<Passed>,
    /// Files that newer snapshots have superseded, kept while a follower still needs them.
    pub obsolete: Obsolete,
    /// The outgoing snapshot transfer, and the followers that are waiting for one.
    pub sending: Sending,
    /// Witnesses (voters without a state machine) that were sent a snapshot's metadata so that they
    /// skip ahead to it, each with the deadline for its acknowledgement.
    pub skipping: BTreeMap<NodeId, Time>,
    /// The snapshot that is being received from the leader or restored.
    pub receiving: Receiving<M>,
    /// If the last snapshot from the leader failed to restore, the commit index at that time.
    pub unrestored_at: Option<LogIndex>,
    /// Whether applying entries is paused because memory is low while a snapshot or digest holds a
    /// copy of the state.
    pub has_backpressure: bool,
}

impl<M: StateMachine> SnapshotTables<M> {
    /// Creates the initial state. `size` is the size in bytes of the replica's snapshot, if it has
    /// one, and `is_on_disk` says whether the state machine is disk-backed.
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

/// Whether the newest snapshot's file is believed to be intact.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum File {
    /// There is no sign that the file is corrupt.
    #[default]
    Sound,
    /// The file must be scrubbed (read back and verified), which has not started yet.
    Doubted,
    /// A background task is reading the file to verify it.
    BeingRead,
    /// The file is corrupt, and must be replaced by a new snapshot of the in-memory state.
    Damaged,
}

/// Tracks this node's newest installed snapshot, and decides when to take the next one.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The newest installed snapshot, and the size of its file in bytes.
    newest: Option<(SnapshotMeta, u64)>,
    file: File,
    taking: Option<Taking>,
    /// When the last failed attempt to take a snapshot ended.
    failed_at: Option<Time>,
    /// The error of the last failed snapshot, until `take_error` collects it.
    error: Option<SnapshotError>,
    /// The state machine's last snapshot error and the retry delay. Cleared by the next install.
    failure: Option<(String, Micros)>,
    /// The OS error if a snapshot failed because the disk was full. Cleared by the next install.
    no_space: Option<String>,
    /// Index that an explicitly requested snapshot must cover, however little the log has grown.
    wanted: LogIndex,
    /// Configured growth of the log after which a snapshot is taken, in bytes.
    growth: u64,
    /// Configured limit on the size of the log that is retained for lagging followers, in bytes.
    pinned_bytes: usize,
    /// Configured size budget for the log after the newest snapshot; see
    /// [`ServerSettings::log_bytes`].
    log_bytes: u64,
    /// Log bytes between the newest installed snapshot and the start of the latest attempt.
    uncovered: u64,
    /// Detects periods with almost no writes, in which a snapshot is taken earlier.
    lull: Lull,
    /// Rate limit for the writes that are admitted while the log is full and snapshots fail.
    repairs: Repairs,
}

/// Progress of a snapshot that this node is taking and has not installed yet.
enum Taking {
    /// A background task is writing the snapshot file.
    Begun,
    /// The snapshot file is complete, and is waiting for the log writer thread to install it.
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

    /// Returns the newest installed snapshot's metadata, and its file size in bytes.
    pub fn newest(&self) -> Option<&(SnapshotMeta, u64)> {
        self.newest.as_ref()
    }

    /// Returns the growth of the log after which the next snapshot is taken, in bytes.
    pub fn due_after(&self) -> u64 {
        self.size().max(self.growth)
    }

    /// Returns the target maximum size of the log after the newest snapshot, in bytes. It is
    /// limited because a restart replays that log, and the disk must hold it.
    fn room(&self) -> u64 {
        self.log_bytes.max(self.pinned_bytes as u64).max(2 * self.size())
    }

    /// Estimates the next snapshot's size in bytes, assuming that every entry added data. `logged`
    /// is the number of log bytes applied since the last snapshot attempt began.
    pub fn next_size(&self, logged: u64) -> u64 {
        self.size() + self.uncovered + logged
    }

    fn size(&self) -> u64 {
        self.newest().map_or(0, |(_, size)| *size)
    }

    /// Returns the lower log growth, in bytes, that triggers a snapshot while there are almost no
    /// writes. Without it, a store that is loaded once and then only read would replay that load at
    /// every restart.
    fn due_in_a_lull_after(&self) -> u64 {
        (self.due_after() / EARLIER_IN_A_LULL).max(self.growth / LEAST_IN_A_LULL)
    }

    /// Returns how many bytes of log may be retained for lagging followers. The limit grows with
    /// the size of the newest snapshot, which they would otherwise have to be sent.
    pub fn log_limit(&self) -> usize {
        self.log_limit_for(self.size())
    }

    /// Returns how many bytes of log may be retained for followers if a snapshot has `size` bytes.
    pub fn log_limit_for(&self, size: u64) -> usize {
        let usual = self.growth.max(1);
        let grown = self.pinned_bytes as u128 * u128::from(size) / u128::from(usual);
        usize::try_from(grown).unwrap_or(usize::MAX).max(self.pinned_bytes)
    }

    /// Returns whether the log has outgrown twice its size budget, so that writes must wait for a
    /// snapshot. `logged` is the number of log bytes applied since the last attempt began.
    pub fn is_overdue(&self, logged: u64) -> bool {
        (self.uncovered + logged) / 2 > self.room()
    }

    /// Returns whether the leader may append this batch, which it may not while a snapshot is
    /// overdue. If the state machine is failing to produce snapshots, only a command can fix the
    /// cause, so small batches are still admitted at a low rate.
    pub fn admits(&mut self, batch: &[Operation], logged: u64, now: Time) -> bool {
        !self.is_overdue(logged) || (self.failure.is_some() && self.repairs.admit(batch, now))
    }

    /// Returns how many bytes of the snapshot in progress should have been written once `logged`
    /// bytes of log have been applied. At this pace, the snapshot finishes before the log grows by
    /// twice the snapshot's size, or by half of the log's size budget.
    pub fn owed(&self, logged: u64) -> u64 {
        self.share(self.size(), logged).max(logged / 2)
    }

    /// Returns how many bytes of the snapshot in progress must have been written after `logged`
    /// bytes of log, to finish within half of the log's size budget even if every entry added data.
    /// Returns 0 if no snapshot is being written.
    pub fn due(&self, logged: u64) -> u64 {
        let is_begun = matches!(self.taking, Some(Taking::Begun));
        if is_begun { self.share(self.size() + self.uncovered, logged) } else { 0 }
    }

    /// Scales `size` by the ratio of `logged` to half of the log's size budget.
    fn share(&self, size: u64, logged: u64) -> u64 {
        let half = self.room() / 2 + 1;
        u64::try_from(u128::from(logged) * u128::from(size) / u128::from(half)).unwrap_or(u64::MAX)
    }

    /// Requests a snapshot that covers `index`. If the newest one already does, its file is
    /// verified instead. Returns `index`, or `None` if it is zero and there is nothing to snapshot.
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

    /// Returns whether a snapshot has been started and is not installed yet.
    pub fn is_taking(&self) -> bool {
        self.taking.is_some()
    }

    /// Returns whether the newest snapshot's file is neither corrupt nor awaiting verification.
    pub fn is_sound(&self) -> bool {
        self.file == File::Sound
    }

    /// Requests that the newest snapshot's file, if any, be read back and checked for corruption.
    pub fn doubt(&mut self) {
        if self.is_sound() && self.newest.is_some() {
            self.file = File::Doubted;
        }
    }

    /// Returns the task that verifies the newest snapshot's file, if that has been requested.
    pub fn scrub_if_doubted(&mut self) -> Option<BackgroundTask> {
        (self.file == File::Doubted).then(|| {
            self.file = File::BeingRead;
            BackgroundTask::Scrub(Some(self.newest_position()))
        })
    }

    /// Handles the result of a corruption check of the snapshot at `only`, or of all files. Marks
    /// the newest snapshot for replacement if it is damaged. Returns a task that deletes damaged
    /// older ones.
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
                warn!("{damage}; removing it, because a newer snapshot exists");
                older.push(snapshot::name(position));
            } else if position == newest && self.file != File::Damaged {
                warn!("{damage}; replacing it with a new snapshot of the in-memory state");
                self.file = File::Damaged;
            }
        }
        (!older.is_empty()).then_some(BackgroundTask::Remove(older))
    }

    pub fn take_error(&mut self) -> Option<SnapshotError> {
        self.error.take()
    }

    /// Returns why snapshots are failing: the state machine's error, or else a disk-full error.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_ref().map(|(why, _)| why.as_str()).or(self.no_space.as_deref())
    }

    /// Returns the time of the last failed attempt, if a snapshot has run out of disk space since
    /// the last install and no retry is in progress.
    pub fn lacked_space_at(&self) -> Option<Time> {
        self.failed_at.filter(|_| self.no_space.is_some() && self.taking.is_none())
    }

    /// Starts a snapshot if one is due, and returns the background task that writes it. One is due
    /// if enough log bytes or apply time have accumulated, if it was requested, or if the last one
    /// failed or is damaged.
    pub fn take_if_due(
        &mut self,
        now: Time,
        log: &Log,
        applier: &mut Applier<impl StateMachine>,
    ) -> Option<BackgroundTask> {
        let (newest, is_damaged) = (self.newest_position(), self.file == File::Damaged);
        let is_on_disk = applier.machine.on_disk().is_some(); // if so, restarts replay no work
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
        // A node that joined later may not know the initial membership. It must not take a snapshot
        // without one, because other nodes may install it.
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

    /// Starts a metadata-only snapshot on a witness (a voter without a state machine), and returns
    /// the task that writes it. If `meta` is `None`, only rewrites a damaged newest snapshot.
    pub fn take_without_state(
        &mut self,
        now: Time,
        meta: Option<SnapshotMeta>,
    ) -> Option<BackgroundTask> {
        if self.taking.is_some() || self.failed_at.is_some_and(|at| now < at + RETRY) {
            return None;
        }
        let damaged = self.newest().filter(|_| self.file == File::Damaged);
        let meta = meta.or_else(|| damaged.map(|(meta, _)| meta.clone()))?;
        self.taking = Some(Taking::Begun);
        Some(BackgroundTask::Take { meta, chunks: chunks::without_state() })
    }

    /// Handles the end of the task that wrote a snapshot file. On success, returns the log writer
    /// job that installs it, which thus runs after the queued writes of the entries that it covers.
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
        self.wanted = LogIndex(0); // the requesters get the error instead
        None
    }

    /// Records that a snapshot was installed, whether it was taken locally or received. If it
    /// replaces a damaged snapshot, returns the position of that one.
    pub fn on_in_place(&mut self, whole: &Whole) -> Option<LogPosition> {
        self.taking.take_if(|taking| matches!(taking, Taking::Whole(own) if own == whole));
        // A newer snapshot from the leader may have been installed in the meantime.
        if self.newest_position().index > whole.meta.position.index {
            return None;
        }
        (self.uncovered, self.failure, self.no_space) = (0, None, None);
        let (before, _) = self.newest.replace((whole.meta.clone(), whole.size)).unzip();
        let was_damaged = std::mem::take(&mut self.file) == File::Damaged;
        before.filter(|_| was_damaged).map(|meta| meta.position)
    }
}

/// Returns the metadata for a snapshot at the applied index, or `None` if its term is unknown.
pub(crate) fn meta_at(log: &Log, applier: &Applier<impl StateMachine>) -> Option<SnapshotMeta> {
    let index = applier.applied();
    let (position, time) = (LogPosition { term: log.term_at(index)?, index }, applier.time);
    let membership = Arc::clone(log.membership_at(index));
    let (level, wall) = (applier.level(), log.wall_at(index, time));
    let (fences, roles) = (log.fences_at(index), Arc::clone(log.roles_at(index)));
    Some(SnapshotMeta { position, time, membership, level, wall, fences, roles })
}
