//! A *witness* is a follower that stores complete entries and votes, but has no state machine and
//! never leads. A node with a state machine is a *data node*.
//!
//! The *discard index* is the index up to which a quorum of data nodes has stored the log. A
//! witness must never discard an entry above it. Each committed entry therefore stays on a quorum,
//! either in a log or applied to a state machine.
//!
//! The rules for votes and commits are the usual ones. If only the witness has the newest entries,
//! a data node fetches them from it (see `peer_catch_up`). The leader's side is in
//! `leader/extensions/witnesses.rs`.

use messages::{LogIndex, NodeId, NodeKind, WitnessDiskBudget};

use crate::{Micros, Replica};

/// A node's state concerning witnesses (voters without a state machine), including whether it is
/// one itself. Every node has this state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct WitnessState {
    /// The index up to which a witness may discard its entries, because enough data nodes have
    /// stored them. Computed by the leader.
    pub discard_index: LogIndex,
    /// The lagging data nodes that must catch up before the leader accepts writes again, because
    /// the witness's storage budget is used up. Computed by the leader.
    pub data_nodes_blocking_writes: Vec<NodeId>,
    /// Whether this node's data directory belongs to a data node or a witness. Never `Standby`,
    /// because only the log records which nodes are standbys.
    pub data_directory_node_kind: NodeKind,
    /// The witness's limit and current usage of log storage, which it reports in heartbeat replies.
    /// All zero on a data node.
    pub storage_budget: WitnessDiskBudget,
}

impl Default for WitnessState {
    fn default() -> WitnessState {
        WitnessState {
            discard_index: LogIndex(0),
            data_nodes_blocking_writes: Vec::new(),
            data_directory_node_kind: NodeKind::Data,
            storage_budget: WitnessDiskBudget::default(),
        }
    }
}

impl Replica {
    /// Makes this node a witness (a voter without a state machine) with a storage budget of `limit`
    /// bytes of log. Once the budget is used up, the leader may stop waiting for a data node that
    /// has made no progress for `abandon_after`; `None` means never. Must be called before the node
    /// handles any input.
    pub fn init_as_witness(&mut self, limit: u64, abandon_after: Option<Micros>) {
        let abandon_after = abandon_after.map_or(0, |time| time.0.max(1));
        self.witness.data_directory_node_kind = NodeKind::Witness;
        self.witness.storage_budget =
            WitnessDiskBudget { used: 0, limit: limit.max(1), abandon_after };
    }

    /// Returns whether this node is a data node, a witness or a standby.
    pub fn node_kind(&self) -> NodeKind {
        match self.witness.data_directory_node_kind {
            NodeKind::Witness => NodeKind::Witness,
            NodeKind::Data | NodeKind::Standby if self.is_standby(self.id) => NodeKind::Standby,
            NodeKind::Data | NodeKind::Standby => NodeKind::Data,
        }
    }

    /// Returns whether a member is a data node, a witness or a standby, according to this node's
    /// log.
    pub(crate) fn kind_of(&self, node: NodeId) -> NodeKind {
        self.log.roles().kind_of(self.membership(), node)
    }

    /// Returns whether this node is a witness: a voter that has no state machine and never leads.
    pub fn is_witness(&self) -> bool {
        self.witness.data_directory_node_kind == NodeKind::Witness
    }

    /// Returns this witness's limit and current usage of log storage, or `None` if this node is not
    /// a witness.
    pub fn witness_budget(&self) -> Option<WitnessDiskBudget> {
        self.is_witness().then_some(self.witness.storage_budget)
    }

    /// Sets how many bytes of log this witness holds that it may not discard yet. Does nothing on
    /// other nodes.
    pub fn set_witness_bytes_used(&mut self, used: u64) {
        if self.is_witness() {
            self.witness.storage_budget.used = used;
        }
    }

    /// Sets how many bytes of log this witness may retain before the leader rejects writes. Does
    /// nothing on other nodes.
    pub fn set_witness_byte_limit(&mut self, limit: u64) {
        if self.is_witness() {
            self.witness.storage_budget.limit = limit.max(1);
        }
    }

    /// Returns the index up to which a witness may discard its entries because enough data nodes
    /// have stored them, as far as this node knows.
    pub fn witness_discard_index(&self) -> LogIndex {
        self.witness.discard_index
    }

    /// Returns the lagging data nodes that must catch up before the leader accepts writes again.
    /// Empty unless a witness's storage budget is used up.
    pub fn data_nodes_blocking_writes(&self) -> &[NodeId] {
        &self.witness.data_nodes_blocking_writes
    }

    /// Advances the index up to which a witness may discard entries to the leader's value
    /// `released`. It is capped at this node's commit index, because later entries may differ from
    /// the leader's.
    pub(crate) fn advance_witness_discard_index(&mut self, released: LogIndex) {
        self.witness.discard_index =
            self.witness.discard_index.max(released.min(self.commit_index));
    }
}
