//! Background work on large files, on threads of their own: filling the next segment with zeros,
//! and freeing the space of files that are no longer needed, unless they can become later segments.
//! Must run at a gentle pace unless told otherwise, or unless the directory would grow: the log's
//! writes have priority on the disk.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::storage::files::direct_io::Output;

/// Number of bytes that are filled or freed at once. Filled bytes are synced as often, so that the
/// log's own syncs never wait for more.
const CHUNK: u64 = 256 << 10;
/// Replaces `CHUNK` if somebody is waiting for the work. Only files larger than this are freed in
/// steps.
pub(in crate::storage) const FAST_CHUNK: u64 = 1 << 20;
/// Pause after each step, since all nodes of a machine do this at about the same time. Filling a
/// segment takes half a second, less than the log needs to use one up.
const STEP_PAUSE: Duration = Duration::from_millis(1);
/// Number of bytes to free for each byte that is written. The log leaves up to half of its files
/// unused if its batches are large.
const FREED_PER_WRITTEN: u64 = 2;
/// Number of bytes by which freeing may fall behind `FREED_PER_WRITTEN`. Beyond it, writers wait.
const MAX_OVERDUE_BYTES: u64 = 256 << 20;

/// The pace of a thread, which another thread can change.
#[derive(Debug)]
struct Pace(AtomicU8);

impl Pace {
    const GENTLE: u8 = 0;
    const FAST: u8 = 1;
    const STOP: u8 = 2;

    fn new(pace: u8) -> Pace {
        Pace(AtomicU8::new(pace))
    }

    fn get(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }

    fn rest(&self) {
        if self.get() == Pace::GENTLE {
            thread::park_timeout(STEP_PAUSE);
        }
    }

    fn set(&self, pace: u8, thread: &JoinHandle<impl Sized>) {
        self.0.store(pace, Ordering::Relaxed);
        thread.thread().unpark();
    }
}

/// A file that is being filled with zeros.
#[derive(Debug)]
pub(in crate::storage) struct Preparation {
    pub length: u64,
    pace: Arc<Pace>,
    /// `None` once the thread has ended and the file is complete.
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Preparation {
    /// Begins to fill a new file at `path`. Returns `None` if the system refuses a thread.
    pub fn begin(path: PathBuf, length: u64) -> Option<Preparation> {
        let pace = Arc::new(Pace::new(Pace::GENTLE));
        let told = Arc::clone(&pace);
        let fill = move || fill_at(&path, length, &told);
        let thread = thread::Builder::new().name("fill".to_owned()).spawn(fill).ok()?;
        Some(Preparation { length, pace, thread: Some(thread) })
    }

    /// Waits until the file is complete, filling it at full speed. Returns an error if filling has
    /// failed.
    pub fn finish(&mut self) -> io::Result<()> {
        self.end(Pace::FAST)
    }

    /// Stops the thread, leaving the file incomplete.
    pub fn stop(&mut self) {
        drop(self.end(Pace::STOP)); // errors no longer matter
    }

    fn end(&mut self, pace: u8) -> io::Result<()> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        self.pace.set(pace, &thread);
        thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into())) // a panic was printed
    }

    /// Returns whether the thread is still filling the file.
    pub fn is_filling(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }
}

/// Creates a file of zeros and syncs it, without pauses.
pub(in crate::storage) fn fill(path: &Path, length: u64) -> io::Result<()> {
    fill_at(path, length, &Pace::new(Pace::FAST))
}

/// Fills a file with zeros, without the page cache where that is possible: otherwise it would take
/// as much memory for nothing. Later syncs are cheaper when the blocks were written before than
/// when their space is only reserved, but that is not worth waiting for.
fn fill_at(path: &Path, length: u64, pace: &Pace) -> io::Result<()> {
    let mut file = Output::create(path, length)?;
    let zeros = vec![0; FAST_CHUNK as usize];
    let mut filled = 0;
    while filled < length {
        if filled > 0 && pace.get() == Pace::FAST && file.reserve(filled, length - filled)? {
            break;
        }
        let most = match pace.get() {
            Pace::STOP => return Err(io::ErrorKind::Interrupted.into()),
            Pace::GENTLE => CHUNK,
            _ => FAST_CHUNK,
        };
        let chunk = (length - filled).min(most);
        file.write_at(filled, &zeros[..chunk as usize])?;
        file.sync()?;
        filled += chunk;
        pace.rest();
    }
    file.sync()
}

