//! The states of a running node: corruption, divergence and readiness. The server steps them, since
//! wrong data must stop being served in the turn that finds the data wrong. The node's
//! [`Report`](super::report::Report) carries the state to the lifecycle's decision about
//! quarantine.
//!
//! ```text
//!            contradicted            outvoted
//!  Intact ◀────────────────▶ Suspect ────────▶ WrongData ──┐
//!    │  │       agreed                                     ├──▶ quarantine
//!    │  └────────────────────────────────────▶ DamagedLog ─┘
//!    └───────────────────────────────────────▶ Diverged ──────▶ a person decides
//! ```
//!
//! Must never take back wrong data or damage while a quarantine may be under way, since another
//! node could then rely on this one. So if compaction removes the damaged segments, the node first
//! reports `RemovedDamage`. It is intact again only when the lifecycle has seen that.

use messages::LogIndex;
use messages::health::DataCondition;

use super::member_health::{Integrity, Unhealthy, Vitals};
use crate::storage::Damage;

/// A fact about a running node.
#[derive(Debug, PartialEq)]
pub enum Finding {
    /// A majority has this node's digest.
    Agreed,
    /// A majority has another digest.
    Contradicted,
    /// Another data node has another digest, and no majority can decide between the two.
    Disputed,
    /// A confirmed majority has another digest after this entry.
    Outvoted(LogIndex),
    /// The node's log on disk is damaged.
    Damaged(Damage),
    /// The node's log now begins with the segment of this number.
    FirstSegment(u64),
    /// No quarantine can follow any more from damage that was removed.
    QuarantineCalledOff,
    /// A leader has committed another history.
    Diverged,
    /// The node is recovering, or has dropped its state for a snapshot.
    LacksState,
    /// The node has applied a commit index of its leader.
    CaughtUp,
    /// Frames have gone both ways with each voter that the leader hears.
    Connected,
}

/// Something that the server has to do.
#[derive(Debug, PartialEq)]
pub enum Reaction {
    /// Store whether the directory is [suspect](crate::lifecycle::Found::is_suspect).
    MarkSuspect(bool),
    /// Store that the directory holds wrong data.
    MarkWrong,
    /// Store whether the data is [disputed](crate::storage::DISPUTED_DATA).
    MarkDisputed(bool),
    /// Read all files again. The damage that was removed may have hidden more.
    ScrubAgain,
    /// Log an error.
    Log(String),
}

/// What a running node has found out about itself.
#[derive(Debug, Default)]
pub struct OwnHealth {
    condition: DataCondition,
    damage: Option<DamagedPart>,
    is_suspect: bool,
    is_disputed: bool,
    is_diverged: bool,
    has_caught_up: bool,
    is_connected: bool,
}

/// The part of a node's files that is known to be damaged. A greater value lasts longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DamagedPart {
    /// Only segments that compaction has removed since.
    Removed,
    /// The segment of this number, and perhaps older ones.
    Segment(u64),
    /// Another file, which compaction does not remove.
    Other,
}

impl OwnHealth {
    /// Creates the state of a node whose directory has these marks.
    pub fn new(is_wrong: bool, is_suspect: bool, is_disputed: bool) -> OwnHealth {
        let condition =
            if is_wrong { DataCondition::DivergedState } else { DataCondition::Healthy };
        OwnHealth { condition, is_suspect, is_disputed, ..OwnHealth::default() }
    }

