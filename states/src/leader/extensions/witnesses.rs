//! What a leader does about a [witness](crate::extensions::witness): it logs the role, computes the
//! release index, and enforces the budget. Must never count a witness as holding anything.
//!
//! While a data node is down, nothing is released. Once the witness's budget is used up, the leader
//! refuses commands. The witness itself refuses nothing, or a fence or a membership change could
//! never be committed. Only if its operator allows it does the leader *abandon* the data node
//! instead: the log records that, and the release index then follows the other data nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::{
    Budget, Level, LogIndex, LogPosition, NodeId, NodeKind, Payload, Roles, Roster, Round,
};

use crate::leader::Leader;
use crate::{Micros, Replica, Time, quorum};

/// What a leader knows of witnesses besides its log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Witnesses {
    /// The followers that have called themselves witnesses in this term.
    budgets: BTreeMap<NodeId, Budget>,
    /// When each follower last made progress.
    progress: BTreeMap<NodeId, LastProgress>,
}

/// How far a follower has come, and when it last came further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastProgress {
    matched: LogIndex,
    /// The newest snapshot of which the follower has accepted a part, and the most bytes that it has
    /// had of that one. A transfer that fails and starts over is no progress until it gets further.
    snapshot: (LogPosition, u64),
    at: Time,
}

impl Witnesses {
    /// Notes the budget in an echo.
    pub fn note(&mut self, follower: NodeId, budget: Budget) {
        match budget.kind_of_sender() {
            NodeKind::Witness => drop(self.budgets.insert(follower, budget)),
            NodeKind::Data | NodeKind::Standby => {}
        }
    }
}

impl Leader {
    /// Returns a member's kind. A witness is known from its heartbeat replies before the log states it.
    pub(crate) fn kind_of(&self, replica: &Replica, node: NodeId) -> NodeKind {
        let has_budget = self.extensions.witnesses.budgets.contains_key(&node);
        if has_budget { NodeKind::Witness } else { replica.kind_of(node) }
    }

    /// Returns whether a member is a witness.
    pub(crate) fn is_witness(&self, replica: &Replica, node: NodeId) -> bool {
        self.kind_of(replica, node) == NodeKind::Witness
    }

    /// Returns the budget of the fullest witness that is heard.
    pub(crate) fn budget(&self, replica: &Replica) -> Option<Budget> {
        let counts = |node| replica.membership().is_member(node) && self.hears(replica, node);
        let heard = self.extensions.witnesses.budgets.iter().filter(|(node, _)| counts(**node));
        heard.map(|(_, budget)| *budget).min_by_key(|it| it.limit.saturating_sub(it.used))
    }

    /// Returns whether a member is known to be no witness. The log may not state the role yet, and
    /// votes and acknowledgements do not tell it, so that takes an echo.
    pub(in crate::leader) fn is_data_node(&self, replica: &Replica, node: NodeId) -> bool {
        let has_echoed = self.progress.get(&node).is_some_and(|it| it.echoed() > Round(0));
        let is_known = has_echoed || node == replica.id || replica.log.level() < Level::TWELFTH;
        is_known && self.kind_of(replica, node).holds_data()
    }

    /// Returns how far a voter has the log on its disk, if it is known to be a data node.
    fn held_as_data(&self, replica: &Replica, voter: NodeId) -> LogIndex {
        match self.progress.get(&voter) {
            _ if voter == replica.id => replica.log.durable(),
            Some(progress) if self.is_data_node(replica, voter) => progress.acknowledged(),
            Some(_) | None => LogIndex(0),
        }
    }

    /// Returns whether a majority of these voters has the log up to `index` without a witness.
    pub(in crate::leader) fn data_nodes_hold(
        &self,
        replica: &Replica,
        voters: &BTreeSet<NodeId>,
        index: LogIndex,
    ) -> bool {
        replica.log.level() < Level::TWELFTH
            || quorum::is_majority(voters, |voter| self.held_as_data(replica, voter) >= index)
    }

    /// Releases entries, decides whether writes wait, and logs the roles if they have changed.
    pub(in crate::leader) fn serve_witnesses(&mut self, replica: &mut Replica) {
        let Roles { witnesses, abandoned, .. } = &**replica.log.roles();
        if self.extensions.witnesses.budgets.is_empty()
            && witnesses.is_empty()
            && abandoned.is_empty()
        {
            return replica.witness.awaited.clear();
        }
        // A former member's echoes count again if it is added while it still gets the log.
        self.extensions.witnesses.budgets.retain(|node, _| self.progress.contains_key(node));
        self.note_progress(replica);
        self.release(replica);

        let is_stuck = replica.witness.released < replica.commit_index
            && self.budget(replica).is_some_and(|budget| budget.is_used_up());
        let lags =
            |node: &NodeId| is_stuck && self.held_as_data(replica, *node) < replica.commit_index;
        replica.witness.awaited = self.data_voters(replica).filter(lags).collect();

        let roles = self.present_roles(replica);
        if roles != **replica.log.roles() && replica.log.level() >= Level::TWELFTH {
            let payload = Payload::Roles(Arc::new(roles));
            if self.refusal(replica, &payload).is_none() {
                self.append(replica, payload);
            }
        }
    }

