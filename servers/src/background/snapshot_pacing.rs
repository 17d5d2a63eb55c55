//! Paces the work on snapshots. The work runs at full speed while no request waits for the node,
//! and pauses in proportion to how long requests have waited. So it yields more when it slows the
//! log down.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use states::{Micros, Time};

/// Microseconds of work after which a pause is considered.
const WORK_SLICE_MICROS: u64 = 1_000;
/// Maximum part of a wait for the next snapshot part that counts as work. The network and the other
/// node are working during that wait.
pub const MAX_COUNTED_WAIT: Micros = Micros(5_000);
/// Ratio of pause to work if requests wait all the time.
const PAUSE_RATIO: u64 = 7;
/// Replaces `PAUSE_RATIO` while a client waits for the work itself, as for a backup.
const PAUSE_RATIO_IF_AWAITED: u64 = 2;
/// Maximum pause in microseconds, since one step of work may have been long.
const MAX_PAUSE_MICROS: u64 = 100_000;
/// Time without waiting requests after which long steps are assumed to disturb nobody.
const QUIET_PERIOD: Micros = Micros(500_000);

/// How long checks keep pausing after a request has waited. This spans the gaps of a light load,
/// but not those between the reads of an archiver.
const BUSY_AFTER_WAIT: Micros = Micros(30_000);

/// If a snapshot is this many bytes behind its target, small steps without pauses do not suffice.
pub const FAR_BEHIND: u64 = 32 << 20;

/// The load figures that the node's thread shares with the background threads, to pace them.
#[derive(Debug, Default)]
pub struct ForegroundLoad {
    /// Total time in which a request or a log write has been waiting, in microseconds.
    waited: AtomicU64,
    target_bytes: AtomicU64,
    /// Until when a client is assumed to wait for the background work, in microseconds.
    awaited_until: AtomicU64,
    /// Bytes written of the snapshot in progress; 0 without one. The worker sets this for the
    /// node's thread.
    written: AtomicU64,
}

impl ForegroundLoad {
    /// Adds a period in which a request or a log write was waiting.
    pub fn note_wait(&self, time: Micros) {
        self.waited.store(self.waited.load(Relaxed) + time.0, Relaxed); // only one thread writes
    }

    /// Records that a client waits for a snapshot, or for a part of one.
    pub fn note_client_waiting(&self, now: Time) {
        self.awaited_until.store((now + QUIET_PERIOD).0, Relaxed);
    }

    /// Sets how many bytes of the current snapshot must be written before the worker may pause.
    pub fn set_target_bytes(&self, bytes: u64) {
        self.target_bytes.store(bytes, Relaxed);
    }

    /// Records the size of the snapshot that was written, or `None` if there is none.
    pub fn note_written(&self, bytes: Option<u64>) {
        self.written.store(bytes.unwrap_or(0), Relaxed);
    }

    /// Returns whether the log must wait for the snapshot in progress, which is far behind its
    /// target of `due` bytes although it is written at full speed.
    pub fn must_log_wait(&self, due: u64) -> bool {
        self.written.load(Relaxed) + FAR_BEHIND < due / 3 * 2
    }

    /// Returns whether the worker must not pause. `written` is the size of the snapshot so far, or
    /// `None` if there is none.
    pub(super) fn is_urgent(&self, written: Option<u64>) -> bool {
        self.target_bytes.load(Relaxed) > written.unwrap_or(u64::MAX - 1)
    }
}

/// Decides whether a check of the data or the files pauses between its steps. On an idle node,
/// pauses would only delay the result.
#[derive(Default)]
pub(super) struct CheckPacer {
    /// The time that others had waited at the last step, in microseconds.
    waited: u64,
    busy_until: Time,
}

impl CheckPacer {
    pub fn should_pause(&mut self, demand: &ForegroundLoad, now: Time) -> bool {
        if std::mem::replace(&mut self.waited, demand.waited.load(Relaxed)) < self.waited {
            self.busy_until = now + BUSY_AFTER_WAIT;
        }
        now < self.busy_until
    }
}

/// Decides how long one background thread pauses.
#[derive(Default)]
pub struct Pacer {
    /// When a pause was last considered, and the total waiting time of requests until then.
    last: (Time, u64),
    worked: u64,
    /// When requests were last found to have waited.
    disturbed: Time,
}

impl Pacer {
    /// Returns whether no request has waited recently.
    pub fn is_idle(&self, now: Time) -> bool {
        now >= self.disturbed + QUIET_PERIOD
    }

    /// Records work that has ended at `now`. Returns when the next step may begin.
    pub fn next_step_after(&mut self, worked: Micros, now: Time, demand: &ForegroundLoad) -> Time {
        self.worked += worked.0;
        if self.worked < WORK_SLICE_MICROS {
            return now;
        }
        let (since, before) = std::mem::replace(&mut self.last, (now, demand.waited.load(Relaxed)));
        if self.last.1 > before {
            self.disturbed = now;
        }
        let share = (self.last.1 - before) as f64 / (now - since).0.max(1) as f64;
        let ratio = if now.0 < demand.awaited_until.load(Relaxed) {
            PAUSE_RATIO_IF_AWAITED
        } else {
            PAUSE_RATIO
        };
        let rest = (ratio * std::mem::take(&mut self.worked)) as f64 * share.min(1.0);
        now + Micros(MAX_PAUSE_MICROS.min(rest as u64))
    }
}
