//! Maps wall-clock times to log entries. Log time only rises, but wall clocks are set back and
//! forth, so a log can cross one wall-clock time several times. This module does no I/O.

use console::exit::{self, Failure};
use messages::{Entry, LogPosition, LogTime, Payload, SnapshotMeta};
use states::WallTime;

use crate::selection::until::time;

/// Maximum clock step, in microseconds, that counts as a mere correction of drift.
const MAX_DRIFT_MICROS: u64 = 1_000_000;
/// Maximum number of candidates to list in an error message.
const MAX_LISTED_CANDIDATES: usize = 8;

/// Uniquely identifies an entry, and thereby all entries before it. A node that was rolled back
/// reuses indexes and terms, but not at the same microsecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryId {
    /// The entry's index and term.
    pub position: LogPosition,
    /// The entry's log time.
    pub time: LogTime,
}

impl EntryId {
    pub(crate) fn of(entry: &Entry) -> EntryId {
        EntryId { position: entry.position, time: entry.time }
    }
}

/// A position in the log: an entry, and the offset of the wall clocks from its log time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The entry.
    pub mark: EntryId,
    /// Wall-clock time minus log time, in microseconds.
    pub wall_ahead: i64,
}

impl Cursor {
    /// Before the first entry of a log.
    pub const START: Cursor =
        Cursor { mark: EntryId { position: LogPosition::ZERO, time: LogTime(0) }, wall_ahead: 0 };

    /// Returns the cursor at the last entry that a snapshot covers.
    pub fn after(meta: &SnapshotMeta) -> Cursor {
        let mark = EntryId { position: meta.position, time: meta.time };
        Cursor { mark, wall_ahead: meta.wall_ahead() }
    }

    /// Returns the entry's index and term.
    pub fn position(self) -> LogPosition {
        self.mark.position
    }

    /// Returns the entry's wall-clock time.
    pub fn wall(self) -> WallTime {
        self.wall_at(self.mark.time)
    }

    /// Returns the wall-clock time at a later log time, assuming that the clocks are not set in
    /// between.
    pub fn wall_at(self, time: LogTime) -> WallTime {
        WallTime(time.0.saturating_add_signed(self.wall_ahead))
    }

    /// Returns the cursor at the next entry.
    pub fn then(self, entry: &Entry) -> Cursor {
        let wall_ahead = match entry.payload {
            Payload::WallClock(wall) => entry.time.to_wall(wall),
            _ => self.wall_ahead,
        };
        Cursor { mark: EntryId::of(entry), wall_ahead }
    }
}

/// A point at which a log crosses a given wall-clock time.
enum Crossing {
    /// The time is crossed after this entry.
    After(LogPosition),
    /// After this entry, clocks that had been set back were set forward across the time. The time
    /// was really reached earlier, but nothing recorded when.
    Skipped(LogPosition),
    /// The time is crossed in a part of the log that cannot be restored, for this reason.
    Lost(Failure),
}

/// Finds the points at which a log crosses a wall-clock time. It must be given the log in order.
pub(crate) struct TimeCrossings {
    time: WallTime,
    found: Vec<Crossing>,
    /// The latest time that the clocks are known to have shown.
    highest: WallTime,
}

impl TimeCrossings {
    pub fn of(time: WallTime) -> TimeCrossings {
        TimeCrossings { time, found: Vec::new(), highest: WallTime(0) }
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Records a time that the clocks are known to have shown earlier.
    pub fn record_shown_time(&mut self, time: WallTime) {
        self.highest = self.highest.max(time);
    }

    fn spans(&self, from: WallTime, to: WallTime) -> bool {
        from <= self.time && self.time < to
    }

    /// Records the step from one entry to the next.
    pub fn record_step(&mut self, before: Cursor, next: Cursor) {
        let ran = before.wall_at(next.mark.time);
        self.record_idle(before, ran);
        if self.spans(ran, next.wall()) {
            let is_far = |later: WallTime| later.0.saturating_sub(ran.0) > MAX_DRIFT_MICROS;
            let is_correction = is_far(next.wall()) && is_far(self.highest);
            self.found.push(if is_correction { Crossing::Skipped } else { Crossing::After }(
                before.position(),
            ));
        }
        self.record_shown_time(ran);
    }

    /// Records that no entry followed `last` before the time `until`.
    pub fn record_idle(&mut self, last: Cursor, until: WallTime) {
        if self.spans(last.wall(), until) {
            self.found.push(Crossing::After(last.position()));
        }
    }

    /// Records that the times in `from..to` cannot be restored.
    pub fn record_lost(&mut self, from: WallTime, to: WallTime, why: &Failure) {
        if self.spans(from, to) {
            self.found.push(Crossing::Lost(why.clone()));
        }
    }

    /// Returns the last entry at or before the time, or fails if that is ambiguous or cannot be
    /// restored.
    pub fn resolve(&self) -> Result<LogPosition, Failure> {
        let describe = |pass: &Crossing| match pass {
            Crossing::After(last) => format!("--until {last}"),
            Crossing::Skipped(last) => {
                format!("--until {last} (the clocks were set forward afterwards)")
            }
            Crossing::Lost(_) => "a point in time that cannot be restored".to_owned(),
        };
        match &self.found[..] {
            [Crossing::After(last)] => Ok(*last),
            [Crossing::Lost(why)] => Err(why.clone()),
            all => {
                let mut named =
                    Vec::from_iter(all.iter().take(MAX_LISTED_CANDIDATES).map(describe));
                named.extend(
                    (all.len() > MAX_LISTED_CANDIDATES)
                        .then(|| format!("{} more", all.len() - MAX_LISTED_CANDIDATES)),
                );
                let text = format!(
                    "--until {} is ambiguous, since the nodes' clocks were set back. The candidates \
                     are: {}. `raft inspect --times` shows the entries",
                    time(self.time),
                    named.join(", ")
                );
                Err(Failure::new(exit::DATA, text))
            }
        }
    }
}
