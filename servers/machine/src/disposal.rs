//! Frees large values on a thread of its own, so that no client waits for that.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Sender};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

/// Bytes that may wait to be freed before more are freed in place. Else filling and flushing in a
/// loop would outrun the thread.
const MOST_WAITING: usize = 32 << 20;

/// Bytes from which freeing takes some milliseconds.
const MUCH: usize = 2 << 20;

static WAITING: AtomicUsize = AtomicUsize::new(0);
static WATCHER: Mutex<Option<Waker>> = Mutex::new(None);

/// A value, and about the bytes that it holds.
type Garbage = (Box<dyn Send>, usize);

/// `None` if the system refuses a thread.
static THREAD: LazyLock<Option<Sender<Garbage>>> = LazyLock::new(|| {
    let (sender, all) = mpsc::channel::<Garbage>();
    let free = move || {
        for (value, bytes) in all {
            drop(value);
            WAITING.fetch_sub(bytes, Relaxed);
        }
    };
    std::thread::Builder::new().name("disposal".into()).spawn(free).ok().map(|_| sender)
});

/// Drops a value that holds about this many bytes, on another thread if that keeps up.
pub fn dispose(value: impl Send + 'static, bytes: usize) {
    if let Some(thread) = THREAD.as_ref().filter(|_| WAITING.load(Relaxed) <= MOST_WAITING) {
        WAITING.fetch_add(bytes, Relaxed);
        drop(thread.send((Box::new(value), bytes))); // if the thread has ended, this frees it
        if bytes >= MUCH {
            WATCHER
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .iter()
                .for_each(Waker::wake_by_ref);
        }
    }
}

/// Is ready while much is being freed. Only the last caller is woken.
pub fn poll_at_work(cx: &mut Context) -> Poll<()> {
    *WATCHER.lock().unwrap_or_else(PoisonError::into_inner) = Some(cx.waker().clone());
    if WAITING.load(Relaxed) >= MUCH { Poll::Ready(()) } else { Poll::Pending }
}
