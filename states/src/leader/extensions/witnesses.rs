//! The leader's handling of a [witness](crate::extensions::witness), a voter without a state
//! machine. The leader records the witness's role in the log, computes the *discard index* up to
//! which the witness may discard entries, and enforces the witness's storage budget. It must never
//! count a witness as holding a copy of the data.
//!
//! While a data node is down, the discard index does not advance, so the witness's log grows. Once
//! the budget is used up, the leader rejects client commands. The witness itself never rejects
//! entries, because otherwise a fence entry or a membership change could never be committed.
//!
//! If the witness's operator allows it, the leader *abandons* the data node instead of waiting for
//! it. It records that in the log, and the discard index then follows the remaining data nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::{
    LogIndex, LogPosition, MemberRoles, MembersByKind, NodeId, NodeKind, Payload, Round,
    WitnessDiskBudget,
};

use crate::leader::Leader;
use crate::{Micros, Replica, Time, quorum};

/// The leader's in-memory state for managing witnesses (voters without a state machine): their
/// storage budgets, and when each follower last made progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct WitnessTracker {
    /// The latest storage budget of each follower that has identified itself as a witness in this
    /// term.
    budgets: BTreeMap<NodeId, WitnessDiskBudget>,
    /// When each follower last made progress.
    progress: BTreeMap<NodeId, LastProgress>,
}

/// A follower's replication progress and when it last advanced. The leader uses this to decide when
/// a witness may stop retaining entries for a stalled data node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastProgress {
    /// The follower's match index when it was last checked.
    match_index: LogIndex,
    /// The position of the newest snapshot of which the follower has received a part, and the
    /// highest number of bytes received of it. A transfer that fails and restarts does not count as
    /// progress until it gets further than before.
    snapshot_progress: (LogPosition, u64),
    /// When the follower last made progress, or was last seen to be up to date.
    last_advanced_at: Time,
}

impl WitnessTracker {
    /// Records the storage budget from a follower's heartbeat reply, if it shows that the follower
    /// is a witness.
    pub fn record_budget(&mut self, follower: NodeId, budget: WitnessDiskBudget) {
        match budget.kind_of_sender() {
            NodeKind::Witness => drop(self.budgets.insert(follower, budget)),
            NodeKind::Data | NodeKind::Standby => {}
        }
    }
}

impl Leader {
    /// Returns whether a member is a data node, a witness or a standby. The leader recognizes a
    /// witness from its heartbeat replies even before the log records its role.
    pub(crate) fn kind_of(&self, replica: &Replica, node: NodeId) -> NodeKind {
        let has_budget = self.extensions.witnesses.budgets.contains_key(&node);
        if has_budget { NodeKind::Witness } else { replica.kind_of(node) }
    }

    /// Returns whether a member is a witness.
    pub(crate) fn is_witness(&self, replica: &Replica, node: NodeId) -> bool {
        self.kind_of(replica, node) == NodeKind::Witness
    }

    /// Returns the storage budget of the responsive witness with the least space left, or `None` if
    /// no witness has been heard from within an election timeout.
    pub(crate) fn tightest_witness_budget(&self, replica: &Replica) -> Option<WitnessDiskBudget> {
        let counts =
            |node| replica.membership().is_member(node) && self.is_recently_heard(replica, node);
        let heard = self.extensions.witnesses.budgets.iter().filter(|(node, _)| counts(**node));
        heard.map(|(_, budget)| *budget).min_by_key(|it| it.limit.saturating_sub(it.used))
    }

    /// Returns whether a member is known to have a state machine, and so is not a witness. For a
    /// follower, that requires a heartbeat reply: the log may not record its role yet, and votes
    /// and append replies do not reveal it.
    pub(in crate::leader) fn is_known_data_node(&self, replica: &Replica, node: NodeId) -> bool {
        let has_echoed = self.progress.get(&node).is_some_and(|it| it.acked_round() > Round(0));
        let is_known = has_echoed || node == replica.id || replica.config.is_plain_protocol();
        is_known && self.kind_of(replica, node).holds_data()
    }