    fn data_voters(&self, replica: &Replica) -> impl Iterator<Item = NodeId> {
        Roster::new(replica.membership(), move |node| self.kind_of(replica, node)).data_voters()
    }

    /// Advances the release index like the commit index, but without the witnesses. As there, an
    /// entry of an earlier term may be replaced although it was acknowledged.
    fn release(&self, replica: &mut Replica) {
        // Until the members are committed, another leader may still go on with other voters.
        if replica.log.membership_index() > replica.commit_index {
            return;
        }
        let counted = self.data_voters(replica).filter(|node| !self.is_left_behind(replica, *node));
        let of_the_rest = counted.map(|node| self.held_as_data(replica, node)).min();
        let reached = quorum::reached(replica.membership(), |voter| match of_the_rest {
            Some(index) if self.is_left_behind(replica, voter) => index,
            Some(_) | None => self.held_as_data(replica, voter),
        });
        if reached.min(replica.commit_index) >= self.no_op {
            replica.on_released(reached);
        }
    }

    /// Returns whether entries are released without waiting for this data node. Its abandonment must
    /// be committed, so that every later leader knows of it.
    fn is_left_behind(&self, replica: &Replica, node: NodeId) -> bool {
        let is_abandoned = |roles: &Roles| roles.abandoned.contains(&node);
        is_abandoned(replica.log.roles())
            && is_abandoned(replica.log.roles_at(replica.commit_index))
            && self.budget(replica).is_some_and(|budget| budget.abandon_after > 0)
            && node != replica.id
            && !self.gets_all_up_to(replica, node, replica.commit_index)
    }

    /// Notes which followers have stored more entries, or need none. Answering heartbeats is no
    /// progress by itself, since a node with a hanging disk does that too.
    fn note_progress(&mut self, replica: &Replica) {
        let now = replica.now;
        let updated = self.progress.iter().map(|(node, progress)| {
            let matched = progress.matched();
            let first = LastProgress { matched, snapshot: (LogPosition::ZERO, 0), at: now };
            let before = self.extensions.witnesses.progress.get(node).copied().unwrap_or(first);
            let is_up_to_date = progress.acknowledged() >= replica.commit_index
                && !progress.is_full()
                && self.hears(replica, *node);
            let at = if matched > before.matched || is_up_to_date { now } else { before.at };
            (*node, LastProgress { matched, at, ..before })
        });
        self.extensions.witnesses.progress = updated.collect();
    }

    /// Notes that a follower has stored this many bytes of the snapshot that ends at `position`.
    pub(crate) fn on_snapshot_accepted(
        &mut self,
        replica: &Replica,
        follower: NodeId,
        position: LogPosition,
        bytes: u64,
    ) {
        if let Some(progress) = self.extensions.witnesses.progress.get_mut(&follower)
            && (position, bytes) > progress.snapshot
        {
            (progress.snapshot, progress.at) = ((position, bytes), replica.now);
        }
    }

    /// Returns the roles as the log should state them now.
    fn present_roles(&self, replica: &Replica) -> Roles {
        let mut roles = Roles::clone(replica.log.roles());
        let is_member = |node: &NodeId| replica.membership().is_member(*node);
        roles.witnesses.extend(self.extensions.witnesses.budgets.keys().copied().filter(is_member));

        let timeout = self.budget(replica).map_or(0, |budget| budget.abandon_after);
        let has_stalled = |node: &&NodeId| {
            let since = self.extensions.witnesses.progress.get(node).map(|progress| progress.at);
            timeout > 0 && since.is_some_and(|since| replica.now >= since + Micros(timeout))
        };
        roles.abandoned.extend(replica.witness.awaited.iter().filter(has_stalled));
        // Earlier leaders have released nothing beyond this term's first entry.
        let dropped = replica.witness.released.max(self.no_op);
        roles.abandoned.retain(|node| {
            self.held_as_data(replica, *node) < dropped
                || replica.witness.awaited.contains(node)
                || self.is_left_behind(replica, *node)
        });

        if self.may_change(replica) {
            roles.witnesses.retain(is_member);
            roles.abandoned.retain(is_member);
        }
        roles
    }
}
