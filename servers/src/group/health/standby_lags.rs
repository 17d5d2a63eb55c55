//! A leader measures how far the standbys at a second site are behind.

use std::collections::BTreeMap;

use messages::{LogTime, NodeId};
use states::Micros;

use crate::group::view::ClusterView;

/// At a leader, the time of the oldest entry that each standby lacks.
#[derive(Debug, Default)]
pub(crate) struct StandbyLags(BTreeMap<NodeId, LogTime>);

impl StandbyLags {
    /// On a leader, records the time of the oldest entry that each standby lacks. If that entry was
    /// evicted from memory or precedes this term, the last recorded time is kept. A new leader
    /// starts with the time at which it last heard from the standby.
    pub fn update(&mut self, view: ClusterView, leader_log_time: Option<LogTime>) {
        let (replica, state) = (view.replica(), view.state());
        let lacks_since = &mut self.0;
        let Some(now) = leader_log_time else { return lacks_since.clear() };
        lacks_since.retain(|node, _| replica.is_standby(*node));
        for node in replica.log().roles().standbys.iter().filter(|it| replica.is_standby(**it)) {
            let lacked = state.match_index(*node).unwrap_or_default().next();
            let is_complete = lacked > replica.log().last().index;
            let time = if is_complete { Some(now) } else { replica.log().time_at(lacked) };
            let since = lacks_since.entry(*node).or_insert_with(|| {
                let silence =
                    view.peers.last_heard_at(*node).map_or(0, |heard| (view.now - heard).0);
                LogTime(now.0.saturating_sub(silence))
            });
            *since = time.unwrap_or_default().max(*since);
        }
    }

    /// Returns how far each standby is behind, if this node leads.
    pub fn at(&self, leader_log_time: Option<LogTime>) -> BTreeMap<NodeId, Micros> {
        let now = leader_log_time.unwrap_or_default();
        let all = self.0.iter();
        all.map(|(node, since)| (*node, Micros(now.0.saturating_sub(since.0)))).collect()
    }
}
