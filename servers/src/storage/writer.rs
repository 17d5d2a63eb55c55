//! The thread that owns the log, so that heartbeats and reads never wait for a disk. Must never
//! release a promise before the writes that it depends on are durable, and must never repeat a
//! failed write. A full disk is treated like a slow one: writes without space wait for it, in
//! order.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use messages::{Envelope, NodeId};
use states::{Micros, Space, Time, Write, WriteId};

use crate::histogram::Histogram;
use crate::os::clock::now;
use crate::os::panics::try_catch;
use crate::storage::snapshot_files::{InPlace, Whole};
use crate::storage::{Disk, KnownIncarnations, Wal, WalError};
use crate::transport::Lane;

/// The work of one turn for the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// A snapshot to put in place before the write, after all earlier writes are durable.
    pub keep: Option<Whole>,
    /// Data that must become durable.
    pub write: Option<Write>,
    /// The starts that the directory is to know, once the write and all earlier ones are durable.
    /// The synced offset of the log is recorded with them.
    pub known_incarnations: Option<KnownIncarnations>,
    /// Messages that may leave when all of this and all earlier jobs are durable.
    pub promises: Vec<(NodeId, Lane, Vec<Envelope>)>,
}

/// Results of jobs, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// Messages that may leave now.
    pub promises: Vec<(NodeId, Lane, Vec<Envelope>)>,
    /// The last write that is durable, as are all before it.
    pub written: Option<WriteId>,
    /// Snapshots that are in place.
    pub kept: Vec<InPlace>,
    /// Disk space for the log, if it has changed.
    pub space: Option<Space>,
}

impl Done {
    /// Returns whether there are no results.
    pub fn is_empty(&self) -> bool {
        let Done { promises, written, kept, space } = self;
        promises.is_empty() && written.is_none() && kept.is_empty() && space.is_none()
    }

    fn add(&mut self, later: Done) {
        self.promises.extend(later.promises);
        self.kept.extend(later.kept);
        self.written = later.written.or(self.written);
        self.space = later.space.or(self.space);
    }
}

/// The writer without its thread. Stages any number of jobs, then writes and syncs once for all of
/// them.
#[derive(Debug)]
pub struct GroupCommit<D: Disk> {
    wal: Wal<D>,
    /// Results that the next sync releases.
    staged: Done,
    /// The known incarnations that were staged last. Only those are written, or a slow disk would
    /// never catch up.
    known_incarnations: Option<KnownIncarnations>,
    /// Disk space that was last reported.
    space: Space,
    /// A job is waiting for disk space. No later job may be tried before it.
    stalled: bool,
}

impl<D: Disk> GroupCommit<D> {
    /// Creates a writer for an open log.
    pub fn new(wal: Wal<D>) -> GroupCommit<D> {
        GroupCommit {
            wal,
            staged: Done::default(),
            known_incarnations: None,
            space: Space::Enough,
            stalled: false,
        }
    }

    /// Stages a job; its promises wait for `sync`. Returns the job if the disk has no space for it.
    /// It must then be tried again later, before all other jobs.
    pub fn stage(&mut self, mut job: Job) -> Result<Option<Job>, WalError> {
        if let Some(whole) = job.keep.take() {
            self.staged.kept.push(self.wal.keep(whole)?);
        }
        if let Some(write) = &job.write {
            let staged = self.wal.stage(write);
            self.stalled = staged.is_err() && self.wal.is_usable();
            if self.stalled {
                return Ok(Some(job));
            }
            staged?;
            self.staged.written = Some(write.id);
        }
        self.known_incarnations = job.known_incarnations.or(self.known_incarnations.take());
        self.staged.promises.extend(job.promises);
        Ok(None)
    }

    /// Writes everything that was staged.
    pub fn write(&mut self) -> Result<(), WalError> {
        let Some(known_incarnations) = self.known_incarnations.take() else {
            return self.wal.write();
        };
        self.record(Some(known_incarnations))
    }

    /// Syncs the log, and then records its end in the superblock. In the other order, a power cut
    /// would look like damage.
    fn record(&mut self, known_incarnations: Option<KnownIncarnations>) -> Result<(), WalError> {
        self.wal.sync()?;
        let Some(mut superblock) = self.wal.manifest.lock().superblock.clone() else {
            return Ok(());
        };
        let known_incarnations =
            known_incarnations.unwrap_or_else(|| superblock.known_incarnations.clone());
        let (synced, is_idle) = (self.wal.synced(), self.wal.is_idle());
        superblock.update(self.wal.disk(), known_incarnations, synced, is_idle)?;
        self.wal.manifest.lock().superblock = Some(superblock);
        Ok(())
    }

