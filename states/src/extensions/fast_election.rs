//! Fast elections: a follower need not wait for an election timeout when there is a hint that its
//! leader is gone. Such a hint is a lost connection, or a restart of the leader's process. Must
//! never do more than send pre-votes earlier: the rules for votes and terms stay the same.
//!
//! Everything that differs from plain elections is here, so `follower` and `pre_candidate` can be
//! read without this file: while a node gets no hint, `Hints` has its default value and
//! `PreCandidate::hinted` is `None`.

use std::ops::RangeInclusive;

use messages::{NodeId, PreVote, Roster, Round};
use rand::RngExt;

use crate::{
    Config, Decision, Follower, Micros, PreCandidate, Replica, Role, Space, State, Time,
    pre_candidate, voting,
};

/// Time between the deadlines of two followers that lose their leader at the same time. A random
/// part of it is added to each deadline.
const RANK_STEP: Micros = Micros(5_000);
/// Time between two rounds of pre-votes.
const ASK_EVERY: Micros = Micros(10_000);
/// Number of rounds of pre-votes after one hint.
const ASKS: u32 = 5;
/// Time that a follower waits for another node for which it would vote.
const YIELD: Micros = Micros(50_000);
/// Time for which hints are ignored after a false one. It doubles with each further false hint in a
/// row.
const DISTRUST: Micros = Micros(1_000_000);
/// Maximum number of times that `DISTRUST` doubles.
const DOUBLINGS: u32 = 6;
/// Election timeout for which the times above are meant. They shrink in proportion if the timeout
/// is shorter, and do not grow if it is longer.
const USUAL_ELECTION: Micros = Micros(300_000);

/// What a follower knows about hints that its leader is gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Hints {
    suspicion: Option<Suspicion>,
    /// Number of false hints in a row.
    false_hints: u32,
    ignored_until: Time,
}

/// State of a follower that got a hint that its leader is gone, and has not heard the leader since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Suspicion {
    /// The election deadline from before the hint.
    usual_deadline: Option<Time>,
    /// Whether the follower has already let another node go first, which it does only once.
    has_yielded: bool,
}

/// State of a pre-candidate that asks because of a hint. It asks a few times in quick succession,
/// and then becomes the same follower again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Hinted {
    follower: Follower,
    asked: u32,
    /// First round that belongs to this pre-candidacy. A round is named by the time at which it
    /// started, so that a reply to an earlier pre-candidacy never counts.
    first: Round,
    latest: Round,
}

impl Hints {
    /// Returns whether there is a hint that the leader is gone.
    pub fn suspects_leader(&self) -> bool {
        self.suspicion.is_some()
    }

    /// Returns what remains of the hints in a new term, whose leader is not known yet.
    pub fn in_new_term(self) -> Hints {
        match self.suspicion {
            Some(_) => Hints::default(), // the hint was right, or does not matter any more
            None => self,
        }
    }

    /// The leader is there: a hint that it was gone was false.
    pub fn on_leader(&mut self, replica: &mut Replica, leader: NodeId) {
        if self.suspicion.take().is_some() {
            replica.decide(Decision::HeardAgain(leader));
            let Micros(distrust) = scaled(&replica.config, DISTRUST);
            let doubled = Micros(distrust << self.false_hints.min(DOUBLINGS));
            self.ignored_until = replica.now + doubled;
            self.false_hints = self.false_hints.saturating_add(1);
        }
    }
}

impl Follower {
    /// Handles a lost connection. If the peer is the leader, it may be gone: the follower believes
    /// one such hint until it hears the leader again, and then ignores hints for a while. A node
    /// with a full disk ignores hints, because it could not accept writes as a leader.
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
            return; // this node votes for another node at once, but does not stand sooner
        }
        let soon = hinted_deadline(replica, peer);
        self.deadline = self.deadline.map(|usual| usual.min(soon));
    }

    /// Returns whether the election that is due now is due only because of a hint.
    pub(crate) fn stands_on_hint(&self, now: Time) -> bool {
        self.hints.suspicion.is_some_and(|suspicion| Some(now) < suspicion.usual_deadline)
    }

    /// Returns the same follower with the deadline from before the hint. It still suspects its
    /// leader.
    pub(crate) fn with_usual_deadline(mut self) -> Follower {
        if let Some(suspicion) = self.hints.suspicion {
            self.deadline = suspicion.usual_deadline;
        }
        self
    }

    /// Lets another node go first, for which this follower would vote. The follower does so only
    /// once, and only if it would itself ask because of a hint. Returns whether it did.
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
    /// Sends pre-votes to all voters because of a hint that this follower's leader is gone.
    pub(crate) fn probe_on_hint(follower: Follower, replica: &mut Replica) -> State {
        replica.decide(Decision::Became(Role::PreCandidate, replica.term()));
        let round = Round(replica.now.0);
        let hinted = Hinted { follower, asked: 1, first: round, latest: round };
        let deadline = replica.now + scaled(&replica.config, ASK_EVERY);
        PreCandidate::ask(replica, round, deadline, Some(hinted))
    }
}

impl Hinted {
    /// Returns the rounds whose replies count.
    pub fn rounds(&self) -> RangeInclusive<Round> {
        self.first..=self.latest
    }

    /// Turns the pre-candidate back into the follower that it was.
    pub fn into_follower(self, replica: &mut Replica) -> Follower {
        replica.decide(Decision::Became(Role::Follower, replica.term()));
        self.follower.with_usual_deadline()
    }

    /// Starts the next round of pre-votes. Returns when the round ends; `None` if there was no
    /// round left.
    pub fn ask_again(&mut self, replica: &mut Replica) -> Option<Time> {
        if self.asked == ASKS {
            return None;
        }
        self.asked += 1;
        self.latest = Round(replica.now.0);
        pre_candidate::send_pre_votes(replica, self.latest);
        Some(replica.now + scaled(&replica.config, ASK_EVERY))
    }

    /// Answers a pre-vote. If two nodes ask because of a hint at the same time, both could stand
    /// for election, so the one with the higher id lets the other go first: then this returns the
    /// pre-candidate as a follower.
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

/// Returns when a follower that lost `leader` sends pre-votes. The followers do so one after the
/// other, in the order of their ids.
fn hinted_deadline(replica: &mut Replica, leader: NodeId) -> Time {
    let Micros(step) = scaled(&replica.config, RANK_STEP);
    let roster = Roster::new(replica.membership(), |node| replica.kind_of(node));
    let others = roster.data_voters().filter(|voter| *voter != leader);
    let rank = others.take_while(|voter| *voter < replica.id).count() as u64;
    replica.now + Micros(rank * step + replica.random.random_range(0..step.max(1)))
}

fn scaled(config: &Config, span: Micros) -> Micros {
    Micros(span.0 * config.election.0.min(USUAL_ELECTION.0) / USUAL_ELECTION.0)
}
