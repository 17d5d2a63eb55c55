//! Fast elections: a follower does not wait for its election timeout if it has a *hint* that the
//! leader is down. A hint is a lost connection to the leader, or a restart of the leader's process.
//!
//! A hint must never do more than make the node send pre-votes earlier. The rules for votes and
//! terms stay the same.
//!
//! Everything that differs from normal elections is in this file, so `follower` and `pre_candidate`
//! can be read without it. As long as a node gets no hint, `Hints` has its default value and
//! `PreCandidate::hinted` is `None`.

use std::ops::RangeInclusive;

use messages::{NodeId, PreVote, Roster, Round};
use rand::RngExt;

use crate::{
    Config, Decision, Follower, Micros, PreCandidate, Replica, Role, Space, State, Time,
    pre_candidate, voting,
};

/// The gap between the fast-election deadlines of followers that lose their leader at the same
/// time. They go in order of node id, and each adds random jitter of up to this duration.
const RANK_STEP: Micros = Micros(5_000);
/// The time between two pre-vote rounds of a fast election.
const ASK_EVERY: Micros = Micros(10_000);
/// How many pre-vote rounds a fast election tries before the node becomes a follower again.
const ASKS: u32 = 5;
/// How long a follower postpones its own fast election after granting another node's pre-vote.
const YIELD: Micros = Micros(50_000);
/// How long a follower ignores lost connections to the leader after it wrongly suspected that the
/// leader was down. Doubles with each consecutive false alarm.
const DISTRUST: Micros = Micros(1_000_000);
/// The maximum number of times that the backoff after a false alarm (`DISTRUST`) doubles.
const DOUBLINGS: u32 = 6;
/// The election timeout for which this module's durations are tuned. They shrink proportionally if
/// the configured timeout is shorter, but do not grow if it is longer.
const USUAL_ELECTION: Micros = Micros(300_000);

/// Tracks whether a follower suspects that its leader is down, based on hints such as a lost
/// connection, and backs off after false alarms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Hints {
    /// Set while the follower suspects that its leader is down.
    suspicion: Option<Suspicion>,
    /// How many times in a row the follower suspected the leader, and then heard from it again.
    false_hints: u32,
    /// Lost connections to the leader are ignored until this time, because of a false alarm.
    ignored_until: Time,
}

/// The state of a follower that lost its connection to the leader, and has not heard from the
/// leader since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Suspicion {
    /// The election deadline that the follower had before it suspected the leader.
    usual_deadline: Option<Time>,
    /// Whether the follower has already postponed its fast election in favor of another candidate.
    /// It does so only once.
    has_yielded: bool,
}

/// The state of a pre-candidate that started early because it suspects that the leader is down. It
/// sends a few pre-vote rounds in quick succession, and reverts to its previous follower state if
/// none succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Hinted {
    /// The follower state to restore if the pre-vote fails.
    follower: Follower,
    /// The number of pre-vote rounds sent so far.
    asked: u32,
    /// The first pre-vote round of this attempt. A round's number is the time at which it started,
    /// so replies to an earlier attempt are never counted.
    first: Round,
    /// The most recent pre-vote round of this attempt.
    latest: Round,
}

impl Hints {
    /// Returns whether the follower suspects that its leader is down.
    pub fn suspects_leader(&self) -> bool {
        self.suspicion.is_some()
    }

    /// Returns the state to keep when the term changes. If the old leader was suspected, everything
    /// is reset. Otherwise the backoff from earlier false alarms is kept.
    pub fn in_new_term(self) -> Hints {
        match self.suspicion {
            Some(_) => Hints::default(), // the hint was right, or does not matter any more
            None => self,
        }
    }

    /// Handles a message from the leader. If the leader was suspected to be down, that was a false
    /// alarm, so further hints are ignored for an exponentially growing time.
    pub fn on_leader(&mut self, replica: &mut Replica, leader: NodeId) {
        if self.suspicion.take().is_some() {
            replica.decide(Decision::HeardAgain(leader));
            let Micros(backoff) = scaled(&replica.config, DISTRUST);
            let doubled = Micros(backoff << self.false_hints.min(DOUBLINGS));
            self.ignored_until = replica.now + doubled;
            self.false_hints = self.false_hints.saturating_add(1);
        }
    }
}

impl Follower {
    /// Handles a lost connection to a peer. If the peer is the leader, the follower suspects that
    /// it is down until it hears from it again, and brings its election deadline forward.
    ///
    /// The lost connection is ignored during the backoff after a false alarm. It is also ignored if
    /// this node's disk is full, because the node could not accept writes as a leader.
    pub(crate) fn on_peer_lost(&mut self, replica: &mut Replica, peer: NodeId) {
        if self.leader() != Some(peer)
            || self.hints.suspicion.is_some()
            || replica.fitness.space != Space::Enough
            || replica.now < self.hints.ignored_until
        {
            return;
        }
        replica.decide(Decision::Suspects(peer));
        let usual_deadline = self.deadline;
        self.hints.suspicion = Some(Suspicion { usual_deadline, has_yielded: false });
        if replica.fitness.slow_disk || replica.yields(replica.now) {
            // This node would be a poor leader. It grants votes at once, but does not campaign
            // early.
            return;
        }
        let soon = hinted_deadline(replica, peer);
        self.deadline = self.deadline.map(|usual| usual.min(soon));
    }