/// Large files that are no longer needed. Some are kept if they have the length of the log's next
/// file, since filling new ones would write as much again as the log does. The others are
/// removed one after the other, in steps, because a file system that frees 64 MiB at once blocks
/// all syncs for 15 ms or more. The steps grow with what is written meanwhile, since no fixed pace
/// keeps up with every disk and load. When this is dropped, the rest is removed at once.
#[derive(Debug, Default)]
pub(in crate::storage) struct Freeing {
    leftovers: Mutex<Leftovers>,
    backlog: Arc<Backlog>,
}

#[derive(Debug, Default)]
struct Leftovers {
    freer: Option<Freer>,
    /// Length of the file that was asked for last, in bytes.
    wanted: u64,
    /// The kept file that the log counts on as its next segment.
    promised: Option<PathBuf>,
    /// Further kept files of the wanted length.
    spares: Vec<PathBuf>,
    /// Maximum number of spare files. One is always allowed.
    limit: usize,
}

#[derive(Debug)]
struct Freer {
    /// Takes the path and the length of each file.
    files: mpsc::Sender<(PathBuf, u64)>,
    pace: Arc<Pace>,
    thread: JoinHandle<()>,
}

/// The space that has yet to be freed.
#[derive(Debug, Default)]
struct Backlog {
    bytes: Mutex<Unfreed>,
    shrunk: Condvar,
}

#[derive(Debug, Default)]
struct Unfreed {
    queued: u64,
    /// The part of `queued` that must be freed at once, to make up for writes.
    overdue: u64,
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, Unfreed> {
        self.bytes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn shrink(&self, freed: u64) {
        let mut bytes = self.lock();
        bytes.queued = bytes.queued.saturating_sub(freed);
        bytes.overdue = bytes.overdue.saturating_sub(freed);
        self.shrunk.notify_all();
    }
}

impl Freeing {
    /// Reserves a kept file of this length for `take_spare`, and returns whether there is one.
    /// From now on, only files of this length are kept.
    pub fn reserve_spare(&self, length: u64) -> bool {
        let leftovers = &mut *self.lock();
        if std::mem::replace(&mut leftovers.wanted, length) != length {
            remove_all(leftovers.spares.drain(..).chain(leftovers.promised.take()));
        }
        leftovers.promised = leftovers.promised.take().or_else(|| leftovers.spares.pop());
        leftovers.promised.is_some()
    }

    /// Takes a kept file of this length.
    pub fn take_spare(&self, length: u64) -> Option<PathBuf> {
        let mut leftovers = Some(self.lock()).filter(|leftovers| leftovers.wanted == length)?;
        leftovers.promised.take().or_else(|| leftovers.spares.pop())
    }

    /// Sets the maximum number of spare files, and frees those beyond it.
    pub fn limit_spares(&self, limit: usize) {
        let mut leftovers = self.lock();
        leftovers.limit = limit;
        let (kept, length) = (limit.min(leftovers.spares.len()), leftovers.wanted);
        let surplus = leftovers.spares.split_off(kept);
        drop(leftovers);
        for path in surplus {
            drop(self.free(path, length)); // otherwise the next start removes it
        }
    }

    /// Returns the space that `release_spares` would free, in bytes.
    pub fn spare_bytes(&self) -> u64 {
        let leftovers = self.lock();
        leftovers.spares.len() as u64 * leftovers.wanted
    }

    /// Removes the spare files at once, except a promised one. Returns whether there were any.
    pub fn release_spares(&self) -> bool {
        // The lock is held, so that no other thread finds the disk full meanwhile.
        let spares = &mut self.lock().spares;
        let were_any = !spares.is_empty();
        remove_all(spares.drain(..));
        were_any
    }

    /// Returns the space that `finish` would free, in bytes.
    pub fn queued_bytes(&self) -> u64 {
        self.backlog.lock().queued
    }