    /// Updates the state with `finding`, and returns what the node must do about it.
    pub fn step(&mut self, finding: Finding) -> Vec<Reaction> {
        let (was_suspect, mut reactions) = (self.is_suspect, Vec::new());
        let is_disputed = match finding {
            Finding::Disputed => true,
            Finding::Agreed | Finding::Outvoted(_) => false,
            _ => self.is_disputed,
        };
        if std::mem::replace(&mut self.is_disputed, is_disputed) != is_disputed {
            reactions.push(Reaction::MarkDisputed(is_disputed));
        }
        match finding {
            Finding::Agreed => self.is_suspect = self.is_diverged,
            Finding::Contradicted => self.is_suspect = true,
            Finding::Outvoted(index)
                if self.condition != DataCondition::DivergedState && !self.is_diverged =>
            {
                (self.condition, self.is_suspect) = (DataCondition::DivergedState, true);
                reactions.push(Reaction::MarkWrong);
                reactions.push(Reaction::Log(format!(
                    "a majority holds different data after entry {index}: this node has stopped \
                     serving clients"
                )));
            }
            Finding::Damaged(damage) => {
                let part = damage.segment().map_or(DamagedPart::Other, DamagedPart::Segment);
                self.damage = self.damage.max(Some(part));
                if self.condition == DataCondition::Healthy {
                    self.condition = DataCondition::DamagedLog;
                    let line = format!("{damage}: this node would fail to restart");
                    reactions.push(Reaction::Log(line));
                }
            }
            Finding::FirstSegment(first) => {
                if matches!(self.damage, Some(DamagedPart::Segment(number)) if number < first) {
                    self.damage = Some(DamagedPart::Removed);
                }
            }
            Finding::QuarantineCalledOff if self.has_removed_damage() => {
                (self.condition, self.damage) = (DataCondition::Healthy, None);
                reactions.push(Reaction::ScrubAgain);
            }
            Finding::Outvoted(_) | Finding::Disputed | Finding::QuarantineCalledOff => {}
            // The mark keeps the files even if the log, which records the halt, is damaged later.
            Finding::Diverged => (self.is_diverged, self.is_suspect) = (true, true),
            Finding::LacksState => self.has_caught_up = false,
            Finding::CaughtUp => self.has_caught_up = true,
            Finding::Connected => self.is_connected = true,
        }
        if self.is_suspect != was_suspect {
            reactions.push(Reaction::MarkSuspect(self.is_suspect));
        }
        reactions
    }

    fn has_removed_damage(&self) -> bool {
        self.condition == DataCondition::DamagedLog && self.damage == Some(DamagedPart::Removed)
    }

    /// Returns the integrity of this node's data, as it is reported to others.
    pub fn integrity(&self) -> Integrity {
        match self.condition {
            _ if self.is_diverged => Integrity::Diverged,
            DataCondition::DivergedState => Integrity::WrongData,
            // Before `DamagedLog`: a suspect node may have the only correct data, so it keeps its log.
            _ if self.is_suspect => Integrity::Suspect,
            _ if self.has_removed_damage() => Integrity::RemovedDamage,
            DataCondition::DamagedLog => Integrity::DamagedLog,
            DataCondition::Healthy => Integrity::Intact,
        }
    }

    /// Returns whether the node may have the only correct data, although it goes on serving. It must
    /// then neither heal from another node nor install its snapshot.
    pub fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Returns the condition that others are told. Released programs know no finer conditions.
    pub fn condition(&self) -> DataCondition {
        if self.is_suspect { DataCondition::DivergedState } else { self.condition }
    }

    /// Returns whether the node's data must reach no client and no other node.
    pub fn withholds_data(&self) -> bool {
        self.condition() == DataCondition::DivergedState
    }

    /// Returns whether [`Finding::CaughtUp`] or [`Finding::Connected`] is still missing.
    pub fn is_warming_up(&self) -> bool {
        !(self.has_caught_up && self.is_connected)
    }

    /// Returns the node's own view of its vitals, of which the rules know `counts` and `is_led`.
    pub(crate) fn vitals(&self, counts: bool, is_led: bool) -> Vitals {
        let is_intact = self.integrity() == Integrity::Intact;
        Vitals { is_intact, counts, is_led, is_current: self.has_caught_up }
    }

    /// Returns whether the cluster can rely on the node while another one restarts.
    pub(crate) fn readiness(&self, vitals: Vitals) -> Result<(), Unhealthy> {
        vitals.health().and(self.is_connected.then_some(()).ok_or(Unhealthy::Unconnected))
    }
}
