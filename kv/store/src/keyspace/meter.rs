//! The meter of a log entry, from level 10 on: the work, the replies and the memory of its
//! requests. All nodes count the same, so all refuse the same request. Queries have a meter of
//! their own, since only one node runs them.
//!
//! Work is counted in steps of about an instruction of Lua; a step takes 5 to 30 ns.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Mutex, PoisonError};

use crate::protocol::error::Error;

/// The error for a write at the memory limit, in the words of Redis.
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The counters of a batch, which is a log entry or a sequence of queries. Only one thread updates
/// them. They are atomic because queries have only a shared reference to the store.
#[derive(Debug, Default)]
pub struct Meter {
    /// Steps of the current request.
    steps: AtomicUsize,
    /// Steps of the earlier requests of the batch.
    earlier_steps: AtomicUsize,
    /// Size of the replies to the earlier requests, in bytes.
    replies: AtomicUsize,
    /// The memory that the current request holds apart from its running command: the request
    /// itself, and what its transaction or script has produced so far.
    held: AtomicUsize,
    /// The memory of the running command's arguments. `gathered` is the peak of its temporary
    /// memory.
    argument_bytes: AtomicUsize,
    gathered: AtomicUsize,
    has_refused: AtomicBool,
    /// The error for the first limit that the current request has exceeded.
    refusal: Mutex<Option<Error>>,
}

#[inline]
fn add(count: &AtomicUsize, more: usize) {
    count.store(count.load(Relaxed).saturating_add(more), Relaxed);
}

impl Meter {
    pub fn begin_batch(&self) {
        self.earlier_steps.store(0, Relaxed);
        self.replies.store(0, Relaxed);
    }

    #[inline]
    pub fn end_request(&self, reply_bytes: usize) {
        add(&self.earlier_steps, self.steps());
        add(&self.replies, reply_bytes);
        self.set_steps(0);
        self.hold(0);
        self.has_refused.store(false, Relaxed);
    }

    /// Returns the steps of the current request.
    #[inline]
    pub fn steps(&self) -> usize {
        self.steps.load(Relaxed)
    }

    /// Steps of the batch's finished requests.
    pub fn earlier_steps(&self) -> usize {
        self.earlier_steps.load(Relaxed)
    }

    pub fn set_steps(&self, steps: usize) {
        self.steps.store(steps, Relaxed);
    }

    #[inline]
    pub fn has_refused(&self) -> bool {
        self.has_refused.load(Relaxed)
    }

    #[inline]
    pub fn charge(&self, steps: usize) {
        add(&self.steps, steps);
    }

    /// Sets the bytes that the request holds before its next command.
    #[inline]
    pub fn hold(&self, bytes: usize) {
        self.held.store(bytes, Relaxed);
        self.begin_command(0);
    }

    #[inline]
    pub fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    #[inline]
    pub fn begin_command(&self, argument_bytes: usize) {
        self.argument_bytes.store(argument_bytes, Relaxed);
        self.gathered.store(0, Relaxed);
    }

    /// Records that the running command needs `bytes` of temporary memory. Returns the peak memory
    /// of the request during this command.
    #[inline]
    pub fn gather(&self, bytes: usize) -> usize {
        let gathered = self.gathered.load(Relaxed).max(bytes);
        self.gathered.store(gathered, Relaxed);
        gathered.saturating_add(self.held() + self.argument_bytes.load(Relaxed))
    }

    /// Size of the replies to the batch's finished requests, in bytes.
    pub fn replies(&self) -> usize {
        self.replies.load(Relaxed)
    }

    /// Records that the current request has exceeded a limit. Only the first error is kept.
    pub fn refuse(&self, error: &Error) {
        if !self.has_refused.swap(true, Relaxed) {
            *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.clone());
        }
    }

    /// Returns the error for the first limit that the current request has exceeded.
    #[inline]
    pub fn refusal(&self) -> Option<Error> {
        let stored = || self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone();
        self.has_refused().then(stored)?
    }
}
