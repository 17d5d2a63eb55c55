//! The server's snapshot handling: taking snapshots, receiving them from the leader, and sending
//! them to followers whose next entry has been compacted away. This module must never do disk I/O.
//! The Raft state decides which follower needs a snapshot. A snapshot is *installed* once its file
//! has its final name and is durable.

mod chunks;
mod exports;
mod failure_backpressure;
mod followers;
mod idle_detection;
mod obsolete;
mod pacing;
mod receiving;
mod requests;
mod scrubbing;
pub mod sending;
pub mod turns;
mod witness_snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{LogIndex, LogPosition, NodeId, Operation, SnapshotMeta};
use states::{Log, Micros, Replica, Time, WallTime};

use crate::group::api::SnapshotError;
use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::group::settings::ServerSettings;
use crate::machine::StateMachine;
use crate::os::log::warn;
use crate::storage::Job;
use crate::storage::snapshot_files::{SnapshotResult, Whole};

pub(crate) use self::chunks::{Part, TaggedChunks, next_database_chunk, witness_file};
pub use self::chunks::{
    ReplicatedState, all_chunks, file, machine_chunks, of_machine, restore, restore_with,
    tag_for_machine, version_in,
};
use self::exports::Exports;
use self::failure_backpressure::WriteRateLimit;
use self::idle_detection::IdleDetector;
use self::obsolete::ObsoleteFiles;
use self::receiving::SnapshotReceiver;
use self::scrubbing::FileIntegrity;
use self::sending::SnapshotSender;
use self::turns::{MemberRank, SnapshotTurns};
use self::witness_snapshots::CompactionPoints;
pub(super) use self::witness_snapshots::{fitting_budget, witness_part};

/// Initial delay before a failed snapshot is retried.
const RETRY_DELAY: Micros = Micros(1_000_000);
/// Upper limit of the retry delay, which doubles each time the state machine fails to produce a
/// snapshot. An explicitly requested snapshot ignores this backoff.
const MAX_RETRY_DELAY: Micros = Micros(60_000_000);
/// Upper limit of the snapshot retry delay while writes are throttled, if a write was applied since
/// the last attempt. That write may have fixed the cause of the failure.
const MAX_RETRY_DELAY_WHILE_THROTTLED: Micros = Micros(4_000_000);
/// While there are almost no writes, the log growth that triggers a snapshot is divided by this.
const IDLE_THRESHOLD_DIVISOR: u64 = 16;
/// Even while there are almost no writes, the log must grow by at least the `storage.snapshot`
/// setting divided by this to trigger a snapshot.
const IDLE_THRESHOLD_FLOOR_DIVISOR: u64 = 4;
/// Converts time spent applying entries into equivalent log growth. Slow commands thus trigger a
/// snapshot sooner, because a restart has to replay them. For plain writes, size dominates.
const LOG_BYTES_PER_APPLY_MICROSECOND: u64 = 8;
/// Time spent applying entries only triggers a snapshot once it reaches this total, however small
/// the `storage.snapshot` setting is.
const MIN_APPLY_TIME_FOR_SNAPSHOT: Micros = Micros(500_000);

/// All of a server's snapshot state: its own snapshots, and transfers to and from other nodes.
pub(crate) struct SnapshotState<M> {
    /// This node's newest snapshot, and the scheduling of its next one.
    pub local: LocalSnapshots,
    /// Full copies of a disk-backed state machine, for followers and backups. `None` if in memory.
    pub on_disk_machine_exports: Option<Exports>,
    /// On a witness (a voter without a state machine), the log positions at which it can compact.
    pub witness_compaction_candidates: Option<CompactionPoints>,
    /// Files that newer snapshots have superseded, kept while a follower still needs them.
    pub obsolete_files: ObsoleteFiles,
    /// The outgoing snapshot transfer, and the followers that are waiting for one.
    pub sending: SnapshotSender,
    /// For each follower that has no entries yet, the index that its first snapshot must cover.
    /// It is fixed once, so that an interrupted transfer can resume while writes continue.
    first_snapshot_indexes: BTreeMap<NodeId, LogIndex>,
    /// The followers that wait for the snapshot that this node is taking for them.
    awaiting_new_snapshot: Vec<NodeId>,
    /// Witnesses (voters without a state machine) that were sent a snapshot's metadata so that they
    /// skip ahead to it, each with the deadline for its acknowledgement.
    witness_ack_deadlines: BTreeMap<NodeId, Time>,
    /// The snapshot that is being received from the leader or restored.
    pub receiving: SnapshotReceiver<M>,
    /// If the last snapshot from the leader failed to restore, the commit index at that time.
    pub commit_at_restore_failure: Option<LogIndex>,
    /// Whether applying entries is paused because memory is low while a snapshot or digest holds a
    /// copy of the state.
    pub is_apply_paused_for_memory: bool,
}

