//! Counts the data nodes that have an entry on their disks. Only the leader knows that, so a
//! follower asks the leader. Must never count a node that lacks the entry.

use messages::{LogIndex, NodeId};
use states::{Micros, Raft, Role, Time};

use crate::group::peers::Peers;

/// Minimum time between two requests to the leader, however many clients wait.
const MIN_REQUEST_INTERVAL: Micros = Micros(1_000);

/// How far each data node has the log on disk, as last reported by the leader.
#[derive(Debug, Default)]
pub(crate) struct DurableCopies {
    /// The leader's last result of [`durable_indexes`], and when it arrived.
    told: Option<(Time, Vec<LogIndex>)>,
    next_question: Time,
}

/// Returns, for the leader and each data node that it hears from, the index up to which the
/// committed log is on disk; `None` if this node does not lead. Uncommitted entries may still be
/// replaced.
pub(crate) fn durable_indexes(raft: &Raft, peers: &Peers, now: Time) -> Option<Vec<LogIndex>> {
    let (state, replica) = (raft.state(), &raft.replica);
    let is_heard = |node: &NodeId| {
        peers.last_heard_at(*node).is_some_and(|heard| now < heard + replica.config.election)
    };
    let followers = replica.membership().followers(replica.id).filter(is_heard);
    let followers = followers.filter(|node| !state.is_witness(replica, *node));
    // A forced takeover chooses the log with the highest term. Another standby's may beat one that
    // ends in an earlier term, although it lacks committed entries of that one (paper, Figure 8).
    let counts = |node, matched| {
        !replica.is_standby(node) || replica.log().term_at(matched) == Some(replica.term())
    };
    let held = |node| state.match_index(node).filter(|matched| counts(node, *matched));
    let all = followers.filter_map(held).chain([replica.log().durable_index()]);
    let committed = all.map(|index| index.min(replica.commit_index()));
    (state.role() == Role::Leader).then(|| committed.collect())
}

impl DurableCopies {
    pub fn on_durable_indexes(&mut self, held: Vec<LogIndex>, now: Time) {
        self.told = Some((now, held));
    }

    /// Returns the number of nodes that are known to hold a committed entry.
    pub fn count(&self, index: LogIndex, raft: &Raft, peers: &Peers, now: Time) -> usize {
        let (own, election) = (durable_indexes(raft, peers, now), raft.replica.config.election);
        let told = self.told.as_ref().filter(|(came, _)| now < *came + election);
        let held = own.as_ref().or(told.map(|(_, held)| held));
        held.into_iter().flatten().filter(|held| **held >= index).count()
    }

    /// Returns the leader if it is to be asked now.
    pub fn leader_to_ask(&mut self, raft: &Raft, now: Time) -> Option<NodeId> {
        let leader = raft.state().leader(&raft.replica).filter(|node| *node != raft.replica.id)?;
        (!raft.replica.config.is_plain_protocol() && now >= self.next_question).then(|| {
            self.next_question = now + MIN_REQUEST_INTERVAL;
            leader
        })
    }
}
