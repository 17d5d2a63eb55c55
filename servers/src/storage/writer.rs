//! The thread that owns the write-ahead log, so that heartbeats and reads never wait for the disk.
//! It must never release a *promise* (a message such as a vote or an append acknowledgement) before
//! the writes that it depends on are durable, and must never retry a failed write. A full disk is
//! treated like a slow one: writes wait, in order, until there is space.

mod group_commit;

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use messages::{Envelope, NodeId};
use states::{Micros, Space, Time, Write, WriteId};

pub use self::group_commit::GroupCommit;
use crate::histogram::Histogram;
use crate::os::clock::now;
use crate::os::panics::try_catch;
use crate::os::threads::{named, spawn_when_possible};
use crate::storage::snapshot_files::{InstalledSnapshot, Whole};
use crate::storage::{Disk, KnownIncarnations, Wal, WalError};
use crate::transport::Lane;

/// A unit of work for the log writer: the data that one event loop iteration needs to persist, and
/// the messages to send once it is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// A complete snapshot file to install, after all earlier writes are durable and before
    /// `write`.
    pub snapshot_to_install: Option<Whole>,
    /// The log entries, term and vote to persist.
    pub write: Option<Write>,
    /// The node incarnations (process lifetimes) to record in the superblock, along with the log's
    /// synced offset, once this write and all earlier ones are durable.
    pub known_incarnations: Option<KnownIncarnations>,
    /// Messages, such as votes and append acknowledgements, that may only be sent once this job and
    /// all earlier ones are durable.
    pub messages_after_sync: Vec<(NodeId, Lane, Vec<Envelope>)>,
}

/// The accumulated results of the log writer's completed jobs, in job order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriterResults {
    /// Messages that may now be sent, because the writes that they depend on are durable.
    pub messages_ready_to_send: Vec<(NodeId, Lane, Vec<Envelope>)>,
    /// The ID of the latest write that became durable. All earlier writes are durable too.
    pub last_durable_write: Option<WriteId>,
    /// The snapshots that were installed, each with the files that it made obsolete.
    pub installed_snapshots: Vec<InstalledSnapshot>,
    /// The new status of the log's free disk space, if it has changed.
    pub changed_disk_space_status: Option<Space>,
}

impl WriterResults {
    /// Returns whether there are no results.
    pub fn is_empty(&self) -> bool {
        let WriterResults {
            messages_ready_to_send,
            last_durable_write,
            installed_snapshots,
            changed_disk_space_status,
        } = self;
        messages_ready_to_send.is_empty()
            && last_durable_write.is_none()
            && installed_snapshots.is_empty()
            && changed_disk_space_status.is_none()
    }

    /// Appends the results of later jobs to these.
    fn merge(&mut self, later: WriterResults) {
        self.messages_ready_to_send.extend(later.messages_ready_to_send);
        self.installed_snapshots.extend(later.installed_snapshots);
        self.last_durable_write = later.last_durable_write.or(self.last_durable_write);
        self.changed_disk_space_status =
            later.changed_disk_space_status.or(self.changed_disk_space_status);
    }
}

/// Idle time after which the writer appends an empty marker batch, which records that the last
/// batch is durable. Under load, the next write does that for free. The delay ends just before the
/// superblock is updated, so that this update sees an idle log and writes both superblock slots.
pub const SYNC_MARKER_DELAY: Duration = Duration::from_millis(900);

/// Interval at which the writer checks for free space while the disk is full.
const DISK_SPACE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The event loop's handle to the log writer thread, used to submit jobs and collect their results.
#[derive(Debug)]
pub struct Writer {
    shared: Arc<SharedWriterState>,
    thread: Option<JoinHandle<()>>,
}

/// The state that the event loop and the log writer thread share.
#[derive(Debug, Default)]
struct SharedWriterState {
    mailbox: Mutex<WriterMailbox>,
    /// Wakes the writer thread when a job is queued or the writer is closed.
    work_available: Condvar,
}

/// The jobs, results and flags that the event loop and the writer thread exchange under a mutex.
#[derive(Debug, Default)]
struct WriterMailbox {
    /// Submitted jobs that the writer thread has not picked up yet.
    jobs: Vec<Job>,
    /// Whether the writer thread is waiting on the condition variable, and needs a notification.
    is_writer_asleep: bool,
    /// Counts the iterations of the writer thread's loop, so that a hung disk can be detected.
    writer_loop_iteration: u64,
    /// Whether shutdown was requested. The writer thread exits after the queued jobs.
    closing: bool,
    /// Results that the event loop has not collected yet.
    results: WriterResults,
    /// How long each group commit took to write and sync.
    sync_latencies: Histogram,
    /// Whether the event loop was already woken for the results and has not collected them yet.
    is_event_loop_wakeup_pending: bool,
    /// The error or panic that stopped the writer thread.
    fatal_error: Option<WalError>,
    /// Whether the writer thread has exited.
    has_exited: bool,
}