impl<M: StateMachine> SnapshotState<M> {
    /// Creates the initial state. `size` is the size in bytes of the replica's snapshot, if it has
    /// one, and `is_on_disk` says whether the state machine is disk-backed.
    pub fn new(settings: &ServerSettings, replica: &Replica, size: u64, is_on_disk: bool) -> Self {
        let newest = replica.snapshot().map(|meta| (meta.clone(), size));
        SnapshotState {
            local: LocalSnapshots::new(newest, settings, replica.config.pinned_bytes),
            on_disk_machine_exports: is_on_disk.then(Exports::default),
            witness_compaction_candidates: (!settings.kind.holds_data())
                .then(|| CompactionPoints::new(settings)),
            obsolete_files: ObsoleteFiles::default(),
            first_snapshot_indexes: BTreeMap::new(),
            awaiting_new_snapshot: Vec::new(),
            witness_ack_deadlines: BTreeMap::new(),
            sending: SnapshotSender::new(settings, &replica.config),
            receiving: SnapshotReceiver::new(),
            commit_at_restore_failure: None,
            is_apply_paused_for_memory: false,
        }
    }
}

/// Tracks this node's newest installed snapshot, and decides when to take the next one.
#[derive(Default)]
pub(crate) struct LocalSnapshots {
    /// The newest installed snapshot, and the size of its file in bytes.
    newest: Option<(SnapshotMeta, u64)>,
    file_integrity: FileIntegrity,
    pending: Option<PendingSnapshot>,
    /// When the last failed attempt to take a snapshot ended.
    failed_at: Option<Time>,
    /// The error of the last failed snapshot, until `take_error` collects it.
    unreported_error: Option<SnapshotError>,
    /// The state machine's last snapshot error and the retry delay. Cleared by the next install.
    machine_failure: Option<(String, Micros)>,
    /// The OS error if a snapshot failed because the disk was full. Cleared by the next install.
    disk_full_error: Option<String>,
    /// Index that an explicitly requested snapshot must cover, however little the log has grown.
    requested_index: LogIndex,
    /// The same for a snapshot that can wait for this node's turn.
    index_due_in_turn: LogIndex,
    /// Configured growth of the log after which a snapshot is taken, in bytes.
    configured_threshold: u64,
    /// Configured limit on the size of the log that is retained for lagging followers, in bytes.
    configured_retention_bytes: usize,
    /// Configured size budget for the log after the newest snapshot; see
    /// [`ServerSettings::log_bytes`].
    configured_log_budget_bytes: u64,
    /// Log bytes between the newest installed snapshot and the start of the latest attempt.
    log_bytes_from_newest_to_attempt: u64,
    /// Detects periods with almost no writes, in which a snapshot is taken earlier.
    idle_detector: IdleDetector,
    /// Rate limit for the writes that are admitted while the log is full and snapshots fail.
    overdue_write_rate_limit: WriteRateLimit,
    /// Staggers the snapshots of a state machine that they block.
    turns: SnapshotTurns,
}

/// Progress of a snapshot that this node is taking and has not installed yet.
enum PendingSnapshot {
    /// A background task is writing the file of the snapshot at this position.
    Writing(LogPosition),
    /// The snapshot file is complete, and is waiting for the log writer thread to install it.
    Installing(Whole),
}

impl LocalSnapshots {
    pub fn new(
        newest: Option<(SnapshotMeta, u64)>,
        settings: &ServerSettings,
        configured_retention_bytes: usize,
    ) -> LocalSnapshots {
        let (configured_threshold, configured_log_budget_bytes) =
            (settings.snapshot_bytes, settings.log_bytes);
        LocalSnapshots {
            newest,
            configured_threshold,
            configured_retention_bytes,
            configured_log_budget_bytes,
            ..LocalSnapshots::default()
        }
    }

    /// Returns the newest installed snapshot's metadata, and its file size in bytes.
    pub fn newest(&self) -> Option<&(SnapshotMeta, u64)> {
        self.newest.as_ref()
    }

