//! Handling of full disks, on the leader or its followers. The leader rejects proposals that no
//! quorum could store. If its own disk is full, it [gives up leadership](super::stall_detection) to a node
//! that has space.

use messages::{NodeId, Payload};

use crate::leader::Leader;
use crate::{Replica, quorum};

impl Leader {
    /// Returns whether the leader has disk space for an entry with this payload. For client
    /// commands, a quorum of the voters must have space as well.
    pub(in crate::leader) fn quorum_has_disk_space_for(
        &self,
        replica: &Replica,
        payload: &Payload,
    ) -> bool {
        let others = match payload {
            Payload::NoOp
            | Payload::RaiseLevel(_)
            | Payload::WallClock(_)
            | Payload::Members(_)
            | Payload::Roles(_)
            | Payload::Fence { .. } => true,
            Payload::Batch(_) => {
                quorum::is_quorum(replica.membership(), |voter| !self.is_disk_full(voter))
            }
        };
        others && replica.has_room_for(payload)
    }

    /// Returns whether this voter reported a full disk in its latest heartbeat reply.
    pub(crate) fn is_disk_full(&self, voter: NodeId) -> bool {
        self.progress.get(&voter).is_some_and(|progress| progress.is_disk_full())
    }
}
