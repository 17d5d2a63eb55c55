//! What a node needs to share a process with an application: threads that end with the node, work
//! that outlasts a shortage of threads, and futures that may block.

use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, JoinHandle, Scope, ScopedJoinHandle};
use std::time::Duration;

use tokio::sync::Notify;

use super::log::warn;
use super::panics::lock;

/// Pause between two attempts to start a thread.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Threads that are joined together. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Threads(Arc<Mutex<Vec<JoinHandle<()>>>>);

impl Threads {
    /// Starts a thread, unless the system refuses one.
    pub fn spawn(&self, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.spawn_with(named(name), work)
    }

    /// Runs work on a new thread, or on the caller's if the system refuses one.
    pub fn spawn_or_run(&self, thread: thread::Builder, work: impl FnOnce() + Send + 'static) {
        try_start(work, |work| self.spawn_with(thread, move || work.take()()))
            .unwrap_or_else(|(work, _)| work());
    }

    /// Like [`spawn`](Self::spawn), for a thread with further settings.
    pub fn spawn_with(
        &self,
        thread: thread::Builder,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let mut threads = lock(&self.0);
        threads.extract_if(.., |it| it.is_finished()).for_each(|ended| drop(ended.join()));
        threads.push(thread.spawn(work)?);
        Ok(())
    }

    /// Waits until all have ended. None of them may call this.
    pub fn join(&self) {
        let take = || lock(&self.0).pop();
        std::iter::from_fn(take).for_each(|thread| drop(thread.join())); // a panic was printed
    }
}

/// Returns a builder for a thread with this name.
pub fn named(name: &str) -> thread::Builder {
    thread::Builder::new().name(name.to_owned())
}

/// Starts a thread without which the node cannot go on, and blocks until the system grants it. A
/// running process needs these again whenever it restarts its node, as after a resync.
pub fn spawn_when_possible<T: Send + 'static>(
    thread: impl Fn() -> thread::Builder,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    start_when_possible(work, |work| thread().spawn(move || work.take()()))
}

/// Work that is being passed to a new thread. The standard library drops the closure of a thread
/// that the system refuses, so the closure only holds this shared slot.
pub(crate) struct WorkSlot<F>(Arc<Mutex<Option<F>>>);

impl<F> WorkSlot<F> {
    /// Returns the work, on the new thread.
    pub fn take(self) -> F {
        lock(&self.0).take().expect("a thread that has started keeps its work")
    }
}

/// Calls `start` to start a thread that runs `work`. Returns the work if the system refuses the
/// thread.
pub(crate) fn try_start<F, H>(
    work: F,
    start: impl FnOnce(WorkSlot<F>) -> io::Result<H>,
) -> Result<H, (F, io::Error)> {
    let slot = Arc::new(Mutex::new(Some(work)));
    let started = start(WorkSlot(Arc::clone(&slot)));
    started.map_err(|error| (lock(&slot).take().expect("no thread has taken it"), error))
}

/// Like [`spawn_when_possible`], for a scoped thread.
pub(crate) fn spawn_scoped_when_possible<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: &str,
    work: impl FnOnce() -> T + Send + 'scope,
) -> ScopedJoinHandle<'scope, T> {
    start_when_possible(work, |work| named(name).spawn_scoped(scope, move || work.take()()))
}

fn start_when_possible<F, H>(
    mut work: F,
    mut start: impl FnMut(WorkSlot<F>) -> io::Result<H>,
) -> H {
    let mut has_warned = false;
    loop {
        let error;
        (work, error) = match try_start(work, &mut start) {
            Ok(thread) => return thread,
            Err(refused) => refused,
        };
        if !std::mem::replace(&mut has_warned, true) {
            warn!("{}; waiting until that is possible", refusal(&error));
        }
        thread::sleep(RETRY_INTERVAL);
    }
}

/// Describes the error with which the system has refused a thread.
pub fn refusal(error: &io::Error) -> String {
    format!("cannot start a thread: {error}; check ulimit -u, and the limits on tasks and memory")
}

/// Tells long work that its node is stopping. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Tells the work to give up.
    pub fn raise(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the work should give up.
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a future, and uses the `block_on` of its Tokio runtime only between two polls. So the
/// future can call an application that blocks, which Tokio forbids inside `block_on`.
pub fn poll_outside<T>(
    future: impl Future<Output = T>,
    block_on: impl Fn(Pin<&mut dyn Future<Output = ()>>),
) -> T {
    let wakeup = Arc::new(Wakeup(Notify::new()));
    let (mut future, waker) = (pin!(future), Waker::from(Arc::clone(&wakeup)));
    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }
        block_on(pin!(async {
            let mut woken = pin!(wakeup.0.notified());
            match woken.as_mut().enable() {
                true => tokio::task::yield_now().await, // tasks and sockets get their turn anyway
                false => woken.await,
            }
        }));
    }
}
