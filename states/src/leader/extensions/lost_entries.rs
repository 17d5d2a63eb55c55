//! Detects a link that delivers heartbeats but drops entries, as happens when its MTU is too small.
//! The leader may then [give up leadership](super::stall_detection).
//!
//! A missing reply never counts as a loss, because a follower that is busy, or has a slow disk or
//! link, does not reply either.

use messages::NodeId;

use crate::leader::Leader;
use crate::{Micros, Replica, Time};

/// How long messages to a follower must keep getting lost, without any progress in between, for the
/// losses to count as persistent, in election timeouts.
const PERSISTENT_LOSS_ELECTION_TIMEOUTS: u64 = 3;

/// The times of the first and the latest confirmed loss of data sent to a follower, since that
/// follower last made progress. `None` if there was no loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct ReplicationLosses(Option<(Time, Time)>);

impl ReplicationLosses {
    pub fn record_loss(&mut self, now: Time) {
        self.0.get_or_insert((now, now)).1 = now;
    }

    pub fn clear(&mut self) {
        self.0 = None;
    }

    pub fn has_any(self) -> bool {
        self.0.is_some()
    }

    /// Returns whether the first and the latest loss are more than `PERSISTENT_LOSS_ELECTION_TIMEOUTS` election timeouts
    /// apart.
    pub fn are_persistent(self, replica: &Replica) -> bool {
        let timeout = Micros(PERSISTENT_LOSS_ELECTION_TIMEOUTS * replica.config.election.0);
        self.0.is_some_and(|(first, last)| last > first + timeout)
    }
}

impl Leader {
    /// Records a loss because the send queue to this follower did not even accept an empty
    /// `AppendEntries`, which shows that the connection for entries is blocked.
    pub(crate) fn on_send_queue_refused_empty_append(&mut self, follower: NodeId, now: Time) {
        self.progress
            .entry(follower)
            .and_modify(|progress| progress.losses_since_last_progress.record_loss(now));
    }

    /// Clears the recorded message losses of followers that are unresponsive or have a full disk,
    /// since those losses are no evidence of a faulty link.
    pub(in crate::leader) fn clear_losses_of_unavailable_followers(&mut self, replica: &Replica) {
        for follower in replica.other_members() {
            if !self.is_responsive_with_disk_space(replica, follower) {
                self.progress
                    .entry(follower)
                    .and_modify(|progress| progress.losses_since_last_progress.clear());
            }
        }
    }

    /// Returns whether a voter whose link persistently drops entries had a loss within the last
    /// election timeout. An older loss does not count, because the retry may be slow and still
    /// succeed. A loss since `checked_at`, the previous stall check, counts too, because a busy
    /// leader may check less often than once per election timeout.
    pub(in crate::leader) fn has_recent_persistent_loss(
        &self,
        replica: &Replica,
        checked_at: Time,
    ) -> bool {
        let is_recent = |(_, last): (Time, Time)| {
            replica.now < last + replica.config.election || last >= checked_at
        };
        let mut voters =
            replica.other_voters().into_iter().filter_map(|voter| self.progress.get(&voter));
        voters.any(|it| {
            it.losses_since_last_progress.are_persistent(replica)
                && it.losses_since_last_progress.0.is_some_and(is_recent)
        })
    }

    /// Returns whether a follower is responsive and has disk space.
    fn is_responsive_with_disk_space(&self, replica: &Replica, follower: NodeId) -> bool {
        self.is_responsive(replica, follower) && !self.is_disk_full(follower)
    }
}
