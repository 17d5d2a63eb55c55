//! A *witness* is a follower that stores whole entries and votes, but has no state machine and never
//! leads. Must never drop an entry above the *release index*, up to which a quorum holds the log
//! without any witness. So each committed entry stays on a quorum, as an entry or in a state.
//!
//! The rules for votes and commits are the usual ones. If only the witness has the newest entries,
//! a data node borrows them (`lending`). The leader's part is in `leader/extensions/witnesses.rs`.

use messages::{Budget, LogIndex, NodeId, NodeKind};

use crate::{Micros, Replica};

/// What a node knows about witnesses, and whether it is one itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WitnessState {
    /// Index up to which a witness may drop its entries, according to the leaders.
    pub released: LogIndex,
    /// Data nodes for which writes wait, according to the leader.
    pub awaited: Vec<NodeId>,
    /// The kind of this node's data directory. Only the log says whether a node is a standby.
    pub directory_kind: NodeKind,
    /// The budget that this node reports in its heartbeat replies.
    pub budget: Budget,
}

impl Default for WitnessState {
    fn default() -> WitnessState {
        WitnessState {
            released: LogIndex(0),
            awaited: Vec::new(),
            directory_kind: NodeKind::Data,
            budget: Budget::default(),
        }
    }
}

impl Replica {
    /// Begins as a witness with a budget of `limit` bytes. Must be called before the first turn.
    pub fn begin_as_witness(&mut self, limit: u64, abandon_after: Option<Micros>) {
        let abandon_after = abandon_after.map_or(0, |time| time.0.max(1));
        self.witness.directory_kind = NodeKind::Witness;
        self.witness.budget = Budget { used: 0, limit: limit.max(1), abandon_after };
    }

    /// Returns this node's kind.
    pub fn kind(&self) -> NodeKind {
        match self.witness.directory_kind {
            NodeKind::Witness => NodeKind::Witness,
            NodeKind::Data | NodeKind::Standby if self.is_standby(self.id) => NodeKind::Standby,
            NodeKind::Data | NodeKind::Standby => NodeKind::Data,
        }
    }

    /// Returns a member's kind according to this node's log.
    pub(crate) fn kind_of(&self, node: NodeId) -> NodeKind {
        self.log.roles().kind_of(self.membership(), node)
    }

    /// Returns whether this node is a witness.
    pub fn is_witness(&self) -> bool {
        self.witness.directory_kind == NodeKind::Witness
    }

    /// Returns the budget of a witness.
    pub fn budget(&self) -> Option<Budget> {
        self.is_witness().then_some(self.witness.budget)
    }

    /// Tells a witness how many bytes of its log it may not drop yet.
    pub fn use_budget(&mut self, used: u64) {
        if self.is_witness() {
            self.witness.budget.used = used;
        }
    }

    /// Changes the size of a witness's budget, in bytes.
    pub fn limit_budget(&mut self, limit: u64) {
        if self.is_witness() {
            self.witness.budget.limit = limit.max(1);
        }
    }

    /// Returns the release index, as far as this node knows it.
    pub fn released(&self) -> LogIndex {
        self.witness.released
    }

    /// Returns the data nodes for which the leader has writes wait, since a witness's budget is
    /// used up.
    pub fn awaited(&self) -> &[NodeId] {
        &self.witness.awaited
    }

    /// Takes the leader's release index, as far as this log is known to be the committed one.
    pub(crate) fn on_released(&mut self, released: LogIndex) {
        self.witness.released = self.witness.released.max(released.min(self.commit_index));
    }
}