    /// Returns the index up to which a voter has persisted the log, or 0 if the voter is not known
    /// to be a data node (it may be a witness).
    fn durable_index_on_data_node(&self, replica: &Replica, voter: NodeId) -> LogIndex {
        match self.progress.get(&voter) {
            _ if voter == replica.id => replica.log.durable_index(),
            Some(progress) if self.is_known_data_node(replica, voter) => {
                progress.quorum_match_index()
            }
            Some(_) | None => LogIndex(0),
        }
    }

    /// Returns whether a majority of `voters` has persisted the log up to `index`, not counting a
    /// witness's copy. Always true in the plain protocol, which has no witnesses.
    pub(in crate::leader) fn data_node_majority_has_stored(
        &self,
        replica: &Replica,
        voters: &BTreeSet<NodeId>,
        index: LogIndex,
    ) -> bool {
        replica.config.is_plain_protocol()
            || quorum::is_majority(voters, |voter| {
                self.durable_index_on_data_node(replica, voter) >= index
            })
    }

    /// Advances the index up to which a witness may discard entries, determines which lagging data
    /// nodes block writes, and appends a `Roles` entry if the set of witnesses or abandoned data
    /// nodes has changed.
    pub(in crate::leader) fn update_witness_state(&mut self, replica: &mut Replica) {
        let MemberRoles { witnesses, abandoned, .. } = &**replica.log.roles();
        if self.extensions.witnesses.budgets.is_empty()
            && witnesses.is_empty()
            && abandoned.is_empty()
        {
            return replica.witness.data_nodes_blocking_writes.clear();
        }
        // Keep a removed member's budget while it still receives the log, because its heartbeat
        // replies count again if it is added back in that time.
        self.extensions.witnesses.budgets.retain(|node, _| self.progress.contains_key(node));
        self.update_last_progress(replica);
        self.advance_witness_discard_index(replica);

        let is_used_up = match self.tightest_witness_budget(replica) {
            Some(budget) => budget.is_used_up(),
            // A new leader goes by its predecessor's heartbeats, or each election would let writes
            // past the budget.
            None => {
                !replica.witness.data_nodes_blocking_writes.is_empty()
                    && self.extensions.witnesses.budgets.is_empty()
                    && !self.data_node_majority_has_stored(
                        replica,
                        &replica.membership().voters,
                        self.no_op_index,
                    )
            }
        };
        let is_stuck = is_used_up && replica.witness.discard_index < replica.commit_index;
        let lags = |node: &NodeId| {
            is_stuck && self.durable_index_on_data_node(replica, *node) < replica.commit_index
        };
        replica.witness.data_nodes_blocking_writes =
            self.data_voters(replica).filter(lags).collect();

        let roles = self.desired_roles(replica);
        if roles != **replica.log.roles() {
            let payload = Payload::Roles(Arc::new(roles));
            if self.proposal_rejection(replica, &payload).is_none() {
                self.append(replica, payload);
            }
        }
    }

    /// Returns the voters that have a state machine, which excludes witnesses.
    fn data_voters(&self, replica: &Replica) -> impl Iterator<Item = NodeId> {
        MembersByKind::new(replica.membership(), move |node| self.kind_of(replica, node))
            .data_voters()
    }

    /// Advances the index up to which a witness may discard entries. It is computed like the commit
    /// index, but without counting witnesses. As with commits, it must reach an entry of the
    /// current term, because an acknowledged entry of an earlier term may still be overwritten.
    fn advance_witness_discard_index(&self, replica: &mut Replica) {
        // Until the latest membership is committed, another leader may still continue with
        // different voters.
        if replica.log.membership_index() > replica.commit_index {
            return;
        }
        // Likewise, an uncommitted entry may end an abandonment, even if a later one renews it.
        if replica.log.has_roles_after(replica.commit_index)
            && !replica.log.roles_at(replica.commit_index).abandoned.is_empty()
        {
            return;
        }
        let counted =
            self.data_voters(replica).filter(|node| !self.is_abandoned_and_lagging(replica, *node));
        let min_of_remaining =
            counted.map(|node| self.durable_index_on_data_node(replica, node)).min();
        let reached =
            quorum::highest_reached_by_quorum(
                replica.membership(),
                |voter| match min_of_remaining {
                    Some(index) if self.is_abandoned_and_lagging(replica, voter) => index,
                    Some(_) | None => self.durable_index_on_data_node(replica, voter),
                },
            );
        if reached.min(replica.commit_index) >= self.no_op_index {
            replica.advance_witness_discard_index(reached);
        }
    }

