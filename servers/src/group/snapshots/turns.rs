//! Lets the nodes take turns with snapshots that block their state machines, so that a majority
//! keeps answering, and limits the share of time that each node spends on them.
//!
//! Time is divided into slots, which the members get in the order of their ids. No message is
//! needed: the nodes' snapshots take about equally long, and a slot's length is rounded to a power
//! of two. A wrong clock only makes two snapshots coincide.

use states::{Micros, Replica, Time, WallTime};

/// Length of a slot until a snapshot has been timed, and its minimum.
const MIN_SLOT_MICROS: u64 = 1 << 20;
/// Minimum number of slots in a round. A snapshot takes at most half a slot, and so a tenth of the
/// time.
const MIN_SLOTS: u64 = 5;

/// A node's rank among the members, which determines its time slot.
#[derive(Clone, Copy, Debug)]
pub struct MemberRank {
    /// Number of members with a lower id.
    pub rank: u64,
    /// Number of all members.
    pub members: u64,
}

impl MemberRank {
    /// Returns the seat of this replica's node.
    pub fn of(replica: &Replica) -> MemberRank {
        let all = || replica.membership().all();
        let rank = all().filter(|node| *node < replica.id).count() as u64;
        MemberRank { rank, members: all().count() as u64 }
    }
}

/// Times this node's snapshots, and says when the next one may begin.
#[derive(Debug, Default)]
pub struct SnapshotTurns {
    begun: Option<Time>,
    last_duration: Micros,
}

impl SnapshotTurns {
    /// Notes that a snapshot begins.
    pub fn on_begun(&mut self, now: Time) {
        self.begun = Some(now);
    }

    /// Records that the snapshot was written, or has failed.
    pub fn on_ended(&mut self, now: Time) {
        self.last_duration = self.begun.map_or(Micros(0), |begun| now - begun);
    }

    /// Returns whether this is the first half of the node's slot, and the node has not used the
    /// slot yet.
    pub fn may_begin(
        &self,
        now: Time,
        wall: WallTime,
        MemberRank { rank, members }: MemberRank,
    ) -> bool {
        let slot = (2 * self.last_duration.0).next_power_of_two().max(MIN_SLOT_MICROS);
        let slots = members.max(MIN_SLOTS);
        let has_rested = self.begun.is_none_or(|begun| (now - begun).0 >= (slots - 1) * slot);
        has_rested && wall.0 / slot % slots == rank % slots && wall.0 % slot < slot / 2
    }
}
