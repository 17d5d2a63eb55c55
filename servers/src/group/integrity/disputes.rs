//! Takes a node through a [dispute](Dispute): it differs from another data voter, and no majority
//! shows which of the two is wrong.

use states::{Micros, Role};

use super::DataChecks;
use super::digests::WithoutMajority;
use super::local_state::{Dispute, HealthEvent};
use crate::group::outbox::Outbox;
use crate::group::view::ClusterView;

/// A follower rebuilds its data this long after the leader, plus the election timeouts below. If
/// the leader was the wrong one, the follower then usually keeps its data in memory and its
/// connections.
const FOLLOWER_DELAY: Micros = Micros(2_000_000);
const FOLLOWER_DELAY_ELECTIONS: u64 = 3;

impl DataChecks {
    /// Begins, advances or ends a dispute after the digests were compared. `has_majority` says
    /// whether a majority has decided the comparison.
    pub(super) fn advance_dispute(
        &mut self,
        view: ClusterView,
        has_majority: bool,
        is_snapshot_intact: bool,
        outbox: &mut Outbox,
    ) {
        let (replica, stage) = (view.replica(), view.settings.first_dispute_stage);
        let undecided = if has_majority {
            self.digests.on_decided();
            None
        } else {
            let witness = view.roster().voters().find(|voter| !view.kind_of(*voter).holds_data());
            let holds_data = |node| Some(node) != witness;
            self.digests.without_majority(replica.id, replica.membership(), holds_data, view.now)
        };
        match undecided {
            Some(WithoutMajority::Unopposed) => self.record(HealthEvent::Unopposed, outbox),
            Some(WithoutMajority::Tie)
                if !self.own.is_disputed()
                    && !self.own.is_wrong_or_suspect()
                    && (stage != Dispute::Tolerated || cannot_be_outvoted(view)) =>
            {
                self.record(HealthEvent::Disputed(stage), outbox);
                self.schedule_rebuild(view);
            }
            Some(WithoutMajority::Tie) | None => {}
        }
        if self.own.dispute() == Some(Dispute::Found)
            && !self.scrub.is_busy()
            && view.now >= self.rebuild_at
        {
            // Without intact files, the state in memory may be the only correct copy.
            let stage = if is_snapshot_intact { Dispute::RebuildDue } else { Dispute::Lasting };
            self.record(HealthEvent::Disputed(stage), outbox);
        }
    }

    /// Schedules the rebuild, and a scrub before it. The scrub task runs after the task that marks
    /// the directory, so the node cannot restart without the mark.
    fn schedule_rebuild(&mut self, view: ClusterView) {
        if self.own.dispute() != Some(Dispute::Found) {
            return;
        }
        self.scrub.request();
        let elections = Micros(FOLLOWER_DELAY_ELECTIONS * view.replica().config.election.0);
        self.rebuild_at = match view.state().role() {
            Role::Leader => view.now,
            _ => view.now + FOLLOWER_DELAY + elections,
        };
    }

    /// Returns whether a leader's snapshot might replace the only correct data.
    pub(crate) fn refuses_snapshots(&self, view: ClusterView) -> bool {
        self.own.is_disputed() && cannot_be_outvoted(view)
    }

    /// Returns whether this leader must send no snapshot. Disputed data may be copied only when no
    /// other data voter has a copy left, which is how an operator decides for it.
    pub(crate) fn withholds_snapshots(&self, view: ClusterView) -> bool {
        let has_copy = |voter| view.state().counts_towards_quorum(voter) == Some(true);
        self.own.is_wrong_or_suspect()
            || (self.own.withholds_data() && view.roster().data_voters().any(has_copy))
    }
}

fn cannot_be_outvoted(view: ClusterView) -> bool {
    view.roster().is_needed_for_data_majority(view.replica().id)
}
