//! Notices that this node's disk lags behind those of a majority, so that a leader lets another
//! node lead, and a follower stands for election later than others. A leader's own disk is not
//! needed to commit, but all other nodes wait for that disk when they lack entries, and the
//! leader's log fills the memory meanwhile.
//!
//! The disk is compared with the others only: if all are slow, as on a busy machine, nothing is
//! gained by another leader. Must never make the leadership go to and fro.

use messages::LogIndex;
use states::{Input, Micros, Replica, Time};

/// An entry that a majority has stored this long before this node's disk makes the disk slow.
const SLOW: Micros = Micros(100_000);
/// Time after which a disk without slow entries is healthy.
const HEALTHY: Micros = Micros(500_000);
/// Time for which the disk must be slow before another node is to lead.
const TIMEOUT: Micros = Micros(1_000_000);
/// Time after a leadership transfer in which there is no other.
const REST: Micros = Micros(60_000_000);
/// Number of entries that a disk which has lagged must store in time. An idle disk shows nothing.
const PROOF: u64 = 20;

/// What is known of this node's disk.
#[derive(Debug, Default)]
pub struct SlowDisk {
    /// An entry that a majority has and this disk has not, and since when.
    awaited: Option<(LogIndex, Time)>,
    /// Since when the disk has been slow, and when that was last seen.
    slow: Option<(Time, Time)>,
    rests_until: Time,
    /// When a disk that has lagged was last slow, and how far the log was committed then.
    doubt: Option<(Time, LogIndex)>,
}

impl SlowDisk {
    /// Returns what the rules are to be told if this node's disk has begun or ceased to lag.
    pub fn input(&mut self, now: Time, replica: &Replica) -> Option<Input> {
        self.look(now, replica.commit_index(), replica.log().durable_index());
        (self.lags() != replica.has_slow_disk()).then(|| Input::SlowDisk(self.lags()))
    }

    /// Looks at how far the log is committed, and how far it is on this node's disk.
    pub fn look(&mut self, now: Time, commit: LogIndex, durable: LogIndex) {
        match self.awaited {
            Some((index, since)) if durable < index => {
                if now - since >= SLOW {
                    let began = self.slow.map_or(since, |(began, _)| began);
                    self.slow = Some((began, now));
                }
            }
            _ => self.awaited = (commit > durable).then_some((commit, now)),
        }
        self.slow.take_if(|(_, seen)| now - *seen > HEALTHY);
        if self.lags() || (self.is_in_doubt() && self.slow.is_some()) {
            self.doubt = Some((now, commit));
        }
        self.doubt.take_if(|(at, then)| now >= *at + REST && durable.0 >= then.0 + PROOF);
    }

    /// Returns whether the disk has lagged, and has not shown since that it keeps up. That takes so
    /// long that this node could transfer leadership again.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    fn lags(&self) -> bool {
        self.slow.is_some_and(|(began, seen)| seen - began >= TIMEOUT)
    }

    /// Returns whether another node is to lead now.
    pub fn should_transfer(&mut self, now: Time) -> bool {
        if self.lags() && now >= self.rests_until {
            self.rests_until = now + REST;
            return true;
        }
        false
    }
}
