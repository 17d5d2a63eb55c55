//! Which entry a time of day stands for. Log time only rises, but wall clocks are set back and forth,
//! so a log can pass one time of day several times. No function here does I/O.

use console::exit::{self, Failure};
use messages::{Entry, LogPosition, LogTime, Payload, SnapshotMeta};
use states::WallTime;

use crate::selection::until::time;

/// Size up to which a step of the clocks only corrects their drift, in microseconds.
const DRIFT: u64 = 1_000_000;
/// Maximum number of candidates that an error names.
const NAMED: usize = 8;

/// Identifies an entry, and with it all before it. A node that was rolled back reuses indexes and
/// terms, but not at the same microsecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The entry's index and term.
    pub position: LogPosition,
    /// The entry's log time.
    pub time: LogTime,
}

impl Mark {
    pub(crate) fn of(entry: &Entry) -> Mark {
        Mark { position: entry.position, time: entry.time }
    }
}

/// An entry, and by how much the wall clocks were ahead of its log time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The entry.
    pub mark: Mark,
    /// Wall-clock time minus log time, in microseconds.
    pub wall_ahead: i64,
}

impl Cursor {
    /// Before the first entry of a log.
    pub const START: Cursor =
        Cursor { mark: Mark { position: LogPosition::ZERO, time: LogTime(0) }, wall_ahead: 0 };

    /// Returns the cursor at the last entry that a snapshot covers.
    pub fn after(meta: &SnapshotMeta) -> Cursor {
        let mark = Mark { position: meta.position, time: meta.time };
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

    /// Returns what the clocks show at a later log time, unless they are set before that.
    pub fn wall_at(self, time: LogTime) -> WallTime {
        WallTime(time.0.saturating_add_signed(self.wall_ahead))
    }

    /// Returns the cursor at the next entry.
    pub fn then(self, entry: &Entry) -> Cursor {
        let wall_ahead = match entry.payload {
            Payload::WallClock(wall) => entry.time.to_wall(wall),
            _ => self.wall_ahead,
        };
        Cursor { mark: Mark::of(entry), wall_ahead }
    }
}

/// A place at which a log passes a time.
enum Pass {
    /// After this entry.
    After(LogPosition),
    /// After this entry, clocks that had been set back were set forward across it. The time was
    /// reached earlier, but nothing recorded when.
    Skipped(LogPosition),
    /// In a part that cannot be restored, for this reason.
    Lost(Failure),
}

/// Finds where a log passes a time, from the parts that it is shown in their order.
pub(crate) struct Passes {
    time: WallTime,
    found: Vec<Pass>,
    /// The latest time that the clocks are known to have shown.
    highest: WallTime,
}

impl Passes {
    pub fn of(time: WallTime) -> Passes {
        Passes { time, found: Vec::new(), highest: WallTime(0) }
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Notes a time that the clocks have shown before.
    pub fn shown(&mut self, time: WallTime) {
        self.highest = self.highest.max(time);
    }

    fn spans(&self, from: WallTime, to: WallTime) -> bool {
        from <= self.time && self.time < to
    }

    /// Notes the step from one entry to the next.
    pub fn step(&mut self, before: Cursor, next: Cursor) {
        let ran = before.wall_at(next.mark.time);
        self.idle(before, ran);
        if self.spans(ran, next.wall()) {
            let is_far = |later: WallTime| later.0.saturating_sub(ran.0) > DRIFT;
            let is_correction = is_far(next.wall()) && is_far(self.highest);
            self.found
                .push(if is_correction { Pass::Skipped } else { Pass::After }(before.position()));
        }
        self.shown(ran);
    }

    /// Notes that an entry was the last one until just before a time.
    pub fn idle(&mut self, last: Cursor, until: WallTime) {
        if self.spans(last.wall(), until) {
            self.found.push(Pass::After(last.position()));
        }
    }

    /// Notes that the times from the first until just before the second cannot be restored.
    pub fn lost(&mut self, from: WallTime, to: WallTime, why: &Failure) {
        if self.spans(from, to) {
            self.found.push(Pass::Lost(why.clone()));
        }
    }

    /// Returns the last entry up to the time, if there is no doubt about it.
    pub fn verdict(&self) -> Result<LogPosition, Failure> {
        let describe = |pass: &Pass| match pass {
            Pass::After(last) => format!("--until {last}"),
            Pass::Skipped(last) => {
                format!("--until {last} (the clocks were set forward afterwards)")
            }
            Pass::Lost(_) => "a point in time that cannot be restored".to_owned(),
        };
        match &self.found[..] {
            [Pass::After(last)] => Ok(*last),
            [Pass::Lost(why)] => Err(why.clone()),
            all => {
                let mut named = Vec::from_iter(all.iter().take(NAMED).map(describe));
                named.extend((all.len() > NAMED).then(|| format!("{} more", all.len() - NAMED)));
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