    /// Makes everything that was staged durable, and returns the results that have waited for it.
    pub fn sync(&mut self) -> Result<Done, WalError> {
        self.write()?;
        self.wal.sync()?;
        let space = if self.stalled { Space::Exhausted } else { self.wal.space() };
        if mem::replace(&mut self.space, space) != space {
            self.staged.space = Some(space);
        }
        Ok(mem::take(&mut self.staged))
    }

    /// Returns whether the log waits for disk space. `sync` must then be called from time to time,
    /// even without jobs.
    pub fn awaits_room(&self) -> bool {
        self.space != Space::Enough
    }

    /// Proves the last batch if there is space for the batch that does so. To be called after
    /// [`IDLE`] without work. Also syncs.
    pub fn mark(&mut self) -> Result<(), WalError> {
        match self.wal.mark() {
            Err(_) if self.wal.is_usable() => Ok(()),
            marked => marked.map(|_| ()),
        }
    }

    /// Records the end of the log at a clean stop: from then on, any loss in it counts as damage.
    pub fn close(&mut self) -> Result<(), WalError> {
        self.mark()?;
        self.record(None)
    }
}

/// Time without a write after which an empty batch proves the last one. The next write would prove it
/// at no cost. This ends just before the superblock is updated, which then fills both its slots.
pub const IDLE: Duration = Duration::from_millis(900);

/// Interval at which the writer looks for disk space while it waits for some.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A handle to the writer thread, for the node's thread.
#[derive(Debug)]
pub struct Writer {
    shared: Arc<WriterState>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct WriterState {
    queues: Mutex<Queues>,
    work: Condvar,
}

#[derive(Debug, Default)]
struct Queues {
    jobs: Vec<Job>,
    /// The thread sleeps until it is notified.
    asleep: bool,
    /// Number of times that the thread has begun to work.
    round: u64,
    /// No more jobs will come.
    closing: bool,
    done: Done,
    syncs: Histogram,
    /// The node was woken for `done`, and has not taken it yet.
    told: bool,
    failed: Option<WalError>,
    /// The thread has ended.
    ended: bool,
}

impl WriterState {
    /// Locks the queues even if a panic elsewhere has poisoned the lock: their content is
    /// consistent between any two statements.
    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Starts the thread. It calls `wake` when [`Writer::take`] has something new and the node has
    /// taken everything before.
    ///
    /// # Panics
    /// If the system refuses a thread.
    pub fn start<D, W>(wal: Wal<D>, wake: W) -> Writer
    where
        D: Disk + 'static,
        W: Fn() + Send + 'static,
    {
        let shared = Arc::new(WriterState::default());
        let rounds = GroupCommit::new(wal);
        let side = Side { shared: Arc::clone(&shared), wake };
        let thread = std::thread::Builder::new()
            .name("writer".to_owned())
            .spawn(move || side.run(rounds))
            .expect("a thread for the writer");
        Writer { shared, thread: Some(thread) }
    }

    /// Queues a job after all earlier ones. Never blocks on the disk.
    pub fn submit(&self, job: Job) {
        let mut queues = self.shared.lock();
        queues.jobs.push(job);
        let was_asleep = mem::take(&mut queues.asleep);
        drop(queues); // otherwise the writer would wake up and wait for the lock
        if was_asleep {
            self.shared.work.notify_one();
        }
    }

    /// Returns the number of the thread's present round, or `None` while it waits for work. If the
    /// number stays the same, the disk hangs.
    pub fn round(&self) -> Option<u64> {
        let queues = self.shared.lock();
        (!queues.asleep && !queues.ended).then_some(queues.round)
    }

    /// Returns how long the writes since the last call took to become durable.
    pub(crate) fn take_syncs(&self) -> Histogram {
        mem::take(&mut self.shared.lock().syncs)
    }

    /// Returns the results since the last call. An error is final: the log must not be used again.
    pub fn take(&self) -> Result<Done, WalError> {
        let mut queues = self.shared.lock();
        queues.told = false;
        if let Some(error) = &queues.failed {
            return Err(error.clone());
        }
        Ok(mem::take(&mut queues.done))
    }

