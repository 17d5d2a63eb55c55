//! The health states of a running node: corruption, divergence and readiness. The server advances
//! them itself, since wrong data must stop being served in the turn that finds it wrong. The node's
//! [`Report`](crate::group::health::report::Report) carries the state to the lifecycle, which decides on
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
//! Without a majority, a difference leads to a [`Dispute`] instead.
//!
//! Must never retract a report of wrong data or damage while a quarantine may be under way, since
//! another node could then rely on this one. So if compaction removes the damaged segments, the
//! node first reports `RemovedDamage`. It is intact again only once the lifecycle has seen that.

use messages::LogIndex;
use messages::health::DataCondition;

use crate::storage::Damage;

/// What a node has found out about its data and files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Integrity {
    /// The node's data and files have failed no check.
    #[default]
    Intact,
    /// A majority holds other data, but may have copied it from one wrong node.
    Suspect,
    /// Another data voter holds other data, and no majority decides between the two.
    Disputed,
    /// The data is disputed, and the node is ready to rebuild its state from its files.
    RebuildDue,
    /// The log on disk is damaged, so the node could not start again.
    DamagedLog,
    /// Compaction has removed the damaged segments. To the other nodes the log is still damaged,
    /// until the lifecycle has confirmed that it will not quarantine the files for that.
    RemovedDamage,
    /// A confirmed majority holds other data.
    WrongData,
    /// The node holds committed entries that its leader lacks, and may have the only true copy.
    Diverged,
}

impl Integrity {
    /// Returns whether the node should replace its files by those of the others.
    pub fn needs_quarantine(self) -> bool {
        matches!(self, Integrity::DamagedLog | Integrity::WrongData)
    }
}

/// An observation that changes the health state of a running node.
#[derive(Debug, PartialEq)]
pub enum HealthEvent {
    /// A majority has this node's digest.
    Agreed,
    /// A majority has another digest.
    Contradicted,
    /// Another data voter has another digest, and no majority can decide between the two. The dispute
    /// has reached this stage.
    Disputed(Dispute),
    /// No majority has this node's digest, but some data voter does, and none has another.
    Unopposed,
    /// A confirmed majority has another digest after this entry.
    Outvoted(LogIndex),
    /// The node's log on disk is damaged.
    Damaged(Damage),
    /// The node's log now begins with the segment of this number.
    FirstSegment(u64),
    /// The lifecycle has confirmed that it will not quarantine the files for damage that was
    /// removed.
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

/// The stage of a dispute. It only advances, until the nodes agree or a majority decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dispute {
    /// The node keeps serving, and only protects its files. In all other stages, it serves nobody.
    Tolerated,
    /// The node is checking that it can rebuild its state from its files.
    Found,
    /// The lifecycle is to restart the node, which rebuilds its state.
    RebuildDue,
    /// The node has been rebuilt, or cannot be. It waits for the other node, or for an operator.
    Lasting,
}

impl Dispute {
    /// Returns whether the state in memory is about to be dropped. Until then the node takes no
    /// snapshot, which would carry corruption to its files, and does not campaign.
    pub fn awaits_rebuild(self) -> bool {
        matches!(self, Dispute::Found | Dispute::RebuildDue)
    }

    /// Returns the stage in which a node starts if its directory is marked.
    pub(crate) fn after_restart(self) -> Dispute {
        if self.awaits_rebuild() { Dispute::Lasting } else { self }
    }
}

/// Something that the server has to do.
#[derive(Debug, PartialEq)]
pub enum HealthAction {
    /// Store whether the directory is [suspect](crate::lifecycle::InspectedNode::is_suspect).
    MarkSuspect(bool),
    /// Store that the directory holds wrong data.
    MarkWrong,
    /// Store whether the data is [disputed](crate::storage::DISPUTED_DATA).
    MarkDisputed(bool),
    /// Scrub all files again. The damage that was removed may have hidden more.
    ScrubAgain,
    /// Log an error.
    Log(String),
}

/// A running node's knowledge of its own health.
#[derive(Debug, Default)]
pub struct OwnHealth {
    condition: DataCondition,
    damage: Option<DamagedPart>,
    is_suspect: bool,
    dispute: Option<Dispute>,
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
    pub fn new(is_wrong: bool, is_suspect: bool, dispute: Option<Dispute>) -> OwnHealth {
        let condition =
            if is_wrong { DataCondition::DivergedState } else { DataCondition::Healthy };
        OwnHealth { condition, is_suspect, dispute, ..OwnHealth::default() }
    }