    /// Waits until the queued files are freed, at full speed. Returns whether there were any.
    pub fn finish(&self) -> bool {
        let mut bytes = self.backlog.lock();
        bytes.overdue = bytes.queued;
        let were_any = bytes.queued > 0;
        drop(self.backlog.shrunk.wait_while(bytes, |bytes| bytes.overdue > 0));
        were_any
    }

    /// Removes the first of some files that can be removed, at once. Returns whether there was one.
    pub fn remove_first(&self, list: impl FnOnce() -> Vec<PathBuf>) -> bool {
        let _held = self.lock(); // as in `release_spares`
        list().iter().any(|path| fs::remove_file(path).is_ok())
    }

    /// Keeps a file if one of its length will be needed; frees it otherwise. Nothing may use the
    /// file any more, nor need it after a crash.
    ///
    /// # Errors
    /// If the file cannot be freed; see `free`.
    pub fn spare_or_free(&self, path: PathBuf, length: u64) -> io::Result<()> {
        let mut leftovers = self.lock();
        if leftovers.wanted == length && leftovers.spares.len() < leftovers.limit.max(1) {
            leftovers.spares.push(path);
            return Ok(());
        }
        drop(leftovers);
        self.free(path, length)
    }

    /// Requests that space be freed for `length` bytes that will be written, if any is left to
    /// free. Waits if freeing has fallen far behind.
    pub fn make_room(&self, length: u64) {
        let mut bytes = self.backlog.lock();
        bytes.overdue = bytes.queued.min(bytes.overdue + FREED_PER_WRITTEN * length);
        drop(self.backlog.shrunk.wait_while(bytes, |bytes| bytes.overdue > MAX_OVERDUE_BYTES));
    }

    fn lock(&self) -> MutexGuard<'_, Leftovers> {
        self.leftovers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a file for removal. Nothing may use it any more, nor need it after a crash.
    ///
    /// # Errors
    /// If the system refuses a thread and the file cannot be removed without one.
    pub fn free(&self, path: PathBuf, length: u64) -> io::Result<()> {
        let Leftovers { freer, .. } = &mut *self.lock();
        if freer.is_none() {
            *freer = Freer::start(Arc::clone(&self.backlog)).ok();
        }
        self.backlog.lock().queued += length;
        match freer.as_ref().map(|freer| freer.files.send((path.clone(), length))) {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => {
                self.backlog.shrink(length);
                fs::remove_file(path)
            }
        }
    }
}

impl Drop for Freeing {
    fn drop(&mut self) {
        let Leftovers { freer, promised, spares, .. } =
            std::mem::take(self.leftovers.get_mut().unwrap_or_else(PoisonError::into_inner));
        remove_all(spares.into_iter().chain(promised));
        if let Some(Freer { files, pace, thread }) = freer {
            pace.set(Pace::FAST, &thread);
            drop(files);
            drop(thread.join()); // a panic in it was printed
        }
    }
}

fn remove_all(paths: impl Iterator<Item = PathBuf>) {
    for path in paths {
        drop(fs::remove_file(path)); // otherwise the next start removes it
    }
}

impl Freer {
    fn start(backlog: Arc<Backlog>) -> io::Result<Freer> {
        let (files, queued) = mpsc::channel::<(PathBuf, u64)>();
        let pace = Arc::new(Pace::new(Pace::GENTLE));
        let told = Arc::clone(&pace);
        let run = move || {
            for (path, mut length) in queued {
                drop(shorten(&path, &mut length, &told, &backlog)); // then it goes in one step
                drop(fs::remove_file(path)); // otherwise the next start removes it
                backlog.shrink(length);
            }
        };
        let thread = thread::Builder::new().name("free".to_owned()).spawn(run)?;
        Ok(Freer { files, pace, thread })
    }
}

/// Shortens a file until one step is left of it, and keeps `length` up to date.
fn shorten(path: &Path, length: &mut u64, pace: &Pace, backlog: &Backlog) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    loop {
        let step = backlog.lock().overdue.max(CHUNK);
        if *length <= step || pace.get() != Pace::GENTLE {
            return Ok(());
        }
        file.set_len(*length - step)?;
        *length -= step;
        backlog.shrink(step);
        pace.rest();
    }
}