impl SharedWriterState {
    /// Locks the queues even if a panic elsewhere has poisoned the lock: their content is
    /// consistent between any two statements.
    fn lock(&self) -> MutexGuard<'_, WriterMailbox> {
        self.mailbox.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Spawns the log writer thread. The thread calls `wake_event_loop` when [`Writer::take_results`] has new results,
    /// at most once between two calls of that method, and also when it exits.
    pub fn start<D, W>(wal: Wal<D>, wake_event_loop: W) -> Writer
    where
        D: Disk + 'static,
        W: Fn() + Send + 'static,
    {
        let shared = Arc::new(SharedWriterState::default());
        let group_commit = GroupCommit::new(wal);
        let side = WriterThread { shared: Arc::clone(&shared), wake_event_loop };
        let thread = spawn_when_possible(|| named("writer"), move || side.run(group_commit));
        Writer { shared, thread: Some(thread) }
    }

    /// Queues a job after all earlier ones. Never blocks on the disk.
    pub fn submit(&self, job: Job) {
        let mut queues = self.shared.lock();
        queues.jobs.push(job);
        let was_asleep = mem::take(&mut queues.is_writer_asleep);
        drop(queues); // otherwise the writer would wake up and wait for the lock
        if was_asleep {
            self.shared.work_available.notify_one();
        }
    }

    /// Returns the number of the writer thread's current loop iteration, or `None` if the thread is
    /// idle or has exited. A number that stays the same for long means that disk I/O is hanging.
    pub fn loop_iteration_if_busy(&self) -> Option<u64> {
        let queues = self.shared.lock();
        (!queues.is_writer_asleep && !queues.has_exited).then_some(queues.writer_loop_iteration)
    }

    /// Returns how long the writes since the last call took to become durable.
    pub(crate) fn take_sync_latencies(&self) -> Histogram {
        mem::take(&mut self.shared.lock().sync_latencies)
    }

    /// Returns the results of the jobs completed since the last call. An error is fatal: the log
    /// must not be used again.
    pub fn take_results(&self) -> Result<WriterResults, WalError> {
        let mut queues = self.shared.lock();
        queues.is_event_loop_wakeup_pending = false;
        if let Some(error) = &queues.fatal_error {
            return Err(error.clone());
        }
        Ok(mem::take(&mut queues.results))
    }

    /// Finishes all queued jobs, records the end of the log, and ends the thread. Returns the
    /// results that were not taken yet.
    pub fn stop(mut self) -> Result<WriterResults, WalError> {
        self.close_and_join();
        let mut queues = self.shared.lock();
        match queues.fatal_error.take() {
            Some(error) => Err(error),
            None => Ok(mem::take(&mut queues.results)),
        }
    }

    /// Asks the writer thread to exit after the queued jobs, and waits until it has.
    fn close_and_join(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        let mut queues = self.shared.lock();
        queues.closing = true;
        queues.is_writer_asleep = false;
        drop(queues);
        self.shared.work_available.notify_one();
        drop(thread.join()); // a panic is reported through `WriterMailbox::fatal_error`
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close_and_join();
    }
}

/// The state that the log writer thread owns. Dropping it tells the event loop that the thread has
/// exited.
struct WriterThread<W: Fn()> {
    shared: Arc<SharedWriterState>,
    wake_event_loop: W,
}

/// The writer thread's next action.
enum NextAction {
    /// Write and sync the submitted jobs.
    ProcessJobs,
    /// Append an empty batch which records that the last batch is durable.
    WriteSyncMarker,
    /// Check for free disk space, and retry any jobs that are waiting for it.
    CheckDiskSpace,
    /// Close the log and exit the thread.
    Exit,
}

/// The reasons for the writer thread to wake up other than a new job.
#[derive(Clone, Copy)]
struct WakeConditions {
    /// When to append the empty batch that records the last batch as durable. `None` if it was
    /// already written, or if jobs are waiting for disk space.
    sync_marker_at: Option<Time>,
    /// Whether the log is short of disk space, so that the thread must poll for it.
    needs_disk_space: bool,
}