    /// Updates the state with `finding`, and returns what the node must do about it.
    pub fn step(&mut self, finding: HealthEvent) -> Vec<HealthAction> {
        let (was_suspect, mut reactions) = (self.is_suspect, Vec::new());
        let dispute = match finding {
            HealthEvent::Disputed(stage) => self.dispute.max(Some(stage)),
            HealthEvent::Agreed | HealthEvent::Unopposed | HealthEvent::Outvoted(_) => None,
            _ => self.dispute,
        };
        if std::mem::replace(&mut self.dispute, dispute).is_some() != dispute.is_some() {
            reactions.push(HealthAction::MarkDisputed(dispute.is_some()));
        }
        match finding {
            HealthEvent::Agreed => self.is_suspect = self.is_diverged,
            HealthEvent::Contradicted => self.is_suspect = true,
            HealthEvent::Outvoted(index)
                if self.condition != DataCondition::DivergedState && !self.is_diverged =>
            {
                (self.condition, self.is_suspect) = (DataCondition::DivergedState, true);
                reactions.push(HealthAction::MarkWrong);
                reactions.push(HealthAction::Log(format!(
                    "a majority holds different data after entry {index}: this node has stopped \
                     serving clients"
                )));
            }
            HealthEvent::Damaged(damage) => {
                let part = damage.segment().map_or(DamagedPart::Other, DamagedPart::Segment);
                self.damage = self.damage.max(Some(part));
                if self.condition == DataCondition::Healthy {
                    self.condition = DataCondition::DamagedLog;
                    let line = format!("{damage}: this node would fail to restart");
                    reactions.push(HealthAction::Log(line));
                }
            }
            HealthEvent::FirstSegment(first) => {
                if matches!(self.damage, Some(DamagedPart::Segment(number)) if number < first) {
                    self.damage = Some(DamagedPart::Removed);
                }
            }
            HealthEvent::QuarantineCalledOff if self.has_removed_damage() => {
                (self.condition, self.damage) = (DataCondition::Healthy, None);
                reactions.push(HealthAction::ScrubAgain);
            }
            HealthEvent::Outvoted(_)
            | HealthEvent::Disputed(_)
            | HealthEvent::Unopposed
            | HealthEvent::QuarantineCalledOff => {}
            // The mark keeps the files even if the log, which records the halt, is damaged later.
            HealthEvent::Diverged => (self.is_diverged, self.is_suspect) = (true, true),
            HealthEvent::LacksState => self.has_caught_up = false,
            HealthEvent::CaughtUp => self.has_caught_up = true,
            HealthEvent::Connected => self.is_connected = true,
        }
        if self.is_suspect != was_suspect {
            reactions.push(HealthAction::MarkSuspect(self.is_suspect));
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
            DataCondition::Healthy => match self.dispute {
                None | Some(Dispute::Tolerated) => Integrity::Intact,
                Some(Dispute::Found | Dispute::Lasting) => Integrity::Disputed,
                Some(Dispute::RebuildDue) => Integrity::RebuildDue,
            },
        }
    }

    /// Returns the stage of the dispute, if there is one. The node may then have the only correct
    /// data, so it does not heal from another node. Nor is it rebuilt from a damaged log.
    pub fn dispute(&self) -> Option<Dispute> {
        let can_rebuild = self.condition() == DataCondition::Healthy;
        self.dispute
            .map(|it| if it.awaits_rebuild() && !can_rebuild { Dispute::Lasting } else { it })
    }

    /// Returns whether this node's data is [disputed](crate::storage::DISPUTED_DATA).
    pub fn is_disputed(&self) -> bool {
        self.dispute.is_some()
    }

    /// See [`Dispute::awaits_rebuild`].
    pub fn awaits_rebuild(&self) -> bool {
        self.dispute().is_some_and(Dispute::awaits_rebuild)
    }

    /// Returns the condition to report to other nodes. Released versions know no finer conditions.
    pub fn condition(&self) -> DataCondition {
        if self.is_suspect { DataCondition::DivergedState } else { self.condition }
    }

    /// Returns whether a majority has contradicted the node, which then must not lead. A disputed node
    /// may, since only a leader can have the data compared again.
    pub fn is_wrong_or_suspect(&self) -> bool {
        self.condition() == DataCondition::DivergedState
    }

    /// Returns whether the node's data must reach no client.
    pub fn withholds_data(&self) -> bool {
        self.is_wrong_or_suspect() || self.dispute > Some(Dispute::Tolerated)
    }

    /// Returns whether the node has had its leader's state since it started.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// Returns whether frames have gone both ways with each voter that the leader hears.
    pub fn is_connected(&self) -> bool {
        self.is_connected
    }

    /// Returns whether [`HealthEvent::CaughtUp`] or [`HealthEvent::Connected`] is still missing.
    pub fn is_warming_up(&self) -> bool {
        !(self.has_caught_up && self.is_connected)
    }
}
