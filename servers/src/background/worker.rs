//! The background worker: a thread that writes, receives, reads and restores snapshots, reads old
//! entries, and starts checks of the data, so that neither the writer thread nor the node's thread
//! waits for that many bytes. The log has priority on the disk, so the worker must keep to its
//! [pace](super::snapshot_pacing).

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use messages::SnapshotMeta;
use states::{Micros, Time};

use crate::background::early_restore::{self, Arrival, EarlyRestore};
use crate::background::pinned_snapshots::PartRequest;
use crate::background::snapshot_pacing::{
    CheckPacer, FAR_BEHIND, ForegroundLoad, MAX_COUNTED_WAIT, Pacer,
};
use crate::background::tasks::{digest, log_restored, perform, restore_snapshot};
use crate::group::background::SelfCheckTask;
use crate::group::background::{BackgroundEvent, BackgroundTask};
use crate::group::deploys::self_check::Rebuilt;
use crate::group::outcomes::hash_state;
use crate::group::snapshots::ReplicatedState;
use crate::machine::StateMachine;
use crate::machine::disposal::{dispose_and_wait, trim};
use crate::machine::typed::thread_for;
use crate::os::clock::now;
use crate::os::log::warn;
use crate::os::panics::{catch, lock, try_catch};
use crate::os::threads::{Interrupt, Threads, spawn_when_possible, try_start};
use crate::storage::retention::{DiskUsage, RetentionInputs};
use crate::storage::snapshot_files::{SnapshotFiles, Whole};
use crate::storage::{Disk, WalError};

/// Pause after each step of a digest, while the node has clients.
const DIGEST_PAUSE: Duration = Duration::from_millis(2);
/// Pause after each 256 KiB that a scrub reads, to limit its load on the disk.
const SCRUB_PAUSE: Duration = Duration::from_millis(8);
/// Idle time after which the thread trims its heap, in which other threads have freed the chunks
/// that it read.
const IDLE_TIME_BEFORE_TRIM: Micros = Micros(1_000_000);

/// Result of the thread's work.
pub enum WorkerReport<M> {
    /// A result for the server.
    Event(BackgroundEvent),
    /// The end of a restore, with the state unless it has failed. The driver passes that to
    /// [`Server::set_restored_state`], and reports [`BackgroundEvent::Restored`] in the same turn.
    /// A turn in between could use the state, and the event would then look like a failure.
    ///
    /// [`Server::set_restored_state`]: crate::group::server::Server::set_restored_state
    Restored(SnapshotMeta, Option<ReplicatedState<M>>),
    /// The result of a self-check, which the driver passes to the server.
    SelfChecked(Option<Box<Rebuilt<M>>>),
}

enum Assignment<M> {
    /// A task. If the task holds a copy of the state, it comes with a clone of [`Worker::copies`].
    BackgroundTask(BackgroundTask, Option<Arc<()>>),
    /// A machine, and the function that drops it.
    Free(M, fn(M)),
    Restore(Whole, ReplicatedState<M>),
    /// The first part of a snapshot, and the state into which the snapshot is restored as it arrives.
    RestoreEarly(BackgroundTask, ReplicatedState<M>, Arc<Arrival>),
    SelfCheck(Box<SelfCheckTask>, ReplicatedState<M>),
    Read(PartRequest),
    Survey(RetentionInputs),
}

/// A handle to the thread, for the node's thread.
pub struct Worker<M> {
    assignments: Option<mpsc::Sender<Assignment<M>>>,
    results: Arc<Mutex<Results<M>>>,
    demand: Arc<ForegroundLoad>,
    /// Counts the copies of the state that tasks hold: each of those tasks has a clone of this.
    copies: Arc<()>,
    /// See [`NodeSettings::is_guest`](crate::node::start::NodeSettings::is_guest).
    pub(crate) is_guest: bool,
    early_restore: Option<Arc<Arrival>>,
    interrupt: Interrupt,
    thread: Option<JoinHandle<()>>,
}

struct Results<M> {
    reports: VecDeque<WorkerReport<M>>,
    failed: Option<WalError>,
    usage: DiskUsage,
}