impl<W: Fn()> WriterThread<W> {
    /// Runs the writer thread, and stores any error or panic for the event loop to collect.
    fn run<D: Disk>(self, mut group_commit: GroupCommit<D>) {
        if let Err(error) = try_catch(|| self.write_loop(&mut group_commit)) {
            self.shared.lock().fatal_error = Some(error);
        }
    }

    /// Writes and syncs jobs in groups until the writer is closed or an error occurs.
    fn write_loop<D: Disk>(&self, group_commit: &mut GroupCommit<D>) -> Result<(), WalError> {
        let mut jobs = Vec::new();
        let mut queued = VecDeque::new();
        let mut mark_at = Some(now() + SYNC_MARKER_DELAY.into());
        loop {
            let waits = WakeConditions {
                sync_marker_at: mark_at.filter(|_| queued.is_empty()),
                needs_disk_space: group_commit.is_waiting_for_disk_space(),
            };
            match self.wait_for_next_action(&mut jobs, waits) {
                NextAction::ProcessJobs | NextAction::CheckDiskSpace => {
                    let begun = now();
                    queued.extend(jobs.drain(..));
                    while let Some(job) = queued.pop_front() {
                        if job.write.is_some() {
                            mark_at = Some(begun + SYNC_MARKER_DELAY.into());
                        }
                        if let Some(job) = group_commit.stage_or_return_if_disk_full(job)? {
                            queued.push_front(job);
                            break;
                        }
                    }
                    group_commit.write()?;
                    let done = group_commit.sync()?;
                    self.publish_results(done, now() - begun);
                }
                NextAction::WriteSyncMarker => {
                    group_commit.write_sync_marker()?;
                    mark_at = None;
                }
                NextAction::Exit => return group_commit.close(),
            }
        }
    }

    /// Blocks until the writer thread has something to do. Moves all submitted jobs into `jobs`.
    fn wait_for_next_action(&self, jobs: &mut Vec<Job>, waits: WakeConditions) -> NextAction {
        let mut queues = self.shared.lock();
        queues.writer_loop_iteration += 1;
        let mut waited = false;
        loop {
            if !queues.jobs.is_empty() {
                mem::swap(&mut queues.jobs, jobs);
                return NextAction::ProcessJobs;
            }
            if queues.closing {
                return NextAction::Exit;
            }
            if waited {
                let is_due = waits.sync_marker_at.is_some_and(|at| at <= now());
                return if is_due {
                    NextAction::WriteSyncMarker
                } else {
                    NextAction::CheckDiskSpace
                };
            }
            queues.is_writer_asleep = true;
            (queues, waited) = self.wait_for_work_or_timeout(queues, waits);
            queues.is_writer_asleep = false;
        }
    }

    /// Sleeps until notified, until the sync marker is due, or for [`DISK_SPACE_POLL_INTERVAL`] if the disk is
    /// full, whichever comes first. Returns the lock guard, and whether the wait timed out.
    fn wait_for_work_or_timeout<'a>(
        &self,
        queues: MutexGuard<'a, WriterMailbox>,
        waits: WakeConditions,
    ) -> (MutexGuard<'a, WriterMailbox>, bool) {
        let work = &self.shared.work_available;
        let until_mark = waits.sync_marker_at.map(|at| Duration::from_micros((at - now()).0));
        let Some(most) = until_mark
            .into_iter()
            .chain(waits.needs_disk_space.then_some(DISK_SPACE_POLL_INTERVAL))
            .min()
        else {
            return (work.wait(queues).unwrap_or_else(PoisonError::into_inner), false);
        };
        let (woken, timeout) =
            work.wait_timeout(queues, most).unwrap_or_else(PoisonError::into_inner);
        (woken, timeout.timed_out())
    }

    /// Hands results to the event loop, and records `took` as the sync latency if they include a
    /// write. Wakes the event loop, unless an earlier wakeup is still pending.
    fn publish_results(&self, done: WriterResults, took: Micros) {
        if done.is_empty() {
            return;
        }
        let mut queues = self.shared.lock();
        if done.last_durable_write.is_some() {
            queues.sync_latencies.record(took);
        }
        queues.results.merge(done);
        if !mem::replace(&mut queues.is_event_loop_wakeup_pending, true) {
            drop(queues);
            (self.wake_event_loop)();
        }
    }
}

impl<W: Fn()> Drop for WriterThread<W> {
    fn drop(&mut self) {
        self.shared.lock().has_exited = true;
        (self.wake_event_loop)();
    }
}
