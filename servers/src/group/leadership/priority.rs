//! Tells the leader which voters have a priority. A follower that is fit to lead sends it offers.
//! They are worth a transfer once they have arrived steadily, and their sender keeps up with the log.
//!
//! A node that has lost leadership, for whatever reason, makes no offers for a while, and for longer
//! each time.

use std::collections::BTreeMap;

use messages::{LogIndex, NodeId};
use states::{Micros, Raft, Role, Time};

/// Interval between a follower's offers. Heartbeats wake the follower often enough for this.
const OFFER_INTERVAL: Micros = Micros(250_000);
/// How long a follower must make offers and keep up before it gets the leadership. A slow disk is
/// detected sooner than this.
const MIN_STEADY_TIME: Micros = Micros(2_000_000);
/// How long a node makes no offers after it has led or tried to. Doubles each time, up to
/// `MAX_BACKOFF`.
const INITIAL_BACKOFF: Micros = Micros(10_000_000);
/// The longest backoff. After this long without a backoff, the next one starts at `INITIAL_BACKOFF`
/// again.
const MAX_BACKOFF: Micros = Micros(640_000_000);

/// This node's own offers, and those that it receives as leader.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    priority: u64,
    next_offer: Time,
    /// The commit index at the last offer. The node must have applied up to here before its next
    /// offer, or clients would wait for it to catch up once it leads.
    commit_at_offer: LogIndex,
    /// Whether the node was a candidate or the leader in the last turn.
    was_candidate_or_leader: bool,
    /// The length of the last backoff, and when it ends.
    backoff: Option<(Micros, Time)>,
    received: BTreeMap<NodeId, Offer>,
}

/// The last offer of a follower.
#[derive(Clone, Copy, Debug)]
struct Offer {
    priority: u64,
    received_at: Time,
    /// The commit index when the offer arrived. The follower's log must reach it by its next offer.
    commit: LogIndex,
    /// Since when the follower has offered and kept up.
    since: Time,
}

impl Offers {
    pub fn new(priority: u64) -> Offers {
        Offers { priority, ..Offers::default() }
    }

    /// Returns the leader if an offer is to be sent to it in this turn.
    pub fn make(
        &mut self,
        now: Time,
        raft: &Raft,
        applied: LogIndex,
        is_fit: bool,
    ) -> Option<NodeId> {
        if self.priority == 0 {
            return None;
        }
        let (state, replica) = (raft.state(), &raft.replica);
        let stands = matches!(state.role(), Role::Candidate | Role::Leader);
        if std::mem::replace(&mut self.was_candidate_or_leader, stands) && !stands {
            self.begin_backoff(now);
        }
        let is_able = is_fit && !replica.is_recovering() && !replica.config.is_plain_protocol();
        if stands || !is_able || now < self.next_offer || applied < self.commit_at_offer {
            return None;
        }
        (self.next_offer, self.commit_at_offer) = (now + OFFER_INTERVAL, replica.commit_index());
        state.leader(replica)
    }

    fn begin_backoff(&mut self, now: Time) {
        let length = match self.backoff {
            Some((last, end)) if now < end + MAX_BACKOFF => Micros(2 * last.0).min(MAX_BACKOFF),
            _ => INITIAL_BACKOFF,
        };
        self.next_offer = now + length;
        self.backoff = Some((length, self.next_offer));
    }

    /// Records an offer, if this node leads.
    pub fn receive(&mut self, from: NodeId, priority: u64, raft: &Raft, now: Time) {
        let Some(matched) = raft.state().match_index(from) else { return };
        self.forget_old(raft, now);
        let kept_up = self.received.get(&from).filter(|last| matched >= last.commit);
        let (since, commit) = (kept_up.map_or(now, |last| last.since), raft.replica.commit_index());
        self.received.insert(from, Offer { priority, received_at: now, commit, since });
    }

    /// Drops the offers that their senders have not repeated.
    pub fn forget_old(&mut self, raft: &Raft, now: Time) {
        let lifetime = Micros(OFFER_INTERVAL.0 + raft.replica.config.election.0);
        self.received.retain(|_, offer| now < offer.received_at + lifetime);
    }

    /// Returns whether some node offers with a higher priority than this one has.
    pub fn has_higher(&self) -> bool {
        self.received.values().any(|offer| offer.priority > self.priority)
    }

    /// Returns the priority of a voter that offers and keeps up, or else zero; and whether it has
    /// done so for long enough. A change of the voters comes first.
    pub fn of(&self, voter: NodeId, raft: &Raft) -> (u64, bool) {
        let offer = self.received.get(&voter).filter(|it| it.since < it.received_at);
        let is_steady = offer.is_some_and(|it| it.received_at >= it.since + MIN_STEADY_TIME);
        (offer.map_or(0, |it| it.priority), is_steady && !raft.replica.membership().is_joint())
    }
}
