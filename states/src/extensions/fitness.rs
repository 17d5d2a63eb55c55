//! Conditions under which a node would be a poor leader: a full or slow disk, or having recently
//! stepped down because it made no progress as leader. Such a node delays its elections so that
//! another node wins.

use messages::Payload;

use crate::{Micros, Replica, Space, Time};

/// The conditions that make this node a poor leader, and so delay or disable its elections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Fitness {
    /// Whether the disk has enough space for the log, or is full.
    pub space: Space,
    /// Whether this node's disk is slower than the disks of a majority of the voters.
    pub slow_disk: bool,
    /// The time until which the node delays its elections, after it stepped down because it could
    /// not serve writes as leader.
    pub yields_until: Time,
    /// The extra delay before the node starts an election, in election timeouts. Applies until
    /// [`Self::yields_until`].
    pub yield_delay: u64,
    /// Whether the server has forbidden this node to start elections, for example because its data
    /// is suspected to be corrupt.
    pub stands_back: bool,
}

impl Replica {
    /// Returns whether the disk has enough space for the log, or is full.
    pub fn space(&self) -> Space {
        self.fitness.space
    }

    /// Returns whether this node's disk is slower than the disks of a majority of the voters.
    pub fn has_slow_disk(&self) -> bool {
        self.fitness.slow_disk
    }

    /// Returns whether this node delays its elections because it recently stepped down as a leader
    /// that could not serve writes.
    pub fn yields(&self, now: Time) -> bool {
        now < self.fitness.yields_until
    }

    /// Forbids (`true`) or allows (`false`) this node to start elections. The node still votes and
    /// stores entries. If it is the leader, it gives up leadership when another node could take
    /// over.
    pub fn stand_back(&mut self, disabled: bool) {
        self.fitness.stands_back = disabled;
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

    /// Returns how much longer than a healthy node this one waits before it starts an election.
    ///
    /// A node with a full or slow disk waits two extra election timeouts. A node that recently
    /// stepped down because it could not serve writes waits at least four, since its longer log
    /// would win every election that it starts in time. Both do campaign eventually, because the
    /// other nodes may be no better.
    pub(crate) fn extra_election_delay(&self) -> Micros {
        let is_unfit = self.fitness.space != Space::Enough || self.fitness.slow_disk;
        let timeouts =
            if self.yields(self.now) { self.fitness.yield_delay } else { 2 * u64::from(is_unfit) };
        Micros(timeouts * self.config.election.0)
    }
}
