//! Work on large files beside the log, on threads of their own: filling the next segment with
//! zeros, and freeing the space of files that are no longer needed, unless one can become the next
//! segment. Must never hurry unless told to: the disk is there for the log.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::storage::files::direct_io::Output;

/// Number of bytes that are filled or freed at once. Filled bytes are synced as often, so that the
/// log's own syncs never wait for more.
const CHUNK: u64 = 256 << 10;
/// The same number if somebody waits for the work. Only larger files are freed in steps.
pub(in crate::storage) const HASTY_CHUNK: u64 = 1 << 20;
/// Pause after each step, since all nodes of a machine do this at about the same time. Filling a
/// segment takes half a second, less than the log needs to use one up.
const REST: Duration = Duration::from_millis(1);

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
            thread::park_timeout(REST);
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

    /// Waits until the file is complete, now in haste. Returns an error if filling has failed.
    pub fn finish(&mut self) -> io::Result<()> {
        self.end(Pace::FAST)
    }

    /// Stops the thread. The file is worthless.
    pub fn stop(&mut self) {
        drop(self.end(Pace::STOP)); // errors no longer matter
    }

    fn end(&mut self, pace: u8) -> io::Result<()> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        self.pace.set(pace, &thread);
        thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into())) // a panic was printed
    }

    /// Returns whether the thread is still filling the file.
    pub fn fills(&self) -> bool {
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
    let zeros = vec![0; HASTY_CHUNK as usize];
    let mut filled = 0;
    while filled < length {
        if filled > 0 && pace.get() == Pace::FAST && file.reserve(filled, length - filled)? {
            break;
        }
        let most = match pace.get() {
            Pace::STOP => return Err(io::ErrorKind::Interrupted.into()),
            Pace::GENTLE => CHUNK,
            _ => HASTY_CHUNK,
        };
        let chunk = (length - filled).min(most);
        file.write_at(filled, &zeros[..chunk as usize])?;
        file.sync()?;
        filled += chunk;
        pace.rest();
    }
    file.sync()
}

/// Large files that are no longer needed. One is kept if it has the length of the log's next file:
/// then that need not be filled, which would write as much again as the log does. The others are
/// removed one after the other, in steps, because a file system that frees 64 MiB at once blocks
/// all syncs for 15 ms or more. When this is dropped, the rest is removed at once.
#[derive(Debug, Default)]
pub(in crate::storage) struct Freeing(Mutex<Leftovers>);

#[derive(Debug, Default)]
struct Leftovers {
    freer: Option<Freer>,
    /// Length of the file that was asked for last, in bytes.
    wanted: u64,
    /// The file that is kept, and its length.
    spared: Option<(PathBuf, u64)>,
}

#[derive(Debug)]
struct Freer {
    paths: mpsc::Sender<PathBuf>,
    pace: Arc<Pace>,
    thread: JoinHandle<()>,
}

impl Freeing {
    /// Returns whether a file of this length is kept. If not, the next one of this length will be.
    pub fn has_spared(&self, length: u64) -> bool {
        let mut leftovers = self.lock();
        leftovers.wanted = length;
        leftovers.spared.as_ref().is_some_and(|(_, spared)| *spared == length)
    }

    /// Takes the kept file if it has this length.
    pub fn take_spared(&self, length: u64) -> Option<PathBuf> {
        let spared = self.lock().spared.take_if(|(_, spared)| *spared == length);
        spared.map(|(path, _)| path)
    }

    /// Keeps a file if one of its length will be needed; frees it otherwise. Nothing may use the
    /// file any more, nor need it after a crash.
    ///
    /// # Errors
    /// If the file cannot be freed; see `free`.
    pub fn spare_or_free(&self, path: PathBuf, length: u64) -> io::Result<()> {
        let mut leftovers = self.lock();
        if leftovers.wanted == length && leftovers.spared.is_none() {
            leftovers.spared = Some((path, length));
            return Ok(());
        }
        drop(leftovers);
        self.free(path)
    }

    fn lock(&self) -> MutexGuard<'_, Leftovers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a file for removal. Nothing may use it any more, nor need it after a crash.
    ///
    /// # Errors
    /// If the system refuses a thread and the file cannot be removed without one.
    pub fn free(&self, path: PathBuf) -> io::Result<()> {
        let Leftovers { freer, .. } = &mut *self.lock();
        if freer.is_none() {
            *freer = Freer::start().ok();
        }
        match freer.as_ref().map(|freer| freer.paths.send(path.clone())) {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => fs::remove_file(path),
        }
    }
}

impl Drop for Freeing {
    fn drop(&mut self) {
        let Leftovers { freer, spared, .. } =
            std::mem::take(self.0.get_mut().unwrap_or_else(PoisonError::into_inner));
        if let Some((path, _)) = spared {
            drop(fs::remove_file(path)); // otherwise the next start removes it
        }
        if let Some(Freer { paths, pace, thread }) = freer {
            pace.set(Pace::FAST, &thread);
            drop(paths);
            drop(thread.join()); // a panic in it was printed
        }
    }
}

impl Freer {
    fn start() -> io::Result<Freer> {
        let (paths, queued) = mpsc::channel::<PathBuf>();
        let pace = Arc::new(Pace::new(Pace::GENTLE));
        let told = Arc::clone(&pace);
        let run = move || {
            for path in queued {
                drop(free(&path, &told)); // the next start removes what is left
            }
        };
        let thread = thread::Builder::new().name("free".to_owned()).spawn(run)?;
        Ok(Freer { paths, pace, thread })
    }
}

fn free(path: &Path, pace: &Pace) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    let mut length = file.metadata()?.len();
    while length > CHUNK && pace.get() == Pace::GENTLE {
        length -= CHUNK;
        file.set_len(length)?;
        pace.rest();
    }
    drop(file); // otherwise removing the name would not free the space
    fs::remove_file(path)
}