impl<M: StateMachine + 'static> Worker<M> {
    /// Starts the thread. It calls `wake` when [`Worker::take_results`] has something new.
    pub fn start<D, W>(snapshot_files: SnapshotFiles<D>, wake: W) -> Worker<M>
    where
        D: Disk + 'static,
        W: Fn() + Send + Sync + 'static,
    {
        let (assignments, incoming) = mpsc::channel();
        let (reports, failed, usage) = Default::default();
        let results = Arc::new(Mutex::new(Results { reports, failed, usage }));
        let (demand, copies) = Default::default();
        let interrupt = snapshot_files.disk().interrupt().cloned().unwrap_or_default();
        let worker = WorkerThread {
            snapshot_files,
            incoming,
            results: Arc::clone(&results),
            demand: Arc::clone(&demand),
            queued: VecDeque::new(),
            copy: None,
            early_reads: Vec::new(),
            early_restore: None,
            wake: Arc::new(wake),
            checks: Arc::default(),
            checkers: Threads::default(),
            interrupt: interrupt.clone(),
        };
        let thread = spawn_when_possible(|| thread_for::<M>("background"), move || worker.run());
        let (assignments, thread) = (Some(assignments), Some(thread));
        let (is_guest, early_restore) = (false, None);
        Worker { assignments, results, demand, copies, is_guest, early_restore, interrupt, thread }
    }

    /// Returns the load figures that determine the thread's pace.
    pub fn demand(&self) -> &ForegroundLoad {
        &self.demand
    }

    /// Returns whether a copy of the state is being read, for a snapshot or a digest.
    pub fn holds_copy(&self) -> bool {
        Arc::strong_count(&self.copies) > 1
    }

    /// Frees a machine and its copies before any later task begins.
    pub fn free(&self, machine: M) {
        let here = |machine| drop(catch(|| drop(machine))); // a panic was printed
        self.assign(Assignment::Free(machine, if self.is_guest { here } else { dispose_and_wait }));
    }

    /// Queues a task. `fresh` creates the state into which a snapshot is restored, and is only
    /// called for that. If the node `has_room`, a large snapshot is restored while it arrives.
    pub fn submit(
        &mut self,
        task: BackgroundTask,
        fresh: impl FnOnce() -> ReplicatedState<M>,
        has_room: bool,
    ) {
        let assignment = match task {
            BackgroundTask::Store { ref part, .. }
                if has_room && early_restore::begins_at(part) =>
            {
                let arrival = Arc::clone(self.early_restore.insert(Arc::default()));
                Assignment::RestoreEarly(task, fresh(), arrival)
            }
            BackgroundTask::Restore(whole) => Assignment::Restore(whole, fresh()),
            BackgroundTask::SelfCheck(task) => Assignment::SelfCheck(task, fresh()),
            BackgroundTask::Take { .. }
            | BackgroundTask::Digest { .. }
            | BackgroundTask::HashState { .. } => {
                Assignment::BackgroundTask(task, Some(Arc::clone(&self.copies)))
            }
            other => Assignment::BackgroundTask(other, None),
        };
        self.assign(assignment);
    }

    /// Gives up restoring a snapshot that is arriving, if there is one and `must_cancel` says so.
    pub fn cancel_early_restore_if(&mut self, must_cancel: impl FnOnce() -> bool) {
        if let Some(arrival) = self.early_restore.take_if(|_| must_cancel()) {
            arrival.cancel();
        }
    }

    /// Queues a request for a part of a snapshot.
    pub fn read(&self, request: PartRequest) {
        self.demand.note_client_waiting(now());
        self.assign(Assignment::Read(request));
    }

    /// Queues a check of the disk space that also trims the history. Returns the result of the
    /// previous check.
    pub fn check_disk_usage(&self, outlook: RetentionInputs) -> DiskUsage {
        self.assign(Assignment::Survey(outlook));
        lock(&self.results).usage
    }

    fn assign(&self, assignment: Assignment<M>) {
        if let Some(assignments) = &self.assignments {
            let _ = assignments.send(assignment); // a thread that has ended reports why
        }
    }

    /// Returns the results since the last call. An error is final.
    ///
    /// # Errors
    /// If the disk has failed, or the thread has panicked.
    pub fn take_results(&self) -> Result<VecDeque<WorkerReport<M>>, WalError> {
        let mut results = lock(&self.results);
        match &results.failed {
            Some(error) => Err(error.clone()),
            None => Ok(mem::take(&mut results.reports)),
        }
    }
}

impl<M> Drop for Worker<M> {
    fn drop(&mut self) {
        self.interrupt.raise();
        self.assignments = None;
        if let Some(thread) = self.thread.take() {
            drop(thread.join()); // a panic in it was printed
        }
    }
}

/// The state of the thread itself.
struct WorkerThread<M, D, W> {
    snapshot_files: SnapshotFiles<D>,
    incoming: mpsc::Receiver<Assignment<M>>,
    results: Arc<Mutex<Results<M>>>,
    demand: Arc<ForegroundLoad>,
    /// Assignments that wait for the current pause to end.
    queued: VecDeque<Assignment<M>>,
    /// The clone of [`Worker::copies`] for the snapshot that is being taken.
    copy: Option<Arc<()>>,
    /// Requests for parts of that snapshot which are not written yet.
    early_reads: Vec<PartRequest>,
    early_restore: Option<EarlyRestore<M>>,
    wake: Arc<W>,
    /// Number of digests that were begun. Checks on other threads give up when this is gone.
    checks: Arc<AtomicU64>,
    checkers: Threads,
    interrupt: Interrupt,
}

