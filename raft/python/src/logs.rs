//! Queues the library's log records for a Python thread, which passes them to `logging`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use log::{Level, LevelFilter, Log, Metadata, Record};

use crate::lock;

/// Maximum number of queued records. Further ones are dropped until Python has caught up.
const MAX_QUEUED: usize = 10_000;

/// A level of Python's `logging`, and a message.
pub type Line = (u8, String);

static QUEUE: Queue = Queue { lines: Mutex::new(VecDeque::new()), changed: Condvar::new() };

struct Queue {
    lines: Mutex<VecDeque<(Instant, Line)>>,
    changed: Condvar,
}

impl Log for Queue {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= log::max_level()
    }

    fn log(&self, record: &Record<'_>) {
        let level = match record.level() {
            Level::Error => 40,
            Level::Warn => 30,
            Level::Info => 20,
            Level::Debug | Level::Trace => 10,
        };
        let line = (level, record.args().to_string());
        let mut lines = lock(&self.lines);
        if lines.len() < MAX_QUEUED {
            lines.push_back((Instant::now(), line));
            self.changed.notify_all();
        }
    }

    fn flush(&self) {}
}

pub fn install(debug: bool) {
    let _ = log::set_logger(&QUEUE); // an earlier node may have done so
    log::set_max_level(if debug { LevelFilter::Debug } else { LevelFilter::Info });
}

/// Waits until there are lines, or the reader is closed.
pub fn wait(is_closed: &AtomicBool) {
    let must_wait = |lines: &mut VecDeque<_>| lines.is_empty() && !is_closed.load(Ordering::SeqCst);
    let lines = QUEUE.changed.wait_while(lock(&QUEUE.lines), must_wait);
    drop(lines.unwrap_or_else(PoisonError::into_inner));
}

/// Removes and returns all queued lines. The caller holds the GIL, so lines stay queued while
/// Python cannot run.
pub fn take() -> Vec<Line> {
    lock(&QUEUE.lines).drain(..).map(|(_, line)| line).collect()
}

pub fn close(is_closed: &AtomicBool) {
    // With the lock held, a reader cannot be between its check and its wait.
    let _lines = lock(&QUEUE.lines);
    is_closed.store(true, Ordering::SeqCst);
    QUEUE.changed.notify_all();
}

/// Returns whether the oldest queued line has waited for at least `limit`.
pub fn is_stalled(limit: Duration) -> bool {
    lock(&QUEUE.lines).front().is_some_and(|(queued, _)| queued.elapsed() >= limit)
}