    /// Returns the growth of the log after which the next snapshot is taken, in bytes.
    pub fn threshold_bytes(&self) -> u64 {
        self.newest_size().max(self.configured_threshold)
    }

    /// Returns the target maximum size of the log after the newest snapshot, in bytes. It is
    /// limited because a restart replays that log, and the disk must hold it.
    fn log_bytes_allowed_after_snapshot(&self) -> u64 {
        self.configured_log_budget_bytes
            .max(self.configured_retention_bytes as u64)
            .max(2 * self.newest_size())
    }

    /// Estimates the next snapshot's size in bytes, assuming that every entry added data. `logged`
    /// is the number of log bytes applied since the last snapshot attempt began.
    pub fn estimate_next_size(&self, logged: u64) -> u64 {
        self.newest_size() + self.log_bytes_from_newest_to_attempt + logged
    }

    fn newest_size(&self) -> u64 {
        self.newest().map_or(0, |(_, size)| *size)
    }

    /// Returns the lower log growth, in bytes, that triggers a snapshot while there are almost no
    /// writes. Without it, a store that is loaded once and then only read would replay that load at
    /// every restart.
    fn idle_threshold_bytes(&self) -> u64 {
        (self.threshold_bytes() / IDLE_THRESHOLD_DIVISOR)
            .max(self.configured_threshold / IDLE_THRESHOLD_FLOOR_DIVISOR)
    }

    /// Returns how many bytes of log may be retained for lagging followers. The limit grows with
    /// the size of the newest snapshot, which they would otherwise have to be sent.
    pub fn log_retention_bytes(&self) -> usize {
        self.log_retention_for_snapshot_size(self.newest_size())
    }

    /// Returns how many bytes of log may be retained for followers if a snapshot has `size` bytes.
    pub fn log_retention_for_snapshot_size(&self, size: u64) -> usize {
        let usual = self.configured_threshold.max(1);
        let grown = self.configured_retention_bytes as u128 * u128::from(size) / u128::from(usual);
        usize::try_from(grown).unwrap_or(usize::MAX).max(self.configured_retention_bytes)
    }

    /// Returns whether the log has outgrown twice its size budget, so that writes must wait for a
    /// snapshot. `logged` is the number of log bytes applied since the last attempt began.
    pub fn is_log_over_twice_budget(&self, logged: u64) -> bool {
        (self.log_bytes_from_newest_to_attempt + logged) / 2
            > self.log_bytes_allowed_after_snapshot()
    }

    /// Returns whether the leader may append this batch, which it may not while a snapshot is
    /// overdue. If the state machine is failing to produce snapshots, only a command can fix the
    /// cause, so small batches are still admitted at a low rate.
    pub fn admit_write(&mut self, batch: &[Operation], logged: u64, now: Time) -> bool {
        !self.is_log_over_twice_budget(logged)
            || (self.machine_failure.is_some() && self.overdue_write_rate_limit.admit(batch, now))
    }

    /// Returns how many bytes of the snapshot in progress should have been written once `logged`
    /// bytes of log have been applied. At this pace, the snapshot finishes before the log grows by
    /// twice the snapshot's size, or by half of the log's size budget.
    pub fn write_pacing_target_bytes(&self, logged: u64) -> u64 {
        self.prorate_by_log_budget_used(self.newest_size(), logged).max(logged / 2)
    }

    /// Returns how many bytes of the snapshot in progress must have been written after `logged`
    /// bytes of log, to finish within half of the log's size budget even if every entry added data.
    /// Returns 0 if no snapshot is being written.
    pub fn write_pacing_min_bytes(&self, logged: u64) -> u64 {
        let is_begun = matches!(self.pending, Some(PendingSnapshot::Writing(_)));
        if is_begun {
            self.prorate_by_log_budget_used(
                self.newest_size() + self.log_bytes_from_newest_to_attempt,
                logged,
            )
        } else {
            0
        }
    }

    /// Scales `size` by the ratio of `logged` to half of the log's size budget.
    fn prorate_by_log_budget_used(&self, size: u64, logged: u64) -> u64 {
        let half = self.log_bytes_allowed_after_snapshot() / 2 + 1;
        u64::try_from(u128::from(logged) * u128::from(size) / u128::from(half)).unwrap_or(u64::MAX)
    }

