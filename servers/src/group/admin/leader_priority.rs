//! Lets the voter with the highest priority lead. A follower that is fit to lead offers that to its
//! leader, which transfers leadership when the offers have come steadily and their sender keeps up.
//!
//! Must never make the leadership go to and fro: a node whose disk is in doubt offers nothing, and
//! one that has lost the lead, for whatever reason, waits longer each time.

use std::collections::BTreeMap;

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Raft, Role, Time};

use crate::os::log::info;

/// Interval of a follower's offers. Heartbeats bring enough turns for that.
const OFFER_EVERY: Micros = Micros(250_000);
/// Time for which a follower must offer and keep up. A slow disk shows sooner.
const STEADY: Micros = Micros(2_000_000);
/// Time without offers after a node has led or tried to. It doubles each time, up to the longest.
const FIRST_REST: Micros = Micros(10_000_000);
/// The longest rest, or time without offers. After as long again without a rest, the next rest
/// counts as the first.
const LONGEST_REST: Micros = Micros(640_000_000);
/// Time before a leader tries again. Writes wait during an attempt that fails.
const RETRY: Micros = Micros(60_000_000);

/// This node's own offers, and those that it gets as a leader.
#[derive(Debug, Default)]
pub(crate) struct Preference {
    priority: u64,
    next_offer: Time,
    /// What was committed at the last offer. The node must have applied that before its next one, or
    /// clients would wait for its replay once it leads.
    commit_at_offer: LogIndex,
    /// The node was a candidate or the leader in the last turn.
    stood: bool,
    /// The length of the last rest, and its end.
    rest: Option<(Micros, Time)>,
    offers: BTreeMap<NodeId, Offer>,
    /// The term in which this node last began to transfer leadership, and when.
    tried: Option<(Term, Time)>,
}

/// The last offer of a follower.
#[derive(Clone, Copy, Debug)]
struct Offer {
    priority: u64,
    came: Time,
    /// What was committed when the offer came. The follower must have that by its next offer.
    commit: LogIndex,
    /// Since when the follower has offered and kept up.
    since: Time,
}

impl Preference {
    pub fn new(priority: u64) -> Preference {
        Preference { priority, ..Preference::default() }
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
        if std::mem::replace(&mut self.stood, stands) && !stands {
            self.begin_rest(now);
        }
        let is_able = is_fit && !replica.is_recovering() && !replica.config.is_plain_protocol();
        if stands || !is_able || now < self.next_offer || applied < self.commit_at_offer {
            return None;
        }
        (self.next_offer, self.commit_at_offer) = (now + OFFER_EVERY, replica.commit_index());
        state.leader(replica)
    }

    fn begin_rest(&mut self, now: Time) {
        let length = match self.rest {
            Some((last, end)) if now < end + LONGEST_REST => Micros(2 * last.0).min(LONGEST_REST),
            _ => FIRST_REST,
        };
        self.next_offer = now + length;
        self.rest = Some((length, self.next_offer));
    }

    /// Notes an offer. Returns whether this node is to transfer leadership to its sender now.
    pub fn accepts(&mut self, from: NodeId, priority: u64, now: Time, raft: &Raft) -> bool {
        let (state, replica) = (raft.state(), &raft.replica);
        let Some(matched) = state.match_index(from) else { return false };
        let members = replica.membership();
        if priority <= self.priority || !members.is_voter(from) || state.is_follower_disk_full(from)
        {
            return false;
        }
        self.offers.retain(|_, offer| now < offer.came + OFFER_EVERY + replica.config.election);
        let kept_up = self.offers.get(&from).filter(|last| matched >= last.commit);
        let since = kept_up.map_or(now, |last| last.since);
        let commit = replica.commit_index();
        self.offers.insert(from, Offer { priority, came: now, commit, since });
        let is_better = |other: &Offer| other.priority > priority && other.since < other.came;
        let waits = self.tried.is_some_and(|(term, at)| term == replica.term() && now < at + RETRY);
        let is_busy = members.is_joint() || state.transfer_target().is_some();
        if now < since + STEADY || self.offers.values().any(is_better) || waits || is_busy {
            return false;
        }
        info!(
            "transferring leadership to a node with a higher priority ({priority}; this node has \
             {})",
            self.priority
        );
        self.tried = Some((replica.term(), now));
        true
    }
}
