//! Conditions under which a node would be a poor leader: a full or slow disk, or a recent term in
//! which it made no progress. Such a node delays its elections so that another one wins.

use messages::Payload;

use crate::{Micros, Replica, Space, Time};

/// The conditions that make a node less fit to lead than the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Fitness {
    /// Space that the disk has for the log.
    pub space: Space,
    /// The disk lags behind those of a majority.
    pub slow_disk: bool,
    /// Time until which the node lets others go first, because it made no progress when it led.
    pub yields_until: Time,
    /// Number of election timeouts by which the node puts off its elections until then.
    pub yield_delay: u64,
    /// The node stands for no election.
    pub stands_back: bool,
}

impl Replica {
    /// Returns the space that the disk has for the log.
    pub fn space(&self) -> Space {
        self.fitness.space
    }

    /// Returns whether the disk lags behind those of a majority.
    pub fn has_slow_disk(&self) -> bool {
        self.fitness.slow_disk
    }

    /// Returns whether this node lets others go first, because it made no progress when it led.
    pub fn yields(&self, now: Time) -> bool {
        now < self.fitness.yields_until
    }

    /// Keeps this node from standing for election, or lets it again. It still votes and stores
    /// entries.
    pub fn stand_back(&mut self, stands_back: bool) {
        self.fitness.stands_back = stands_back;
    }

    /// Returns whether the disk has space for an entry with this payload.
    pub(crate) fn has_room_for(&self, payload: &Payload) -> bool {
        match payload {
            Payload::NoOp
            | Payload::Level(_)
            | Payload::Clock(_)
            | Payload::Members(_)
            | Payload::Roles(_)
            | Payload::Fence { .. } => self.fitness.space <= Space::Full,
            Payload::Batch(_) => self.fitness.space == Space::Enough,
        }
    }

    /// Returns how much longer than a healthy node this one waits before it starts an election. A
    /// node with a full or slow disk waits two election timeouts longer. A node that had to give way
    /// waits at least four, since its longer log would win every election that it starts in time.
    /// Both do start an election then, because the others may be no better.
    pub(crate) fn extra_election_delay(&self) -> Micros {
        let is_unfit = self.fitness.space != Space::Enough || self.fitness.slow_disk;
        let timeouts =
            if self.yields(self.now) { self.fitness.yield_delay } else { 2 * u64::from(is_unfit) };
        Micros(timeouts * self.config.election.0)
    }
}
