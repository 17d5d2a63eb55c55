//! Decides who should lead. All reasons for a transfer are parts of one ranking of the voters, and
//! leadership only moves up in it. So no two reasons can pass it back and forth.

use std::cmp::Reverse;

use messages::health::Handicap;
use messages::{LogIndex, NodeId};
use states::{Micros, Time};

/// Time from a transfer to the next attempt, if it fails. Writes wait during each attempt.
const FIRST_COOLDOWN: Micros = Micros(2_000_000);
/// The cooldown doubles with each failure, up to this.
const MAX_COOLDOWN: Micros = Micros(64_000_000);

/// What speaks against a voter as the leader, from the mildest to the gravest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drawback {
    /// Another voter has a higher priority.
    LowerPriority,
    /// It runs a version of the application that is not in force yet. An older one should lead,
    /// since that refuses the commands which it cannot read.
    NewerVersion,
    /// Its disk lags behind those of a majority.
    SlowDisk,
    /// Its settings make it refuse clients.
    RefusesClients,
    /// It is behind, does not answer heartbeats, or has not confirmed its state.
    NotReady,
    /// The links between the other voters are much faster than its own.
    SlowLinks,
    /// Its snapshots fail, or keep it from applying entries.
    HeldUp,
    /// Its data or its files have failed a check.
    Damaged,
    /// It is shutting down.
    Stopping,
}

impl Drawback {
    /// Returns the drawback that a node has reported of itself.
    pub fn of(handicap: Handicap) -> Option<Drawback> {
        match handicap {
            Handicap::None => None,
            Handicap::SlowDisk => Some(Drawback::SlowDisk),
            Handicap::Behind => Some(Drawback::NotReady),
            Handicap::SlowLinks => Some(Drawback::SlowLinks),
            Handicap::HeldUp => Some(Drawback::HeldUp),
        }
    }
}

/// What the leader knows about a voter that could lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contender {
    /// The voter.
    pub id: NodeId,
    /// Its gravest drawback, apart from its version and its priority.
    pub fault: Option<Drawback>,
    /// The number of versions by which its application is ahead of the one in force.
    pub versions_ahead: u32,
    /// The priority with which it offers to lead, or zero.
    pub priority: u64,
    /// Whether it has offered for long enough that its priority alone is worth a transfer.
    pub has_offered_steadily: bool,
    /// How far its log matches the leader's. The furthest needs the shortest transfer.
    pub matched: LogIndex,
}

impl Contender {
    /// The lower, the better it would lead.
    fn rank(&self) -> (Option<Drawback>, u32, Reverse<u64>) {
        (self.fault, self.versions_ahead, Reverse(self.priority))
    }

    /// Returns why this voter ranks behind a better one.
    fn drawback_beside(&self, better: &Contender) -> Drawback {
        match self.fault {
            Some(fault) if self.fault > better.fault => fault,
            _ if self.versions_ahead > better.versions_ahead => Drawback::NewerVersion,
            _ => Drawback::LowerPriority,
        }
    }
}

/// Whether the leadership should move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The leader stays, at least for now.
    Stay,
    /// The leader transfers leadership to this voter, because of this drawback of its own.
    Transfer(NodeId, Drawback),
}

/// The transfers that a leader has begun in its term. Since it still leads, they have failed.
#[derive(Clone, Debug, Default)]
pub struct Attempts {
    /// The gravest reason so far. A graver one starts afresh, and so waits for no cooldown.
    reason: Option<Drawback>,
    /// The voters that were tried, the most recent last.
    targets: Vec<NodeId>,
    cooldown: Micros,
    began: Time,
}

impl Attempts {
    /// Records that a transfer begins.
    pub fn record(&mut self, to: NodeId, reason: Drawback, now: Time) {
        if Some(reason) > self.reason {
            *self = Attempts { reason: Some(reason), ..Attempts::default() };
        }
        self.targets.retain(|target| *target != to);
        self.targets.push(to);
        self.cooldown = Micros(2 * self.cooldown.0).clamp(FIRST_COOLDOWN, MAX_COOLDOWN);
        self.began = now;
    }
}

/// Decides whether `leader` should give way to one of the `others`.
pub fn choose(leader: &Contender, others: &[Contender], attempts: &Attempts, now: Time) -> Choice {
    // A voter to which a transfer has failed may have a fault that nobody knows of.
    let failure = |voter: &Contender| attempts.targets.iter().position(|it| *it == voter.id);
    let better = others.iter().filter(|voter| voter.rank() < leader.rank());
    let best = better.min_by_key(|it| (failure(it), it.rank(), Reverse((it.matched, it.id))));
    let Some(best) = best else { return Choice::Stay };
    let reason = leader.drawback_beside(best);
    let waits = match reason {
        Drawback::LowerPriority if !best.has_offered_steadily => true,
        _ if Some(reason) > attempts.reason => false,
        // It has no time to wait, so it tries each voter once.
        Drawback::Stopping => failure(best).is_some(),
        _ => now < attempts.began + attempts.cooldown,
    };
    if waits { Choice::Stay } else { Choice::Transfer(best.id, reason) }
}
