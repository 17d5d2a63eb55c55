//! Tells whether a group of sockets and timers has woken the task. A node has a dozen connections
//! to its peers, of which a turn concerns one or two; asking all of them would take a tenth of the
//! turn.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};

/// A waker that sets a flag, and then wakes the task. The flag is initially set.
pub struct WakeFlag {
    shared: Arc<WakeFlagState>,
    waker: Waker,
    /// The same task as in `shared`, to compare it without a lock.
    task: Waker,
}

struct WakeFlagState {
    is_set: AtomicBool,
    task: Mutex<Waker>,
}

impl WakeFlagState {
    fn task(&self) -> MutexGuard<'_, Waker> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for WakeFlagState {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::SeqCst);
        self.task().wake_by_ref();
    }
}

impl Default for WakeFlag {
    fn default() -> WakeFlag {
        let task = Waker::noop().clone();
        let shared =
            WakeFlagState { is_set: AtomicBool::new(true), task: Mutex::new(task.clone()) };
        let shared = Arc::new(shared);
        WakeFlag { waker: Arc::clone(&shared).into(), shared, task }
    }
}

impl WakeFlag {
    /// Registers the task to wake from now on.
    pub fn register(&mut self, context: &Context<'_>) {
        if !self.task.will_wake(context.waker()) {
            self.task = context.waker().clone();
            self.shared.task().clone_from(&self.task);
        }
    }

    /// Sets the flag, without waking the task, because there is something to poll.
    pub fn set(&self) {
        self.shared.is_set.store(true, Ordering::SeqCst);
    }

    pub fn is_set(&self) -> bool {
        self.shared.is_set.load(Ordering::SeqCst)
    }

    /// If the flag is set, clears it, and returns the waker with which everything must now be
    /// polled.
    pub fn take_waker(&self) -> Option<Waker> {
        let is_set = self.is_set() && self.shared.is_set.swap(false, Ordering::SeqCst);
        is_set.then(|| self.waker.clone())
    }
}
