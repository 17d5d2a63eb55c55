//! Conditions under which a node would be a poor leader: a full or slow disk, or having recently
//! stepped down because it made no progress as leader. Such a node delays its elections so that
//! another node wins.

use messages::Payload;

use crate::{Micros, Replica, Space, Time};

/// The conditions that make this node a poor leader, and so delay or disable its elections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LeadershipFitness {
    /// Whether the disk has enough space for the log, or is full.
    pub disk_space: Space,
    /// Whether this node's disk is slower than the disks of a majority of the voters.
    pub slow_disk: bool,
    /// The time until which the node delays its elections, after it stepped down because it could
    /// not serve writes as leader.
    pub election_backoff_until: Time,
    /// The extra delay before the node starts an election, in election timeouts. Applies until
    /// [`Self::election_backoff_until`].
    pub backoff_election_timeouts: u64,
    /// Whether the server has forbidden this node to start elections, for example because its data
    /// is suspected to be corrupt.
    pub campaigning_disabled: bool,
}

impl Replica {
    /// Returns whether the disk has enough space for the log, or is full.
    pub fn disk_space(&self) -> Space {
        self.fitness.disk_space
    }

    /// Returns whether this node's disk is slower than the disks of a majority of the voters.
    pub fn has_slow_disk(&self) -> bool {
        self.fitness.slow_disk
    }

    /// Returns whether this node delays its elections because it recently stepped down as a leader
    /// that could not serve writes.
    pub fn is_in_election_backoff(&self, now: Time) -> bool {
        now < self.fitness.election_backoff_until
    }

    /// Forbids (`true`) or allows (`false`) this node to start elections. The node still votes and
    /// stores entries. If it is the leader, it gives up leadership when another node could take
    /// over.
    pub fn set_campaigning_disabled(&mut self, disabled: bool) {
        self.fitness.campaigning_disabled = disabled;
    }

    /// Returns whether the disk has space for an entry with this payload.
    pub(crate) fn has_room_for(&self, payload: &Payload) -> bool {
        match payload {
            Payload::NoOp
            | Payload::RaiseLevel(_)
            | Payload::WallClock(_)
            | Payload::Members(_)
            | Payload::Roles(_)
            | Payload::Fence { .. } => self.fitness.disk_space <= Space::Full,
            Payload::Batch(_) => self.fitness.disk_space == Space::Enough,
        }
    }

    /// Returns how much longer than a healthy node this one waits before it starts an election.
    ///
    /// A node with a full or slow disk waits two extra election timeouts. A node that recently
    /// stepped down because it could not serve writes waits at least four, since its longer log
    /// would win every election that it starts in time. Both do campaign eventually, because the
    /// other nodes may be no better.
    pub(crate) fn extra_election_delay(&self) -> Micros {
        let is_unfit = self.fitness.disk_space != Space::Enough || self.fitness.slow_disk;
        let timeouts = if self.is_in_election_backoff(self.now) {
            self.fitness.backoff_election_timeouts
        } else {
            2 * u64::from(is_unfit)
        };
        Micros(timeouts * self.config.election.0)
    }
}
