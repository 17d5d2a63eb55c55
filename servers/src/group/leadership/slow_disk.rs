//! Detects that this node's disk lags behind those of a majority. Another node should then lead,
//! and a follower stands for election later than others. A leader's own disk is not needed to
//! commit, but all other nodes wait for that disk when they lack entries, and the leader's log fills
//! the memory meanwhile.
//!
//! The disk is only compared with the others: if all are slow, as on a busy machine, another leader
//! gains nothing.

use messages::LogIndex;
use states::{Input, Micros, Replica, Time};

/// The disk counts as slow if it stores an entry this much later than a majority.
const SLOW_THRESHOLD: Micros = Micros(100_000);
/// Time after which a disk without slow entries is healthy.
const HEALTHY_AFTER: Micros = Micros(500_000);
/// How long the disk must stay slow before another node should lead.
const LAGGING_AFTER: Micros = Micros(1_000_000);
/// Minimum time for which a disk that has lagged must keep up to be trusted again.
const TIME_TO_REGAIN_TRUST: Micros = Micros(60_000_000);
/// Number of entries that a disk must store in time to be trusted again. An idle disk proves
/// nothing.
const ENTRIES_TO_REGAIN_TRUST: u64 = 20;

/// Detects whether this node's disk is slower than those of a majority.
#[derive(Debug, Default)]
pub struct SlowDisk {
    /// An entry that a majority has and this disk has not, and since when.
    awaited: Option<(LogIndex, Time)>,
    /// Since when the disk has been slow, and when that was last seen.
    slow: Option<(Time, Time)>,
    /// When a disk that has lagged was last slow, and how far the log was committed then.
    doubt: Option<(Time, LogIndex)>,
}

impl SlowDisk {
    /// Returns the input for the Raft core if this node's disk has started or stopped lagging.
    pub fn input(&mut self, now: Time, replica: &Replica) -> Option<Input> {
        self.update(now, replica.commit_index(), replica.log().durable_index());
        (self.lags() != replica.has_slow_disk()).then(|| Input::SlowDisk(self.lags()))
    }

    /// Updates the detector with the current commit index and durable index.
    pub fn update(&mut self, now: Time, commit: LogIndex, durable: LogIndex) {
        match self.awaited {
            Some((index, since)) if durable < index => {
                if now - since >= SLOW_THRESHOLD {
                    let began = self.slow.map_or(since, |(began, _)| began);
                    self.slow = Some((began, now));
                }
            }
            _ => self.awaited = (commit > durable).then_some((commit, now)),
        }
        self.slow.take_if(|(_, seen)| now - *seen > HEALTHY_AFTER);
        if self.lags() || (self.is_in_doubt() && self.slow.is_some()) {
            self.doubt = Some((now, commit));
        }
        self.doubt.take_if(|(at, then)| {
            now >= *at + TIME_TO_REGAIN_TRUST && durable.0 >= then.0 + ENTRIES_TO_REGAIN_TRUST
        });
    }

    /// Returns whether the disk has lagged, and has not yet proved that it keeps up.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns whether the disk lags right now.
    pub fn lags(&self) -> bool {
        self.slow.is_some_and(|(began, seen)| seen - began >= LAGGING_AFTER)
    }
}
