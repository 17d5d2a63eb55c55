//! Admits writes only as fast as they are applied ("Admission" in `docs/internals/design.md`). An
//! entry cannot be taken back, so excess writes wait outside the log, where they can be refused.
//!
//! [`costs`] estimates how long a write will take, and a `gate` limits the sum of those estimates.
//! A write passes two gates: one at its client's node, and one at the leader.

pub mod costs;
pub(super) mod gate;

use std::collections::VecDeque;

use messages::LogIndex;
use states::{Micros, Time};

use self::costs::WriteCost;
use self::gate::Gate;

/// The work that one lane of a gate admits is this fraction of the client timeout.
const BUDGETS_PER_TIMEOUT: u64 = 25;

/// Returns the work that one lane of a gate admits.
pub(super) fn budget(client_timeout: Micros) -> Micros {
    Micros((client_timeout.0 / BUDGETS_PER_TIMEOUT).max(1))
}

/// Why writes wait outside the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overload {
    /// They arrive faster than the state machine applies them.
    Applying,
    /// Earlier entries have not been committed within the client timeout.
    Replicating,
}

/// The gates of one node.
#[derive(Debug)]
pub(super) struct Admission {
    /// Limits the unanswered writes of this node's clients. The excess waits here rather than at the
    /// leader, since only this node can refuse it with certainty, and sees its clients leave.
    pub of_clients: Gate,
    /// Limits the entries that this leader has appended and not applied.
    pub of_log: Gate,
    /// The entries that `of_log` counts, each with the time at which it was appended.
    unapplied: VecDeque<(LogIndex, WriteCost, Time)>,
    /// Until when the newest waiting writes go first, because clients have given up on older ones.
    pub prefers_newest_until: Time,
    /// When to look for waiting writes whose clients have left.
    pub next_sweep: Time,
    /// When a write was last found to have waited for long, and why.
    pub last_overload: Option<(Time, Overload)>,
}

impl Admission {
    pub fn new(client_timeout: Micros) -> Admission {
        Admission {
            of_clients: Gate::new(budget(client_timeout)),
            of_log: Gate::new(budget(client_timeout)),
            unapplied: VecDeque::new(),
            prefers_newest_until: Time(0),
            next_sweep: Time(0),
            last_overload: None,
        }
    }

    /// Counts an entry until it is applied.
    pub fn on_appended(&mut self, index: LogIndex, work: WriteCost, now: Time) {
        self.of_log.charge(work);
        self.unapplied.push_back((index, work, now));
    }

    /// Stops counting the entries up to `applied`. Returns whether there were any.
    pub fn on_applied(&mut self, applied: LogIndex) -> bool {
        let before = self.unapplied.len();
        while let Some((_, work, _)) = self.unapplied.pop_front_if(|(index, ..)| *index <= applied)
        {
            self.of_log.release(work);
        }
        self.unapplied.len() < before
    }

    /// Returns when the oldest entry that is still counted was appended.
    pub fn oldest_unapplied(&self) -> Option<Time> {
        self.unapplied.front().map(|(.., appended)| *appended)
    }
}