    /// Finishes all queued jobs, records the end of the log, and ends the thread. Returns the
    /// results that were not taken yet.
    pub fn stop(mut self) -> Result<Done, WalError> {
        self.close();
        let mut queues = self.shared.lock();
        match queues.failed.take() {
            Some(error) => Err(error),
            None => Ok(mem::take(&mut queues.done)),
        }
    }

    fn close(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        let mut queues = self.shared.lock();
        queues.closing = true;
        queues.asleep = false;
        drop(queues);
        self.shared.work.notify_one();
        drop(thread.join()); // a panic shows as `failed`
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

/// The state of the thread itself. When it is dropped, the node learns that the thread has ended.
struct Side<W: Fn()> {
    shared: Arc<WriterState>,
    wake: W,
}

/// The next thing that the thread does.
enum Next {
    Work,
    Mark,
    /// Look for disk space.
    Look,
    End,
}

/// Things that the thread waits for in addition to jobs.
#[derive(Clone, Copy)]
struct Waits {
    /// When the last batch is to be proven; `None` if it is, or cannot be now.
    mark_at: Option<Time>,
    room: bool,
}

impl<W: Fn()> Side<W> {
    fn run<D: Disk>(self, mut rounds: GroupCommit<D>) {
        if let Err(error) = try_catch(|| self.work(&mut rounds)) {
            self.shared.lock().failed = Some(error);
        }
    }

    fn work<D: Disk>(&self, rounds: &mut GroupCommit<D>) -> Result<(), WalError> {
        let mut jobs = Vec::new();
        let mut queued = VecDeque::new();
        let mut mark_at = Some(now() + IDLE.into());
        loop {
            let waits = Waits {
                mark_at: mark_at.filter(|_| queued.is_empty()),
                room: rounds.awaits_room(),
            };
            match self.next(&mut jobs, waits) {
                Next::Work | Next::Look => {
                    let begun = now();
                    queued.extend(jobs.drain(..));
                    while let Some(job) = queued.pop_front() {
                        if job.write.is_some() {
                            mark_at = Some(begun + IDLE.into());
                        }
                        if let Some(job) = rounds.stage(job)? {
                            queued.push_front(job);
                            break;
                        }
                    }
                    rounds.write()?;
                    let done = rounds.sync()?;
                    self.tell(done, now() - begun);
                }
                Next::Mark => {
                    rounds.mark()?;
                    mark_at = None;
                }
                Next::End => return rounds.close(),
            }
        }
    }

    /// Waits for jobs and takes all of them.
    fn next(&self, jobs: &mut Vec<Job>, waits: Waits) -> Next {
        let mut queues = self.shared.lock();
        queues.round += 1;
        let mut waited = false;
        loop {
            if !queues.jobs.is_empty() {
                mem::swap(&mut queues.jobs, jobs);
                return Next::Work;
            }
            if queues.closing {
                return Next::End;
            }
            if waited {
                let is_due = waits.mark_at.is_some_and(|at| at <= now());
                return if is_due { Next::Mark } else { Next::Look };
            }
            queues.asleep = true;
            (queues, waited) = self.wait(queues, waits);
            queues.asleep = false;
        }
    }

    /// Sleeps until there is work, but at most until the last batch is to be proven, and at
    /// most [`POLL_INTERVAL`] while the log waits for disk space. Returns whether that time has
    /// passed.
    fn wait<'a>(
        &self,
        queues: MutexGuard<'a, Queues>,
        waits: Waits,
    ) -> (MutexGuard<'a, Queues>, bool) {
        let work = &self.shared.work;
        let until_mark = waits.mark_at.map(|at| Duration::from_micros((at - now()).0));
        let Some(most) = until_mark.into_iter().chain(waits.room.then_some(POLL_INTERVAL)).min()
        else {
            return (work.wait(queues).unwrap_or_else(PoisonError::into_inner), false);
        };
        let (woken, timeout) =
            work.wait_timeout(queues, most).unwrap_or_else(PoisonError::into_inner);
        (woken, timeout.timed_out())
    }

    /// Passes on results. Wakes the node unless it was woken before and has not taken the results
    /// yet.
    fn tell(&self, done: Done, took: Micros) {
        if done.is_empty() {
            return;
        }
        let mut queues = self.shared.lock();
        if done.written.is_some() {
            queues.syncs.note(took);
        }
        queues.done.add(done);
        if !mem::replace(&mut queues.told, true) {
            drop(queues);
            (self.wake)();
        }
    }
}

impl<W: Fn()> Drop for Side<W> {
    fn drop(&mut self) {
        self.shared.lock().ended = true;
        (self.wake)();
    }
}
