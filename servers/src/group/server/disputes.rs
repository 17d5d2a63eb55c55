//! Takes a node through a [dispute](Dispute): it differs from another data voter, and no majority
//! shows which of the two is wrong.

use messages::outcomes::Fitness;
use states::{Micros, Role};

use super::Server;
use crate::group::health::digests::WithoutMajority;
use crate::group::health::local_state::{Dispute, HealthEvent};
use crate::machine::StateMachine;

/// A follower rebuilds its data this long after the leader, plus the election timeouts below. If
/// the leader was the wrong one, the follower then usually keeps its data in memory and its
/// connections.
const FOLLOWER_DELAY: Micros = Micros(2_000_000);
const FOLLOWER_DELAY_ELECTIONS: u64 = 3;

impl<M: StateMachine> Server<M> {
    /// Returns how far the dispute about this node's data has come, if there is one.
    pub fn dispute(&self) -> Option<Dispute> {
        self.health.own.dispute()
    }

    /// Returns whether this node's data is [disputed](crate::storage::DISPUTED_DATA).
    pub fn is_disputed(&self) -> bool {
        self.dispute().is_some()
    }

    /// Returns whether this node is a witness whose leader answers no requests during a dispute.
    /// Unlike a data node, a witness cannot find that out by comparing digests.
    pub(super) fn is_witness_of_dispute(&self) -> bool {
        let report = || self.peers.current_report(self.other_leader()?);
        self.replica().is_witness() && report().is_some_and(|it| it.fitness == Fitness::Disputed)
    }

    /// Begins, advances or ends a dispute after the digests were compared.
    pub(super) fn advance_dispute(&mut self) {
        let (replica, stage) = (&self.raft.replica, self.settings.first_dispute_stage);
        let witness = self.roster().voters().find(|voter| !self.kind_of(*voter).holds_data());
        let holds_data = |node| Some(node) != witness;
        let members = replica.membership();
        match self.health.digests.without_majority(replica.id, members, holds_data, self.now) {
            Some(WithoutMajority::Unopposed) => self.record_finding(HealthEvent::Unopposed),
            Some(WithoutMajority::Tie)
                if !self.is_disputed()
                    && !self.health.own.is_wrong_or_suspect()
                    && (stage != Dispute::Tolerated || self.cannot_be_outvoted()) =>
            {
                self.record_finding(HealthEvent::Disputed(stage));
                self.schedule_rebuild();
            }
            Some(WithoutMajority::Tie) | None => {}
        }
        if self.dispute() == Some(Dispute::Found)
            && !self.health.scrub.is_busy()
            && self.now >= self.health.rebuild_at
        {
            // Without intact files, the state in memory may be the only correct copy.
            let can_rebuild = self.snapshots.local.is_file_intact();
            let stage = if can_rebuild { Dispute::RebuildDue } else { Dispute::Lasting };
            self.record_finding(HealthEvent::Disputed(stage));
        }
    }

    /// Schedules the rebuild, and a scrub before it. The scrub task runs after the task that marks
    /// the directory, so the node cannot restart without the mark.
    fn schedule_rebuild(&mut self) {
        if self.dispute() != Some(Dispute::Found) {
            return;
        }
        self.health.scrub.request();
        let elections = Micros(FOLLOWER_DELAY_ELECTIONS * self.replica().config.election.0);
        self.health.rebuild_at = match self.state().role() {
            Role::Leader => self.now,
            _ => self.now + FOLLOWER_DELAY + elections,
        };
    }

    fn cannot_be_outvoted(&self) -> bool {
        self.roster().is_needed_for_data_majority(self.replica().id)
    }

    /// Returns whether a leader's snapshot might replace the only correct data.
    pub(super) fn refuses_snapshots(&self) -> bool {
        self.is_disputed() && self.cannot_be_outvoted()
    }

    /// Returns whether this leader must send no snapshot. Disputed data may be copied only when no
    /// other data voter has a copy left, which is how an operator decides for it.
    pub(super) fn withholds_snapshots(&self) -> bool {
        let has_copy = |voter| self.state().counts_towards_quorum(voter) == Some(true);
        self.health.own.is_wrong_or_suspect()
            || (self.health.own.withholds_data() && self.roster().data_voters().any(has_copy))
    }
}
