//! Lets the nodes take turns with snapshots that block their state machines, so that a majority keeps
//! answering, and limits the share of time that each node spends on them.
//!
//! Time is divided into slots, which the members get in the order of their ids. No message is needed:
//! the nodes' snapshots take about equally long, and a slot's length is rounded to a power of two. A
//! wrong clock only makes two snapshots coincide.

use states::{Micros, Replica, Time, WallTime};

/// Length of a slot until a snapshot has been timed, and its minimum.
const SHORTEST_SLOT_MICROS: u64 = 1 << 20;
/// Minimum number of slots in a round. A snapshot takes at most half a slot, and so a tenth of the time.
const FEWEST_SLOTS: u64 = 5;

/// A node's place among the members.
#[derive(Clone, Copy)]
pub(super) struct Seat {
    /// Number of members with a lower id.
    rank: u64,
    members: u64,
}

impl Seat {
    pub fn of(replica: &Replica) -> Seat {
        let all = || replica.membership().all();
        let rank = all().filter(|node| *node < replica.id).count() as u64;
        Seat { rank, members: all().count() as u64 }
    }
}

/// Times this node's snapshots, and says when the next one may begin.
#[derive(Default)]
pub(super) struct Turns {
    begun: Option<Time>,
    last_duration: Micros,
}

impl Turns {
    pub fn on_begun(&mut self, now: Time) {
        self.begun = Some(now);
    }

    pub fn on_ended(&mut self, now: Time) {
        self.last_duration = self.begun.map_or(Micros(0), |begun| now - begun);
    }

    /// Returns whether this is the first half of the node's slot, and it has not used that yet.
    pub fn may_begin(&self, now: Time, wall: WallTime, Seat { rank, members }: Seat) -> bool {
        let slot = (2 * self.last_duration.0).next_power_of_two().max(SHORTEST_SLOT_MICROS);
        let slots = members.max(FEWEST_SLOTS);
        let has_rested = self.begun.is_none_or(|begun| (now - begun).0 >= (slots - 1) * slot);
        has_rested && wall.0 / slot % slots == rank % slots && wall.0 % slot < slot / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when a node that always has a snapshot due takes one, in the first hour.
    fn snapshots(seat: Seat, duration: u64) -> Vec<std::ops::Range<u64>> {
        let (mut turns, mut taken, mut now) = (Turns::default(), Vec::new(), 0);
        while now < 3_600_000_000 {
            if turns.may_begin(Time(now), WallTime(now + 1_800_000_000_000_000), seat) {
                turns.on_begun(Time(now));
                taken.push(now..now + duration);
                now += duration;
                turns.on_ended(Time(now));
            }
            now += 50_000;
        }
        taken
    }

    #[test]
    fn timed_snapshots_do_not_overlap_and_take_a_tenth_of_the_time_at_most() {
        for (members, duration) in [(1, 10_000), (3, 400_000), (3, 2_000_000), (7, 5_000_000)] {
            let mut all = Vec::new();
            for rank in 0..members {
                let taken = snapshots(Seat { rank, members }, duration);
                let spent = taken.len() as u64 * duration;
                assert!(taken.len() >= 30 && spent <= 360_000_000, "{members} {duration}");
                all.extend(taken.into_iter().skip(1));
            }
            all.sort_by_key(|range| range.start);
            assert!(all.is_sorted_by(|one, next| one.end <= next.start), "{members} {duration}");
        }
    }
}