    /// Returns whether a witness may discard entries without waiting for this lagging data node,
    /// because the leader has abandoned the node. The entry that records the abandonment must be
    /// committed, so that every later leader knows about it.
    fn is_abandoned_and_lagging(&self, replica: &Replica, node: NodeId) -> bool {
        let is_abandoned = |roles: &MemberRoles| roles.abandoned.contains(&node);
        is_abandoned(replica.log.roles())
            && is_abandoned(replica.log.roles_at(replica.commit_index))
            && self.tightest_witness_budget(replica).is_some_and(|budget| budget.abandon_after > 0)
            && node != replica.id
            && !self.is_live_and_pipelined_through(replica, node, replica.commit_index)
    }

    /// Updates the time of last progress for each follower that has stored more entries or is up to
    /// date. Answering heartbeats alone is not progress, since a node with a hung disk does that
    /// too.
    fn update_last_progress(&mut self, replica: &Replica) {
        let now = replica.now;
        let updated = self.progress.iter().map(|(node, progress)| {
            let match_index = progress.match_index();
            let first = LastProgress {
                match_index,
                snapshot_progress: (LogPosition::ZERO, 0),
                last_advanced_at: now,
            };
            let before = self.extensions.witnesses.progress.get(node).copied().unwrap_or(first);
            let is_up_to_date = progress.quorum_match_index() >= replica.commit_index
                && !progress.is_disk_full()
                && self.is_recently_heard(replica, *node);
            let last_advanced_at = if match_index > before.match_index || is_up_to_date {
                now
            } else {
                before.last_advanced_at
            };
            (*node, LastProgress { match_index, last_advanced_at, ..before })
        });
        self.extensions.witnesses.progress = updated.collect();
    }

    /// Notes that a follower has stored this many bytes of the snapshot that ends at `position`.
    pub(crate) fn on_snapshot_progress(
        &mut self,
        replica: &Replica,
        follower: NodeId,
        position: LogPosition,
        bytes: u64,
    ) {
        if let Some(progress) = self.extensions.witnesses.progress.get_mut(&follower)
            && (position, bytes) > progress.snapshot_progress
        {
            (progress.snapshot_progress, progress.last_advanced_at) =
                ((position, bytes), replica.now);
        }
    }

    /// Returns the roles that the log should record now. Adds newly discovered witnesses, abandons
    /// data nodes that have blocked writes for too long without progress, and reinstates those that
    /// have caught up.
    fn desired_roles(&self, replica: &Replica) -> MemberRoles {
        let mut roles = MemberRoles::clone(replica.log.roles());
        let is_member = |node: &NodeId| replica.membership().is_member(*node);
        roles.witnesses.extend(self.extensions.witnesses.budgets.keys().copied().filter(is_member));

        let timeout =
            self.tightest_witness_budget(replica).map_or(0, |budget| budget.abandon_after);
        let has_stalled = |node: &&NodeId| {
            let since = self
                .extensions
                .witnesses
                .progress
                .get(node)
                .map(|progress| progress.last_advanced_at);
            timeout > 0 && since.is_some_and(|since| replica.now >= since + Micros(timeout))
        };
        // In a dispute, the stalled node may have the only correct data. Once abandoned, it could
        // never take over.
        if !self.extensions.stall_detector.observations.is_data_disputed {
            let blocking = replica.witness.data_nodes_blocking_writes.iter();
            roles.abandoned.extend(blocking.filter(has_stalled));
        }
        // Earlier leaders cannot have let the witness discard anything beyond this term's first
        // entry.
        let dropped = replica.witness.discard_index.max(self.no_op_index);
        roles.abandoned.retain(|node| {
            self.durable_index_on_data_node(replica, *node) < dropped
                || replica.witness.data_nodes_blocking_writes.contains(node)
                || self.is_abandoned_and_lagging(replica, *node)
        });

        if self.may_change_membership(replica) {
            roles.witnesses.retain(is_member);
            roles.abandoned.retain(is_member);
        }
        roles
    }
}