    /// Requests a snapshot that covers `index`. If the newest one already does, its file is
    /// verified instead. Returns `index`, or `None` if it is zero and there is nothing to snapshot.
    pub fn request_snapshot(&mut self, index: LogIndex) -> Option<LogIndex> {
        self.requested_index = index;
        if self.newest_position().index >= index {
            self.request_scrub();
        }
        (index > LogIndex(0)).then_some(index)
    }

    /// Requests a snapshot that covers `index`, once it is this node's turn.
    pub fn request_in_turn(&mut self, index: LogIndex) {
        self.index_due_in_turn = self.index_due_in_turn.max(index);
    }

    /// Forgets a snapshot whose task was dropped before it began.
    pub fn cancel(&mut self) {
        self.pending = None;
    }

    /// Returns whether a requested snapshot has neither been installed nor failed yet.
    pub fn is_requested(&self) -> bool {
        self.requested_index > self.newest_position().index
    }

    fn newest_position(&self) -> LogPosition {
        self.newest().map_or(LogPosition::ZERO, |(meta, _)| meta.position)
    }

    /// Returns whether a snapshot has been started and is not installed yet.
    pub fn is_in_progress(&self) -> bool {
        self.pending.is_some()
    }

    pub fn take_error(&mut self) -> Option<SnapshotError> {
        self.unreported_error.take()
    }

    /// Returns why snapshots are failing: the state machine's error, or else a disk-full error.
    pub fn machine_failure(&self) -> Option<&str> {
        self.machine_failure
            .as_ref()
            .map(|(why, _)| why.as_str())
            .or(self.disk_full_error.as_deref())
    }

    /// Returns the time of the last failed attempt, if a snapshot has run out of disk space since
    /// the last install and no retry is in progress.
    pub fn disk_full_at(&self) -> Option<Time> {
        self.failed_at.filter(|_| self.disk_full_error.is_some() && self.pending.is_none())
    }

    /// Starts a snapshot if one is due, and returns the background task that writes it. One is due
    /// if enough log bytes or apply time have accumulated, if it was requested, if the last one
    /// failed or is damaged, or at a check of an application's state.
    pub fn take_if_due(
        &mut self,
        (now, wall): (Time, WallTime),
        replica: &Replica,
        has_leader: bool,
        applier: &mut Applier<impl StateMachine>,
    ) -> Option<BackgroundTask> {
        let (newest, is_damaged) =
            (self.newest_position(), self.file_integrity == FileIntegrity::Damaged);
        let is_on_disk = applier.machine.hosting_mut().on_disk().is_some(); // if so, restarts replay no work
        let worked =
            if is_on_disk || applier.apply_time_since_snapshot() < MIN_APPLY_TIME_FOR_SNAPSHOT {
                0
            } else {
                applier.apply_time_since_snapshot().0
            };
        let grown = applier.bytes_since_snapshot().max(worked * LOG_BYTES_PER_APPLY_MICROSECOND);
        // Without a leader, the only node that can be elected may have to borrow these entries.
        let is_idle =
            self.idle_detector.update(now, grown, self.configured_threshold) && has_leader;
        let due_after = if is_idle { self.idle_threshold_bytes() } else { self.threshold_bytes() };
        let has_turn = || {
            !applier.machine.scheduling().is_blocked_by_snapshots()
                || applier.bytes_since_snapshot() > self.log_bytes_allowed_after_snapshot()
                || self.turns.may_begin(now, wall, MemberRank::of(replica))
        };
        let is_due = ((grown >= due_after || self.index_due_in_turn > newest.index) && has_turn())
            || self.requested_index > newest.index
            || (applier.deployment.last_change > newest.index
                && applier.deployment.follows_check_at(applier.applied()))
            || is_damaged
            || self.machine_failure.is_some()
            || self.is_log_over_twice_budget(applier.bytes_since_snapshot());
        let pause = match self.machine_failure {
            Some(_) if self.requested_index > newest.index => RETRY_DELAY,
            Some((_, pause))
                if applier.bytes_since_snapshot() > 0
                    && self.is_log_over_twice_budget(applier.bytes_since_snapshot()) =>
            {
                pause.min(MAX_RETRY_DELAY_WHILE_THROTTLED)
            }
            Some((_, pause)) => pause,
            None => RETRY_DELAY,
        };
        let retry = self.failed_at.map(|at| at + pause);
        if self.pending.is_some() || Some(now) < retry || !is_due {
            return None;
        }
        let meta = meta_at_applied_index(replica.log(), applier)?;
        let position = meta.position;
        if newest > position || (newest == position && !is_damaged) {
            return None;
        }
        // A node that joined later may not know the initial membership. It must not take a snapshot
        // without one, because other nodes may install it.
        if meta.membership.voters.is_empty() && !is_damaged {
            return None;
        }
        let logged = applier.bytes_since_snapshot();
        let task = match is_on_disk {
            true => BackgroundTask::Checkpoint(applier.checkpoint(meta)?),
            false => BackgroundTask::Take { meta, chunks: applier.snapshot()? },
        };
        self.pending = Some(PendingSnapshot::Writing(position));
        self.log_bytes_from_newest_to_attempt += logged;
        self.turns.on_begun(now);
        Some(task)
    }

