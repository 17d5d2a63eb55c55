//! What a server does for a second site: a leader measures the lag of its standbys, and any node
//! can be *detached*, so that its log stays as it is during and after a forced takeover.

use std::collections::BTreeMap;

use messages::{LogTime, NodeId};
use states::Micros;

use super::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Sets whether this node ignores its peers, and sends them no Raft messages.
    pub fn detach(&mut self, is_detached: bool) {
        self.settings.is_detached = is_detached;
    }

    /// Returns whether this node ignores the other members.
    pub(crate) fn is_detached(&self) -> bool {
        self.settings.is_detached
    }

    /// On a leader, records the time of the oldest entry that each standby lacks. If that entry was
    /// evicted from memory or precedes this term, the last recorded time is kept. A new leader
    /// starts with the time at which it last heard from the standby.
    pub(super) fn update_standby_lags(&mut self) {
        let (replica, state) = (&self.raft.replica, self.raft.state());
        let lacks_since = &mut self.health.lacks_since;
        let Some(now) = self.leader_log_time else { return lacks_since.clear() };
        lacks_since.retain(|node, _| replica.is_standby(*node));
        for node in replica.log().roles().standbys.iter().filter(|it| replica.is_standby(**it)) {
            let lacked = state.match_index(*node).unwrap_or_default().next();
            let is_complete = lacked > replica.log().last().index;
            let time = if is_complete { Some(now) } else { replica.log().time_at(lacked) };
            let since = lacks_since.entry(*node).or_insert_with(|| {
                let silence =
                    self.peers.last_heard_at(*node).map_or(0, |heard| (self.now - heard).0);
                LogTime(now.0.saturating_sub(silence))
            });
            *since = time.unwrap_or_default().max(*since);
        }
    }

    /// Returns how far each standby is behind, if this node leads.
    pub(super) fn standby_lags(&self) -> BTreeMap<NodeId, Micros> {
        let now = self.leader_log_time.unwrap_or_default();
        let all = self.health.lacks_since.iter();
        all.map(|(node, since)| (*node, Micros(now.0.saturating_sub(since.0)))).collect()
    }
}
