//! Lets the voter with the highest priority lead. A follower that is fit to lead sends offers to
//! its leader. The leader transfers leadership once the offers have arrived steadily and their
//! sender keeps up with the log.
//!
//! Must never make leadership flap: a node whose disk may be slow makes no offers, and a node that
//! has lost leadership, for whatever reason, backs off for longer each time.

use std::collections::BTreeMap;

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Raft, Role, Time};

use crate::os::log::info;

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
/// Time before a leader retries a transfer. Writes wait during an attempt that fails.
const TRANSFER_RETRY_DELAY: Micros = Micros(60_000_000);

/// The state of priority-based leadership: this node's own offers, and those that it receives as
/// leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderPriority {
    priority: u64,
    next_offer: Time,
    /// The commit index at the last offer. The node must have applied up to here before its next
    /// offer, or clients would wait for it to catch up once it leads.
    commit_at_offer: LogIndex,
    /// Whether the node was a candidate or the leader in the last turn.
    was_candidate_or_leader: bool,
    /// The length of the last backoff, and when it ends.
    backoff: Option<(Micros, Time)>,
    offers: BTreeMap<NodeId, Offer>,
    /// The term in which this node last began to transfer leadership, and when.
    last_transfer: Option<(Term, Time)>,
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

impl LeaderPriority {
    pub fn new(priority: u64) -> LeaderPriority {
        LeaderPriority { priority, ..LeaderPriority::default() }
    }

    /// Returns the leader if an offer is to be sent to it in this turn.
    pub fn offer(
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

    /// Records an offer. Returns whether this node should transfer leadership to its sender now.
    pub fn accepts(&mut self, from: NodeId, priority: u64, now: Time, raft: &Raft) -> bool {
        let (state, replica) = (raft.state(), &raft.replica);
        let Some(matched) = state.match_index(from) else { return false };
        let members = replica.membership();
        if priority <= self.priority || !members.is_voter(from) || state.is_follower_disk_full(from)
        {
            return false;
        }
        self.offers
            .retain(|_, offer| now < offer.received_at + OFFER_INTERVAL + replica.config.election);
        let kept_up = self.offers.get(&from).filter(|last| matched >= last.commit);
        let since = kept_up.map_or(now, |last| last.since);
        let commit = replica.commit_index();
        self.offers.insert(from, Offer { priority, received_at: now, commit, since });
        let is_better =
            |other: &Offer| other.priority > priority && other.since < other.received_at;
        let waits = self
            .last_transfer
            .is_some_and(|(term, at)| term == replica.term() && now < at + TRANSFER_RETRY_DELAY);
        let is_busy = members.is_joint() || state.transfer_target().is_some();
        if now < since + MIN_STEADY_TIME || self.offers.values().any(is_better) || waits || is_busy
        {
            return false;
        }
        info!(
            "transferring leadership to a node with a higher priority ({priority}; this node has \
             {})",
            self.priority
        );
        self.last_transfer = Some((replica.term(), now));
        true
    }
}
