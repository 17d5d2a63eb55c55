//! Repairs a follower whose state differs: it asks its leader for a snapshot until it has one. The
//! leader first checks itself, and then sends a snapshot that is ahead of the follower's state.

use std::collections::{BTreeMap, BTreeSet};

use messages::outcomes::OutcomeRecord;
use messages::{LogIndex, NodeId};
use states::{Micros, Time};

/// Interval at which a follower repeats its request.
const REQUEST_INTERVAL: Micros = Micros(250_000);
/// Time without a request after which a leader forgets a repair.
const TIMEOUT: Micros = Micros(2_000_000);
/// The pause after a repair doubles up to this, so that a program which keeps differing does not
/// keep its leader busy. After twice as long without a repair, there is no pause again.
const MAX_BACKOFF: Micros = Micros(30_000_000);
const INITIAL_BACKOFF: Micros = Micros(50_000);

/// A leader's progress in repairing one follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The leader has to check itself against the follower's digest.
    Claimed(OutcomeRecord),
    /// The leader has passed its check, and needs a later entry than the follower has applied.
    Checked,
    /// The leader has proposed an entry to get ahead of the follower.
    Proposed,
    /// The leader is taking a snapshot.
    Snapshotting,
    Sending,
    /// The follower has the whole file. Requests that were under way meanwhile are ignored.
    Sent,
}

#[derive(Debug)]
pub struct Repair {
    /// How far the follower has applied the log.
    pub applied: LogIndex,
    pub stage: Stage,
    heard: Time,
}

/// The repairs that a leader has in progress.
#[derive(Debug, Default)]
pub struct Repairs {
    pub followers: BTreeMap<NodeId, Repair>,
    /// The leader is replaying its own files.
    pub is_checking: bool,
}

impl Repairs {
    pub fn on_request(&mut self, from: NodeId, applied: LogIndex, claim: OutcomeRecord, now: Time) {
        match self.followers.get_mut(&from).filter(|repair| repair.applied == applied) {
            Some(repair) if repair.stage == Stage::Sent => {}
            Some(repair) => repair.heard = now,
            None => {
                let stage = if claim.has_digest() { Stage::Claimed(claim) } else { Stage::Checked };
                self.followers.insert(from, Repair { applied, stage, heard: now });
            }
        }
    }

    pub fn expire(&mut self, now: Time) {
        self.followers.retain(|_, repair| now < repair.heard + TIMEOUT);
    }

    /// Returns whether the leader's state is in question, so that it must take no snapshot.
    pub fn has_claims(&self) -> bool {
        self.is_checking || self.followers.values().any(|it| matches!(it.stage, Stage::Claimed(_)))
    }

    /// Returns a digest that the leader has to check, and counts it as checked.
    pub fn take_claim(&mut self) -> Option<OutcomeRecord> {
        self.followers.values_mut().find_map(|repair| match &mut repair.stage {
            Stage::Claimed(claim) => {
                let claim = std::mem::take(claim);
                repair.stage = Stage::Checked;
                Some(claim)
            }
            _ => None,
        })
    }

    /// Returns the followers to which a snapshot is to be sent.
    pub fn recipients(&self) -> BTreeSet<NodeId> {
        let sending = self.followers.iter().filter(|(_, repair)| repair.stage == Stage::Sending);
        sending.map(|(node, _)| *node).collect()
    }

    pub fn on_sent(&mut self, to: NodeId) {
        if let Some(repair) = self.followers.get_mut(&to).filter(|it| it.stage == Stage::Sending) {
            repair.stage = Stage::Sent;
        }
    }
}

/// The state of a follower's requests to be repaired.
#[derive(Debug, Default)]
pub struct RepairRequests {
    next: Time,
    /// The pause after the last repair, and when that repair ended.
    last_pause: Option<(Micros, Time)>,
    /// The program cannot read the snapshot that the leader has sent.
    pub has_failed: bool,
    /// The first difference after which this node's state was replaced.
    pub repaired: Option<String>,
}

impl RepairRequests {
    /// Returns whether a request may be sent now, and if so counts it as sent.
    pub fn may_request(&mut self, now: Time) -> bool {
        let may = now >= self.next;
        if may {
            self.next = now + REQUEST_INTERVAL;
        }
        may
    }

    /// Notes the end of a repair, whether it has succeeded or not.
    pub fn on_ended(&mut self, has_failed: bool, now: Time) {
        let pause = match self.last_pause {
            Some((pause, at)) if now < at + MAX_BACKOFF + MAX_BACKOFF => Micros(2 * pause.0),
            _ => INITIAL_BACKOFF,
        };
        let pause = pause.min(MAX_BACKOFF);
        (self.last_pause, self.next, self.has_failed) =
            (Some((pause, now)), now + pause, has_failed);
    }

    /// Clears the backoff, so that a new leader is asked at once. It may run a different program.
    pub fn on_new_leader(&mut self) {
        (self.next, self.last_pause, self.has_failed) = (Time(0), None, false);
    }
}
