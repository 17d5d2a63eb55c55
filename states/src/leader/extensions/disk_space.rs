//! Full disks, of the leader or its followers. A leader refuses what no quorum could store. If its
//! own disk is full, it [gives way](super::give_way) to a node with space.

use messages::{NodeId, Payload};

use crate::leader::Leader;
use crate::{Replica, quorum};

impl Leader {
    /// Returns whether this node has space for an entry with this payload, and enough others for a
    /// quorum have, too.
    pub(in crate::leader) fn can_be_appended(&self, replica: &Replica, payload: &Payload) -> bool {
        let others = match payload {
            Payload::NoOp
            | Payload::Level(_)
            | Payload::Clock(_)
            | Payload::Members(_)
            | Payload::Roles(_)
            | Payload::Fence { .. } => true,
            Payload::Batch(_) => quorum::agrees(replica.membership(), |voter| !self.is_full(voter)),
        };
        others && replica.has_room_for(payload)
    }

    /// Returns whether this voter's disk was full by its latest heartbeat reply.
    pub(crate) fn is_full(&self, voter: NodeId) -> bool {
        self.progress.get(&voter).is_some_and(|progress| progress.is_full())
    }
}