impl<M, D, W> WorkerThread<M, D, W>
where
    M: StateMachine + 'static,
    D: Disk + 'static,
    W: Fn() + Send + Sync + 'static,
{
    fn run(mut self) {
        if let Err(error) = try_catch(|| self.work()) {
            lock(&self.results).failed = Some(error);
            (self.wake)();
        }
        drop(self.checks);
        self.checkers.join();
    }

    fn work(&mut self) -> Result<(), WalError> {
        let (mut pace, mut paused_until) = (Pacer::default(), Time(0));
        loop {
            if !self.gather(paused_until)? {
                return Ok(());
            }
            let begun = now();
            // Both advance, so that neither a transfer nor the snapshot starves the other.
            if let Some(assignment) = self.queued.pop_front() {
                self.carry_out(assignment)?;
            }
            self.write_chunk()?;
            let (ended, gap) = (now(), (begun - paused_until.min(begun)).min(MAX_COUNTED_WAIT));
            paused_until =
                pace.next_step_after(Micros(gap.0 + (ended - begun).0), ended, &self.demand);
            let written = self.snapshot_files.bytes_written();
            if self.demand.is_urgent(written) {
                paused_until = ended;
            }
            let is_far_behind = self.demand.is_urgent(written.map(|bytes| bytes + FAR_BEHIND));
            self.snapshot_files.set_urgent(is_far_behind || pace.is_idle(ended));
        }
    }

    /// Receives assignments until the pause is over and there is work. Log entries are read at
    /// once, since a follower must get them faster than the log grows. Returns false when the node
    /// stops.
    fn gather(&mut self, paused_until: Time) -> Result<bool, WalError> {
        let mut trim_at = Some(now() + IDLE_TIME_BEFORE_TRIM);
        loop {
            let is_idle = self.queued.is_empty() && !self.snapshot_files.is_taking();
            let until = if is_idle { trim_at } else { Some(paused_until) };
            let rest = until.map(|until| Duration::from_micros(until.0.saturating_sub(now().0)));
            match self.incoming.recv_timeout(rest.unwrap_or(Duration::MAX)) {
                Ok(
                    assignment @ (Assignment::Survey(_)
                    | Assignment::BackgroundTask(
                        BackgroundTask::Fetch(_)
                        | BackgroundTask::Load(_)
                        | BackgroundTask::Probe
                        | BackgroundTask::MarkAsWrong
                        | BackgroundTask::MarkAsDisputed(_),
                        _,
                    )),
                ) => {
                    self.carry_out(assignment)?;
                }
                Ok(assignment) => self.queued.push_back(assignment),
                Err(RecvTimeoutError::Timeout) if is_idle => {
                    trim();
                    trim_at = None;
                }
                Err(RecvTimeoutError::Timeout) => return Ok(true),
                Err(RecvTimeoutError::Disconnected) => return Ok(!self.queued.is_empty()),
            }
        }
    }

    fn carry_out(&mut self, assignment: Assignment<M>) -> Result<(), WalError> {
        match assignment {
            Assignment::BackgroundTask(task, copy) => self.perform(task, copy)?,
            Assignment::Restore(whole, fresh) => self.restore(&whole, fresh)?,
            Assignment::RestoreEarly(first_part, fresh, arrival) => {
                self.early_restore = None;
                self.perform(first_part, None)?;
                self.early_restore = EarlyRestore::begin(&self.snapshot_files, fresh, arrival);
            }
            Assignment::SelfCheck(task, fresh) => {
                let rebuilt = task.run(&self.snapshot_files, fresh);
                self.report(WorkerReport::SelfChecked(rebuilt.map(Box::new)));
            }
            Assignment::Read(request) => self.read(request),
            Assignment::Survey(outlook) => {
                if let Some(usage) = self.snapshot_files.apply_retention(outlook) {
                    lock(&self.results).usage = usage;
                }
            }
            Assignment::Free(machine, free) => {
                self.checks.fetch_add(1, Ordering::Relaxed);
                while self.snapshot_files.is_taking() && !self.interrupt.is_raised() {
                    self.write_chunk()?;
                }
                free(machine);
            }
        }
        Ok(())
    }

    fn write_chunk(&mut self) -> Result<(), WalError> {
        let taken = self.snapshot_files.write_next_chunk()?;
        self.demand.note_written(self.snapshot_files.bytes_written());
        self.copy.take_if(|_| !self.snapshot_files.is_taking());
        mem::take(&mut self.early_reads).into_iter().for_each(|request| self.read(request));
        if let Some(taken) = taken {
            self.report(WorkerReport::Event(BackgroundEvent::Taken(taken)));
        }
        Ok(())
    }

    fn perform(&mut self, task: BackgroundTask, copy: Option<Arc<()>>) -> Result<(), WalError> {
        let checks = Arc::downgrade(&self.checks);
        match task {
            BackgroundTask::Digest { check, steps } => {
                let number = self.checks.fetch_add(1, Ordering::Relaxed) + 1;
                let demand = Arc::clone(&self.demand);
                self.spawn_check(move || {
                    let _copy = copy;
                    let is_newest = |begun: Arc<AtomicU64>| begun.load(Ordering::Relaxed) == number;
                    let mut pace = CheckPacer::default();
                    let should_continue = || {
                        if pace.should_pause(&demand, now()) && !demand.is_urgent(None) {
                            std::thread::sleep(DIGEST_PAUSE);
                        }
                        checks.upgrade().is_some_and(is_newest)
                    };
                    catch(|| digest(check, steps, should_continue))
                        .unwrap_or_else(|panic| Some(BackgroundEvent::NotDigested(check, panic.0)))
                });
            }
            BackgroundTask::HashState { index, hashed, steps } => self.spawn_check(move || {
                let _copy = copy;
                let digest = hash_state(steps.take_while(|_| checks.strong_count() > 0));
                (checks.strong_count() > 0)
                    .then_some(BackgroundEvent::StateHashed(index, hashed, digest))
            }),
            BackgroundTask::Scrub(only) => {
                let (demand, mut pace) = (Arc::clone(&self.demand), CheckPacer::default());
                let reader = self.snapshot_files.scrubber(move || {
                    // A scrub of a single snapshot does not pause, because somebody is waiting for
                    // it.
                    if only.is_none() && pace.should_pause(&demand, now()) {
                        std::thread::sleep(SCRUB_PAUSE);
                    }
                    checks.strong_count() > 0
                });
                self.spawn_check(move || Some(BackgroundEvent::Scrub(only, reader.read(only))));
            }
            task => {
                self.copy = copy.or(self.copy.take());
                if let BackgroundTask::Discard(whole) = &task {
                    self.early_restore.take_if(|early| early.name == whole.name);
                }
                let event = perform(&mut self.snapshot_files, task)?;
                self.early_restore.take_if(|it| !it.advance(&self.snapshot_files, event.as_ref()));
                event.into_iter().for_each(|event| self.report(WorkerReport::Event(event)));
            }
        }
        Ok(())
    }

    /// Runs a check on a thread of its own, so that it holds up neither snapshots nor other checks.
    /// If the system refuses one, this thread runs it.
    fn spawn_check(&self, check: impl FnOnce() -> Option<BackgroundEvent> + Send + 'static) {
        let (results, wake) = (Arc::clone(&self.results), Arc::clone(&self.wake));
        self.checkers.spawn_or_run(thread_for::<M>("check"), move || {
            match catch(check) {
                Ok(told) => lock(&results).reports.extend(told.map(WorkerReport::Event)),
                Err(panic) => lock(&results).failed = Some(panic.into()),
            }
            wake();
        });
    }

    /// Reads a part of a snapshot for a client. If that fails, only the client is told: the node
    /// may never need this file.
    fn read(&mut self, request: PartRequest) {
        let (position, end) =
            (request.held.snapshot.position, request.offset + request.length as u64);
        if self.snapshot_files.is_growing_to(position, end) {
            self.demand.note_client_waiting(now());
            return self.early_reads.push(request);
        }
        let PartRequest { held, offset, length, bytes } = request;
        self.snapshot_files.pin(position, held.holder());
        let read =
            self.snapshot_files.read_taken(position, offset, length).unwrap_or_else(|error| {
                warn!("cannot provide a snapshot to a client: {error}");
                None
            });
        let _ = bytes.send(read); // the receiver may be gone
    }

    fn restore(&mut self, whole: &Whole, fresh: ReplicatedState<M>) -> Result<(), WalError> {
        if let Some(state) = self.early_restore.take().and_then(|early| early.finish(&whole.name)) {
            log_restored(whole);
            self.report(WorkerReport::Restored(whole.meta.clone(), Some(state)));
            return Ok(());
        }
        // An allocator gives the memory of a thread to other threads only when that thread has
        // ended.
        let files = &mut self.snapshot_files;
        let done = std::thread::scope(|scope| {
            let (thread, work) =
                (thread_for::<M>("restore"), || restore_snapshot(files, whole, fresh));
            match try_start(work, |work| thread.spawn_scoped(scope, move || work.take()())) {
                Ok(begun) => begun.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                Err((work, _)) => work(),
            }
        });
        self.report(WorkerReport::Restored(whole.meta.clone(), done?));
        Ok(())
    }

    fn report(&self, report: WorkerReport<M>) {
        lock(&self.results).reports.push_back(report);
        (self.wake)();
    }
}
