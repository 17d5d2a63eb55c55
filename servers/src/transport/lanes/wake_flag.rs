//! Tells whether a group of sockets and timers has woken the task. A node has a dozen connections
//! to its peers, of which a turn concerns one or two; asking all of them would take a tenth of the
//! turn.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};

/// A waker that sets a flag, and then wakes the task. The flag is initially set.
pub struct Bell {
    shared: Arc<BellState>,
    waker: Waker,
    /// The same task as in `shared`, to compare it without a lock.
    task: Waker,
}

struct BellState {
    has_rung: AtomicBool,
    task: Mutex<Waker>,
}

impl BellState {
    fn task(&self) -> MutexGuard<'_, Waker> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for BellState {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, Ordering::SeqCst);
        self.task().wake_by_ref();
    }
}

impl Default for Bell {
    fn default() -> Bell {
        let task = Waker::noop().clone();
        let shared = BellState { has_rung: AtomicBool::new(true), task: Mutex::new(task.clone()) };
        let shared = Arc::new(shared);
        Bell { waker: Arc::clone(&shared).into(), shared, task }
    }
}

impl Bell {
    /// Registers the task to wake from now on.
    pub fn pass_on_to(&mut self, context: &Context<'_>) {
        if !self.task.will_wake(context.waker()) {
            self.task = context.waker().clone();
            self.shared.task().clone_from(&self.task);
        }
    }

    /// Sets the flag, without waking the task, because there is something to poll.
    pub fn ring(&self) {
        self.shared.has_rung.store(true, Ordering::SeqCst);
    }

    pub fn has_rung(&self) -> bool {
        self.shared.has_rung.load(Ordering::SeqCst)
    }

    /// If the flag is set, clears it, and returns the waker with which everything must now be
    /// polled.
    pub fn answer(&self) -> Option<Waker> {
        let has_rung = self.has_rung() && self.shared.has_rung.swap(false, Ordering::SeqCst);
        has_rung.then(|| self.waker.clone())
    }
}
