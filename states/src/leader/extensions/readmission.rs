//! The stages through which a follower that lost data goes until it counts towards quorums again.

use messages::{LogIndex, Trust};

use crate::{Replica, Time};

/// The leader's record of a follower that is recovering from data loss. The follower first catches
/// up, is then told that it is readmitted, and counts towards quorums once it has acknowledged
/// that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Readmission {
    /// The id of the follower's recovery, as sent in its replies. It changes when the follower
    /// restarts.
    pub recovery_id: u64,
    /// Whether the follower lost its whole data directory, as opposed to having an older copy.
    pub lost_data_directory: bool,
    /// The entry that the follower must store before it is readmitted.
    barrier: ReadmissionBarrier,
    stage: ReadmissionStage,
}

/// The log entry that a recovering follower must store, and that a quorum without the follower must
/// commit, before the follower counts towards quorums again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) enum ReadmissionBarrier {
    /// No entry is required, because the cluster is new.
    NotRequired,
    /// Whichever entry gets this index. Except in the plain protocol, which has no fences, this is
    /// only a placeholder until the leader appends a fence entry for the follower.
    Entry(LogIndex),
    /// The fence entry at this index, which invalidates the follower's earlier data directories.
    Fence(LogIndex),
}

/// How far the readmission of a recovering follower has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ReadmissionStage {
    /// The barrier entry is not yet committed, or not yet stored by the follower.
    CatchingUp,
    /// The follower has caught up, but has not acknowledged its readmission yet. The leader last
    /// sent it a [`Trust`] message at this time.
    AwaitingAcknowledgement(Time),
    /// The follower has acknowledged its readmission, and counts towards quorums.
    Complete,
}

impl Readmission {
    pub fn new(
        recovery_id: u64,
        lost_data_directory: bool,
        barrier: ReadmissionBarrier,
    ) -> Readmission {
        Readmission {
            recovery_id,
            lost_data_directory,
            barrier,
            stage: ReadmissionStage::CatchingUp,
        }
    }

    pub fn is_catching_up(&self) -> bool {
        self.stage == ReadmissionStage::CatchingUp
    }

    pub fn is_complete(&self) -> bool {
        self.stage == ReadmissionStage::Complete
    }

    /// Returns whether the leader still has to append a fence entry, which invalidates the
    /// follower's old data directory, before the readmission can proceed.
    pub fn needs_fence_entry(&self, replica: &Replica) -> bool {
        matches!(self.barrier, ReadmissionBarrier::Entry(_))
            && !self.is_complete()
            && !replica.config.is_plain_protocol()
    }

    /// Returns whether the entry that the follower must store does not exist yet, so that the
    /// leader has to append one, of any kind. Only applies in the plain protocol.
    pub fn needs_barrier_entry(&self, replica: &Replica) -> bool {
        self.barrier == ReadmissionBarrier::Entry(replica.log.last().index.next())
            && replica.config.is_plain_protocol()
    }

    /// Completes the readmission of a notified follower when it sends an append or snapshot reply
    /// that is not tagged as recovering. Such replies are sent only after a sync, so only they
    /// prove that the follower will not be recovering again after a crash.
    pub fn on_durable_acknowledgement(&mut self) {
        if let ReadmissionStage::AwaitingAcknowledgement(_) = self.stage {
            self.stage = ReadmissionStage::Complete;
        }
    }

    /// Returns the [`Trust`] message that readmits the follower, if one should be sent now. It is
    /// first due when the barrier entry is committed and within the follower's `matched` index, and
    /// is repeated every heartbeat interval until the follower acknowledges it.
    pub fn take_due_trust_message(
        &mut self,
        replica: &Replica,
        matched: LogIndex,
    ) -> Option<Trust> {
        let (index, generation) = match self.barrier {
            ReadmissionBarrier::NotRequired => (LogIndex(0), LogIndex(0)),
            ReadmissionBarrier::Entry(_) if !replica.config.is_plain_protocol() => return None,
            ReadmissionBarrier::Entry(index) => (index, LogIndex(0)),
            ReadmissionBarrier::Fence(index) => (index, index),
        };
        let is_due = match self.stage {
            ReadmissionStage::CatchingUp => index <= matched.min(replica.commit_index),
            ReadmissionStage::AwaitingAcknowledgement(at) => {
                replica.now >= at + replica.config.heartbeat
            }
            ReadmissionStage::Complete => false,
        };
        is_due.then(|| {
            self.stage = ReadmissionStage::AwaitingAcknowledgement(replica.now);
            Trust { recovery_id: self.recovery_id, generation }
        })
    }
}
