//! The steps by which one recovering follower comes to count again.

use messages::{Level, LogIndex, Trust};

use crate::{Replica, Time};

/// The readmission of one run of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Readmission {
    pub run: u64,
    /// The follower has lost its data directory.
    pub emptied: bool,
    barrier: Barrier,
    stage: ReadmissionStage,
}

/// What the follower must hold, and a quorum without it must have committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) enum Barrier {
    /// Nothing, in a new cluster.
    None,
    /// Any entry at this index. From level 11 on, a fence has to take its place.
    Entry(LogIndex),
    /// The follower's own fence.
    Fence(LogIndex),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ReadmissionStage {
    CatchingUp,
    /// The follower has passed the barrier, and was last told so at this time.
    Told(Time),
    Complete,
}

impl Readmission {
    pub fn new(run: u64, emptied: bool, barrier: Barrier) -> Readmission {
        Readmission { run, emptied, barrier, stage: ReadmissionStage::CatchingUp }
    }

    pub fn is_catching_up(&self) -> bool {
        self.stage == ReadmissionStage::CatchingUp
    }

    pub fn is_complete(&self) -> bool {
        self.stage == ReadmissionStage::Complete
    }

    /// Returns whether the readmission cannot go on until a fence is appended.
    pub fn needs_fence(&self, replica: &Replica) -> bool {
        matches!(self.barrier, Barrier::Entry(_)) && !self.is_complete() && uses_fences(replica)
    }

    /// Returns whether the readmission cannot go on until any entry is appended.
    pub fn needs_entry(&self, replica: &Replica) -> bool {
        self.barrier == Barrier::Entry(replica.log.last().index.next()) && !uses_fences(replica)
    }

    /// Handles a promise without the mark of a recovering node. Only that proves that the follower
    /// will not be recovering again after a crash.
    pub fn on_promise(&mut self) {
        if let ReadmissionStage::Told(_) = self.stage {
            self.stage = ReadmissionStage::Complete;
        }
    }

    /// Returns the message for a follower that has passed the barrier, if it must be told now.
    pub fn advance(&mut self, replica: &Replica, matched: LogIndex) -> Option<Trust> {
        let (index, generation) = match self.barrier {
            Barrier::None => (LogIndex(0), LogIndex(0)),
            Barrier::Entry(_) if uses_fences(replica) => return None,
            Barrier::Entry(index) => (index, LogIndex(0)),
            Barrier::Fence(index) => (index, index),
        };
        let is_due = match self.stage {
            ReadmissionStage::CatchingUp => index <= matched.min(replica.commit_index),
            ReadmissionStage::Told(at) => replica.now >= at + replica.config.heartbeat,
            ReadmissionStage::Complete => false,
        };
        is_due.then(|| {
            self.stage = ReadmissionStage::Told(replica.now);
            Trust { run: self.run, generation }
        })
    }
}

/// Returns whether the log's level has fences.
pub(in crate::leader) fn uses_fences(replica: &Replica) -> bool {
    replica.log.level() >= Level::ELEVENTH
}