    /// Starts a metadata-only snapshot on a witness (a voter without a state machine), and returns
    /// the task that writes it. If `meta` is `None`, only rewrites a damaged newest snapshot.
    pub fn take_witness_snapshot(
        &mut self,
        now: Time,
        meta: Option<SnapshotMeta>,
    ) -> Option<BackgroundTask> {
        if self.pending.is_some() || self.failed_at.is_some_and(|at| now < at + RETRY_DELAY) {
            return None;
        }
        let damaged = self.newest().filter(|_| self.file_integrity == FileIntegrity::Damaged);
        let meta = meta.or_else(|| damaged.map(|(meta, _)| meta.clone()))?;
        self.pending = Some(PendingSnapshot::Writing(meta.position));
        Some(BackgroundTask::Take { meta, chunks: chunks::without_state() })
    }

    /// Handles the end of the task that wrote a snapshot file. On success, returns the log writer
    /// job that installs it, which thus runs after the queued writes of the entries that it covers.
    pub fn on_write_finished(&mut self, taken: SnapshotResult, now: Time) -> Option<Job> {
        self.turns.on_ended(now);
        self.unreported_error = Some(match taken {
            SnapshotResult::NoSpace { why } => {
                warn!("no space left for a snapshot: {why}");
                self.disk_full_error = Some(why);
                SnapshotError::NoSpace
            }
            SnapshotResult::Failed { why } => {
                warn!("discarded a snapshot, since the state machine has failed: {why}");
                let pause =
                    self.machine_failure.take().map_or(RETRY_DELAY, |(_, last)| Micros(2 * last.0));
                self.machine_failure = Some((why.clone(), pause.min(MAX_RETRY_DELAY)));
                SnapshotError::StateMachineFailed(why)
            }
            SnapshotResult::Whole(whole) => {
                self.pending = Some(PendingSnapshot::Installing(whole.clone()));
                return Some(Job { snapshot_to_install: Some(whole), ..Job::default() });
            }
        });
        (self.pending, self.failed_at) = (None, Some(now));
        self.requested_index = LogIndex(0); // the requesters get the error instead
        None
    }

    /// Records that a snapshot was installed, whether it was taken locally or received. If it
    /// replaces a damaged snapshot, returns the position of that one.
    pub fn on_installed(&mut self, whole: &Whole) -> Option<LogPosition> {
        self.pending
            .take_if(|taking| matches!(taking, PendingSnapshot::Installing(own) if own == whole));
        // A newer snapshot from the leader may have been installed in the meantime.
        if self.newest_position().index > whole.meta.position.index {
            return None;
        }
        (self.log_bytes_from_newest_to_attempt, self.machine_failure, self.disk_full_error) =
            (0, None, None);
        let (before, _) = self.newest.replace((whole.meta.clone(), whole.size)).unzip();
        let was_damaged = std::mem::take(&mut self.file_integrity) == FileIntegrity::Damaged;
        before.filter(|_| was_damaged).map(|meta| meta.position)
    }
}

/// Returns the metadata for a snapshot at the applied index, or `None` if its term is unknown.
pub(crate) fn meta_at_applied_index(
    log: &Log,
    applier: &Applier<impl StateMachine>,
) -> Option<SnapshotMeta> {
    let index = applier.applied();
    let (position, time) = (LogPosition { term: log.term_at(index)?, index }, applier.time);
    let membership = Arc::clone(log.membership_at(index));
    let (level, wall) = (applier.level(), log.wall_clock_time_at(index, time));
    let (fences, roles) = (log.fences_for_snapshot(index), Arc::clone(log.roles_at(index)));
    Some(SnapshotMeta { position, time, membership, level, wall, fences, roles })
}
