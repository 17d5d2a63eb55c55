//! Where the time of requests goes. Measured per batch, turn or sync, never per command.

use std::collections::VecDeque;

use messages::LogIndex;
use states::Time;

use crate::histogram::Histogram;

/// Maximum number of turns whose entries are timed at once.
const MAX_PENDING: usize = 1024;

/// The durations since the node started.
#[derive(Clone, Debug, Default)]
pub struct StageDurations {
    /// From the arrival of a batch to the turn that takes it.
    pub queue: Histogram,
    /// Writing and syncing the log.
    pub sync: Histogram,
    /// At a leader, from appending the entries of a turn to their commit.
    pub replication: Histogram,
    /// Executing the entries and reads of a turn.
    pub apply: Histogram,
    /// The total time of all turns, in microseconds.
    pub busy: u64,
}

impl StageDurations {
    /// Returns the histograms with their names.
    pub fn named(&self) -> [(&'static str, &Histogram); 4] {
        let StageDurations { queue, sync, replication, apply, .. } = self;
        [("queue", queue), ("sync", sync), ("replication", replication), ("apply", apply)]
    }
}

/// The last index and the time of each turn whose entries are not committed yet.
#[derive(Debug, Default)]
pub(super) struct Uncommitted(VecDeque<(LogIndex, Time)>);

impl Uncommitted {
    pub fn on_appended(&mut self, last: LogIndex, now: Time) {
        if self.0.len() < MAX_PENDING {
            self.0.push_back((last, now));
        }
    }

    pub fn on_committed(&mut self, commit: LogIndex, now: Time, times: &mut Histogram) {
        while let Some((_, appended)) = self.0.pop_front_if(|(last, _)| *last <= commit) {
            times.record(now - appended);
        }
    }
}
