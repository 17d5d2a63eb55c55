//! Runs the blocking work of requests. Must never fail or panic for want of a thread, as Tokio's
//! `spawn_blocking` does once its idle threads have ended.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use tokio::sync::oneshot;

use super::panics::{catch, lock};
use super::threads::Threads;

/// Maximum number of threads. Only work that hangs, as on a broken disk, gets near it.
const MAX_THREADS: usize = 512;

/// One permanent thread, and helpers while it is busy. If the system refuses a helper, the work
/// waits for its turn, so it must not wait for other work of the same pool. Clones share the threads.
#[derive(Clone)]
pub struct Pool {
    shared: Arc<Shared>,
    threads: Threads,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    busy: usize,
    is_closed: bool,
}

impl Pool {
    /// Starts the permanent thread, which lives until [`close`](Pool::close) is called.
    pub fn start() -> Pool {
        let pool = Pool { shared: Arc::default(), threads: Threads::default() };
        pool.add_threads(&mut lock(&pool.shared.state));
        pool
    }

    /// Queues work, which runs even if the receiver is dropped. The receiver fails if the work
    /// panics, or the pool is closed first.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        let mut state = lock(&self.shared.state);
        if !state.is_closed {
            state.queue.push_back(Box::new(move || drop(sender.send(work()))));
            self.add_threads(&mut state);
            self.shared.changed.notify_one();
        }
        result
    }

    /// Refuses further work, and waits until all that was queued is done. The work must not call this.
    pub fn close(&self) {
        lock(&self.shared.state).is_closed = true;
        self.shared.changed.notify_all();
        self.threads.join();
    }

    fn add_threads(&self, state: &mut State) {
        while state.threads < (state.busy + state.queue.len()).clamp(1, MAX_THREADS) {
            let (shared, is_permanent) = (Arc::clone(&self.shared), state.threads == 0);
            if self.threads.spawn("blocking", move || shared.work(is_permanent)).is_err() {
                return;
            }
            state.threads += 1;
        }
    }
}

impl Shared {
    fn work(&self, is_permanent: bool) {
        let mut state = lock(&self.state);
        loop {
            if let Some(work) = state.queue.pop_front() {
                state.busy += 1;
                drop(state);
                drop(catch(work)); // a panic was printed
                state = lock(&self.state);
                state.busy -= 1;
            } else if is_permanent && !state.is_closed {
                state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            } else {
                state.threads -= 1;
                return;
            }
        }
    }
}