    /// Returns whether an election that starts at `now` is early: the follower suspects that the
    /// leader is down, and its normal election deadline has not passed yet.
    pub(crate) fn stands_on_hint(&self, now: Time) -> bool {
        self.hints.suspicion.is_some_and(|suspicion| Some(now) < suspicion.usual_deadline)
    }

    /// Restores the election deadline that the follower had before it suspected the leader. The
    /// suspicion itself remains.
    pub(crate) fn with_usual_deadline(mut self) -> Follower {
        if let Some(suspicion) = self.hints.suspicion {
            self.deadline = suspicion.usual_deadline;
        }
        self
    }

    /// Postpones this follower's fast election so that `other`, whose pre-vote it grants, can win
    /// without a split vote. Returns whether it did. That happens only if the election deadline was
    /// brought forward, and only once per suspicion of the leader.
    pub(crate) fn yield_to(&mut self, replica: &mut Replica, other: NodeId) -> bool {
        let (Some(suspicion), Some(deadline)) = (&mut self.hints.suspicion, self.deadline) else {
            return false;
        };
        let Some(usual) = suspicion.usual_deadline.filter(|usual| deadline < *usual) else {
            return false;
        };
        if std::mem::replace(&mut suspicion.has_yielded, true) {
            return false;
        }
        replica.decide(Decision::MadeWay(other));
        let later = deadline.max(replica.now) + scaled(&replica.config, YIELD);
        self.deadline = Some(later.min(usual));
        true
    }
}

impl PreCandidate {
    /// Turns a follower that suspects that its leader is down into a pre-candidate, and sends the
    /// first round of pre-votes to all voters.
    pub(crate) fn probe_on_hint(follower: Follower, replica: &mut Replica) -> State {
        replica.decide(Decision::Became(Role::PreCandidate, replica.term()));
        let round = Round(replica.now.0);
        let hinted = Hinted { follower, asked: 1, first: round, latest: round };
        let deadline = replica.now + scaled(&replica.config, ASK_EVERY);
        PreCandidate::ask(replica, round, deadline, Some(hinted))
    }
}

impl Hinted {
    /// Returns the pre-vote rounds of this attempt. Replies to other rounds are stale.
    pub fn rounds(&self) -> RangeInclusive<Round> {
        self.first..=self.latest
    }

    /// Turns the pre-candidate back into the follower that it was.
    pub fn into_follower(self, replica: &mut Replica) -> Follower {
        replica.decide(Decision::Became(Role::Follower, replica.term()));
        self.follower.with_usual_deadline()
    }

    /// Sends the next round of pre-votes, and returns its deadline. Returns `None` without sending
    /// anything if all rounds are used up.
    pub fn ask_again(&mut self, replica: &mut Replica) -> Option<Time> {
        if self.asked == ASKS {
            return None;
        }
        self.asked += 1;
        self.latest = Round(replica.now.0);
        pre_candidate::send_pre_votes(replica, self.latest);
        Some(replica.now + scaled(&replica.config, ASK_EVERY))
    }

    /// Answers another node's pre-vote during this node's fast election. If two nodes run fast
    /// elections at once, both could become candidates and split the vote, so the one with the
    /// higher id backs off. Returns the follower state to revert to if this node backs off.
    pub fn on_pre_vote(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        request: PreVote,
    ) -> Option<Follower> {
        let granted = voting::answer_pre_vote(replica, from, request);
        if !granted || from > replica.id || !self.follower.yield_to(replica, from) {
            return None;
        }
        replica.decide(Decision::Became(Role::Follower, replica.term()));
        Some(self.follower)
    }
}

/// Returns when a follower that lost its connection to `leader` starts sending pre-votes. The
/// deadlines are staggered in order of node id, to avoid split votes.
fn hinted_deadline(replica: &mut Replica, leader: NodeId) -> Time {
    let Micros(step) = scaled(&replica.config, RANK_STEP);
    let roster = Roster::new(replica.membership(), |node| replica.kind_of(node));
    let others = roster.data_voters().filter(|voter| *voter != leader);
    let rank = others.take_while(|voter| *voter < replica.id).count() as u64;
    replica.now + Micros(rank * step + replica.random.random_range(0..step.max(1)))
}

/// Shrinks `span` proportionally if the election timeout is shorter than `USUAL_ELECTION`.
fn scaled(config: &Config, span: Micros) -> Micros {
    Micros(span.0 * config.election.0.min(USUAL_ELECTION.0) / USUAL_ELECTION.0)
}
