//! Frees large values on a thread of its own, so that no client waits for that.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::mpsc::{self, Sender};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Maximum number of bytes that may be queued for freeing. Beyond that, callers free their values
/// themselves, since filling and flushing in a loop would otherwise outrun the thread.
const MAX_QUEUED_BYTES: usize = 32 << 20;

/// Size from which freeing a value takes some milliseconds, in bytes.
const LARGE_VALUE_BYTES: usize = 2 << 20;

static QUEUED_BYTES: AtomicUsize = AtomicUsize::new(0);
static IS_WANTED: AtomicBool = AtomicBool::new(false);
static WATCHER: Mutex<Option<Waker>> = Mutex::new(None);
static TRIM: OnceLock<fn()> = OnceLock::new();

/// A value to drop, and its approximate size in bytes.
type Garbage = (Box<dyn Send>, usize);

static THREAD: OnceLock<Sender<Garbage>> = OnceLock::new();

/// Returns the channel to the disposal thread, and starts the thread if necessary. Returns `None`
/// while the system refuses a thread.
fn thread() -> Option<&'static Sender<Garbage>> {
    if let Some(thread) = THREAD.get() {
        return Some(thread);
    }
    let (sender, all) = mpsc::channel::<Garbage>();
    let free = move || {
        for (value, bytes) in all {
            // The panic was printed. The thread serves all nodes of the process, and must go on.
            drop(catch_unwind(AssertUnwindSafe(|| drop(value))));
            QUEUED_BYTES.fetch_sub(bytes, Relaxed);
        }
    };
    std::thread::Builder::new().name("disposal".into()).spawn(free).ok()?;
    Some(THREAD.get_or_init(|| sender)) // if two were started at once, the other one ends
}

/// Drops a value that holds about this many bytes, on another thread if that keeps up.
pub fn dispose(value: impl Send + 'static, bytes: usize) {
    if let Some(thread) = thread().filter(|_| QUEUED_BYTES.load(Relaxed) <= MAX_QUEUED_BYTES) {
        QUEUED_BYTES.fetch_add(bytes, Relaxed);
        drop(thread.send((Box::new(value), bytes))); // if the thread has ended, this frees it
        if bytes >= LARGE_VALUE_BYTES {
            wake_watcher();
        }
    }
}

fn wake_watcher() -> bool {
    WATCHER
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .as_ref()
        .map(Waker::wake_by_ref)
        .is_some()
}

/// Drops a large value, and waits until its memory is available to all threads.
pub fn dispose_and_wait(value: impl Send + 'static) {
    let (done, freed) = mpsc::channel::<()>();
    dispose((value, done), LARGE_VALUE_BYTES);
    let _ = freed.recv(); // ends when the sender is dropped
    wait_while(|| QUEUED_BYTES.load(Relaxed) >= LARGE_VALUE_BYTES); // its large parts have queued up behind it
    IS_WANTED.store(true, Relaxed);
    wait_while(|| IS_WANTED.load(Relaxed) && wake_watcher());
}

/// Sleeps while `holds` returns true. Gives up after about two seconds, since the watcher may have
/// ended.
fn wait_while(holds: impl Fn() -> bool) {
    (0..2_000).take_while(|_| holds()).for_each(|_| std::thread::sleep(Duration::from_millis(1)));
}

/// Returns ready while a large amount of memory is being freed. Only the last caller is woken, and
/// should call [`collect`].
pub fn poll_at_work(cx: &mut Context) -> Poll<()> {
    *WATCHER.lock().unwrap_or_else(PoisonError::into_inner) = Some(cx.waker().clone());
    let is_at_work = QUEUED_BYTES.load(Relaxed) >= LARGE_VALUE_BYTES || IS_WANTED.load(Relaxed);
    if is_at_work { Poll::Ready(()) } else { Poll::Pending }
}

/// Calls `allocator` to reclaim what was freed. Its argument says whether another thread is waiting
/// for that memory.
pub fn collect(allocator: impl FnOnce(bool)) {
    let is_wanted = IS_WANTED.load(Relaxed);
    allocator(is_wanted);
    IS_WANTED.fetch_and(!is_wanted, Relaxed);
}

/// Sets what [`trim`] does, for an allocator that has a heap for each thread.
pub fn trim_with(allocator: fn()) {
    TRIM.get_or_init(|| allocator);
}

/// Gives the calling thread's free memory back to the kernel, before that thread sleeps for long.
pub fn trim() {
    TRIM.get().inspect(|allocator| allocator());
}
