//! Evidence that a link carries heartbeats and loses entries, as one with too small an MTU does. A
//! leader may then [give way](super::give_way). Silence is never taken for a loss: a follower that is
//! busy, or has a slow disk or link, is silent too.

use messages::NodeId;

use crate::leader::Leader;
use crate::{Micros, Replica, Time};

/// Number of election timeouts over which losses must recur, without any progress in between.
const TIMEOUT: u64 = 3;

/// The first and the last time that data for a follower was certainly lost since its last progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Losses(Option<(Time, Time)>);

impl Losses {
    pub fn add(&mut self, now: Time) {
        self.0.get_or_insert((now, now)).1 = now;
    }

    pub fn clear(&mut self) {
        self.0 = None;
    }

    pub fn has_any(self) -> bool {
        self.0.is_some()
    }

    /// Returns whether losses have recurred for too long.
    pub fn are_persistent(self, replica: &Replica) -> bool {
        let timeout = Micros(TIMEOUT * replica.config.election.0);
        self.0.is_some_and(|(first, last)| last > first + timeout)
    }
}

impl Leader {
    /// Records that the lane for entries to this follower did not even take an empty append.
    pub(crate) fn on_poll_not_sent(&mut self, follower: NodeId, now: Time) {
        self.progress.entry(follower).and_modify(|progress| progress.losses.add(now));
    }

    /// Forgets the losses of followers that are silent or full, which explains a loss.
    pub(in crate::leader) fn excuse_losses(&mut self, replica: &Replica) {
        for follower in replica.followers() {
            if !self.can_store(replica, follower) {
                self.progress.entry(follower).and_modify(|progress| progress.losses.clear());
            }
        }
    }

    /// Returns whether a voter with persistent losses has had one within an election timeout. After
    /// an older loss, the next attempt may be slow and still succeed. A loss since the leader last
    /// looked counts too, because a busy leader may look less often than that.
    pub(in crate::leader) fn has_recent_persistent_loss(
        &self,
        replica: &Replica,
        checked_at: Time,
    ) -> bool {
        let is_recent = |(_, last): (Time, Time)| {
            replica.now < last + replica.config.election || last >= checked_at
        };
        let mut voters = replica.peers().into_iter().filter_map(|voter| self.progress.get(&voter));
        voters.any(|it| it.losses.are_persistent(replica) && it.losses.0.is_some_and(is_recent))
    }

    fn can_store(&self, replica: &Replica, follower: NodeId) -> bool {
        self.is_answering(replica, follower) && !self.is_full(follower)
    }
}
