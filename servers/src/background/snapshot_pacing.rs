//! The pace of work on snapshots. The work goes as fast as it can while nobody waits for the node,
//! and rests in proportion to how much somebody does. So the work yields more when it slows the log
//! down.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use states::{Micros, Time};

/// Time of work after which a rest is considered.
const SLICE: u64 = 1_000;
/// The most that a wait for the next part counts as work, which the network and the other end do.
pub const LONGEST_GAP: Micros = Micros(5_000);
/// Ratio of rest to work if somebody waits all the time.
const YIELD: u64 = 7;
/// The same ratio while a client waits for the work itself, as for a backup.
const YIELD_IF_AWAITED: u64 = 2;
/// Longest rest, since one step of work may have been long.
const LONGEST_REST: u64 = 100_000;
/// Time without any wait after which nobody is expected to feel long steps.
const CALM: Micros = Micros(500_000);

/// Time for which checks keep resting after somebody has waited. It spans the pauses of a light load,
/// but not those between the reads of an archiver.
const BUSY_AFTER_WAIT: Micros = Micros(30_000);

/// Bytes by which a snapshot is late when small steps without rests do not suffice.
pub const FAR_BEHIND: u64 = 32 << 20;

/// What the node's thread tells the threads that work beside it.
#[derive(Debug, Default)]
pub struct Demand {
    /// For how long a request or a write of the log has been waiting, in all, in microseconds.
    waited: AtomicU64,
    owed: AtomicU64,
    /// Until when a client is taken to wait for the work, in microseconds.
    awaited_until: AtomicU64,
    /// Bytes of the snapshot that is being taken; 0 without one. The worker tells this to the
    /// node's thread.
    written: AtomicU64,
}

impl Demand {
    /// Adds a time in which somebody has waited.
    pub fn note_wait(&self, time: Micros) {
        self.waited.store(self.waited.load(Relaxed) + time.0, Relaxed); // only one thread writes
    }

    /// Tells that a client waits for a snapshot, or for a part of one.
    pub fn note_awaited(&self, now: Time) {
        self.awaited_until.store((now + CALM).0, Relaxed);
    }

    /// Tells how many bytes of the present snapshot must be written before there is any rest.
    pub fn note_owed(&self, bytes: u64) {
        self.owed.store(bytes, Relaxed);
    }

    /// Records the size of the snapshot that was written, or `None` if there is none.
    pub fn note_written(&self, bytes: Option<u64>) {
        self.written.store(bytes.unwrap_or(0), Relaxed);
    }

    /// Returns whether the log must wait for a snapshot of which so many bytes are due, although
    /// the snapshot is written at full speed.
    pub fn is_outrun(&self, due: u64) -> bool {
        self.written.load(Relaxed) + FAR_BEHIND < due / 3 * 2
    }

    /// Returns whether there is no time to rest, with so many bytes written, or without a snapshot.
    pub(super) fn is_urgent(&self, written: Option<u64>) -> bool {
        self.owed.load(Relaxed) > written.unwrap_or(u64::MAX - 1)
    }
}

/// Decides whether a check of the data or the files rests between its steps. On an idle node, rests
/// would only delay the result.
#[derive(Default)]
pub(super) struct CheckPace {
    /// The time that others had waited at the last step, in microseconds.
    waited: u64,
    busy_until: Time,
}

impl CheckPace {
    pub fn should_rest(&mut self, demand: &Demand, now: Time) -> bool {
        if std::mem::replace(&mut self.waited, demand.waited.load(Relaxed)) < self.waited {
            self.busy_until = now + BUSY_AFTER_WAIT;
        }
        now < self.busy_until
    }
}

/// Decides the rests of one thread.
#[derive(Default)]
pub struct Pace {
    /// When a rest was last considered, and the time waited until then.
    last: (Time, u64),
    worked: u64,
    /// When somebody was last found to have waited.
    disturbed: Time,
}

impl Pace {
    /// Returns whether the last disturbance was long enough ago.
    pub fn is_calm(&self, now: Time) -> bool {
        now >= self.disturbed + CALM
    }

    /// Notes work that has ended `now`. Returns when the next may begin.
    pub fn after(&mut self, worked: Micros, now: Time, demand: &Demand) -> Time {
        self.worked += worked.0;
        if self.worked < SLICE {
            return now;
        }
        let (since, before) = std::mem::replace(&mut self.last, (now, demand.waited.load(Relaxed)));
        if self.last.1 > before {
            self.disturbed = now;
        }
        let share = (self.last.1 - before) as f64 / (now - since).0.max(1) as f64;
        let ratio =
            if now.0 < demand.awaited_until.load(Relaxed) { YIELD_IF_AWAITED } else { YIELD };
        let rest = (ratio * std::mem::take(&mut self.worked)) as f64 * share.min(1.0);
        now + Micros(LONGEST_REST.min(rest as u64))
    }
}
