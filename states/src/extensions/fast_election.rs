//! Fast elections: a follower does not wait for its election timeout if it has a *hint* that the
//! leader is down. A hint is a lost connection to the leader, or a restart of the leader's process.
//!
//! A hint must never do more than make the node send pre-votes earlier. The rules for votes and
//! terms stay the same.
//!
//! Everything that differs from normal elections is in this file, so `follower` and `pre_candidate`
//! can be read without it. As long as a node gets no hint, `LeaderFailureDetector` has its default value and
//! `PreCandidate::early_pre_vote` is `None`.

use std::ops::RangeInclusive;

use messages::{MembersByKind, NodeId, PreVote, Round};
use rand::RngExt;

use crate::{
    Config, Decision, Follower, Micros, PreCandidate, Replica, Role, Space, State, Time,
    pre_candidate, voting,
};

/// The gap between the fast-election deadlines of followers that lose their leader at the same
/// time. They go in order of node id, and each adds random jitter of up to this duration.
const ELECTION_STAGGER: Micros = Micros(5_000);
/// The time between two pre-vote rounds of a fast election.
const PRE_VOTE_RETRY_INTERVAL: Micros = Micros(10_000);
/// How many pre-vote rounds a fast election tries before the node becomes a follower again.
const MAX_PRE_VOTE_ROUNDS: u32 = 5;
/// How long a follower postpones its own fast election after granting another node's pre-vote.
const DELAY_FOR_OTHER_CANDIDATE: Micros = Micros(50_000);
/// How long a follower ignores lost connections to the leader after it wrongly suspected that the
/// leader was down. Doubles with each consecutive false alarm.
const FALSE_SUSPICION_BACKOFF: Micros = Micros(1_000_000);
/// The maximum number of times that the backoff after a false alarm (`FALSE_SUSPICION_BACKOFF`) doubles.
const MAX_BACKOFF_DOUBLINGS: u32 = 6;
/// The election timeout for which this module's durations are tuned. They shrink proportionally if
/// the configured timeout is shorter, but do not grow if it is longer.
const REFERENCE_ELECTION_TIMEOUT: Micros = Micros(300_000);

/// Tracks whether a follower suspects that its leader is down, based on hints such as a lost
/// connection, and backs off after false alarms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LeaderFailureDetector {
    /// Set while the follower suspects that its leader is down.
    suspicion: Option<LeaderSuspicion>,
    /// How many times in a row the follower suspected the leader, and then heard from it again.
    consecutive_false_alarms: u32,
    /// Lost connections to the leader are ignored until this time, because of a false alarm.
    backoff_until: Time,
}

/// The state of a follower that lost its connection to the leader, and has not heard from the
/// leader since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LeaderSuspicion {
    /// The election deadline that the follower had before it suspected the leader.
    original_election_deadline: Option<Time>,
    /// Whether the follower has already postponed its fast election in favor of another candidate.
    /// It does so only once.
    has_postponed_election: bool,
}

/// The state of a pre-candidate that started early because it suspects that the leader is down. It
/// sends a few pre-vote rounds in quick succession, and reverts to its previous follower state if
/// none succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FastPreVote {
    /// The follower state to restore if the pre-vote fails.
    previous_follower_state: Follower,
    /// The number of pre-vote rounds sent so far.
    rounds_sent: u32,
    /// The first pre-vote round of this attempt. A round's number is the time at which it started,
    /// so replies to an earlier attempt are never counted.
    first_round: Round,
    /// The most recent pre-vote round of this attempt.
    latest_round: Round,
}

impl LeaderFailureDetector {
    /// Returns whether the follower suspects that its leader is down.
    pub fn suspects_leader(&self) -> bool {
        self.suspicion.is_some()
    }

    /// Returns the state to keep when the term changes. If the old leader was suspected, everything
    /// is reset. Otherwise the backoff from earlier false alarms is kept.
    pub fn carry_into_new_term(self) -> LeaderFailureDetector {
        match self.suspicion {
            Some(_) => LeaderFailureDetector::default(), // the hint was right, or does not matter any more
            None => self,
        }
    }

    /// Handles a message from the leader. If the leader was suspected to be down, that was a false
    /// alarm, so further hints are ignored for an exponentially growing time.
    pub fn on_leader_contact(&mut self, replica: &mut Replica, leader: NodeId) {
        if self.suspicion.take().is_some() {
            replica.record_decision(Decision::HeardAgain(leader));
            let Micros(backoff) =
                scale_to_election_timeout(&replica.config, FALSE_SUSPICION_BACKOFF);
            let doubled =
                Micros(backoff << self.consecutive_false_alarms.min(MAX_BACKOFF_DOUBLINGS));
            self.backoff_until = replica.now + doubled;
            self.consecutive_false_alarms = self.consecutive_false_alarms.saturating_add(1);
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
            || self.leader_failure_hints.suspicion.is_some()
            || replica.fitness.disk_space != Space::Enough
            || replica.now < self.leader_failure_hints.backoff_until
        {
            return;
        }
        replica.record_decision(Decision::Suspects(peer));
        let original_election_deadline = self.deadline;
        self.leader_failure_hints.suspicion =
            Some(LeaderSuspicion { original_election_deadline, has_postponed_election: false });
        if replica.fitness.slow_disk || replica.is_in_election_backoff(replica.now) {
            // This node would be a poor leader. It grants votes at once, but does not campaign
            // early.
            return;
        }
        let soon = fast_election_deadline(replica, peer);
        self.deadline = self.deadline.map(|usual| usual.min(soon));
    }

    /// Returns whether an election that starts at `now` is early: the follower suspects that the
    /// leader is down, and its normal election deadline has not passed yet.
    pub(crate) fn is_fast_election(&self, now: Time) -> bool {
        self.leader_failure_hints
            .suspicion
            .is_some_and(|suspicion| Some(now) < suspicion.original_election_deadline)
    }

    /// Restores the election deadline that the follower had before it suspected the leader. The
    /// suspicion itself remains.
    pub(crate) fn with_original_election_deadline(mut self) -> Follower {
        if let Some(suspicion) = self.leader_failure_hints.suspicion {
            self.deadline = suspicion.original_election_deadline;
        }
        self
    }

    /// Postpones this follower's fast election so that `other`, whose pre-vote it grants, can win
    /// without a split vote. Returns whether it did. That happens only if the election deadline was
    /// brought forward, and only once per suspicion of the leader.
    pub(crate) fn postpone_fast_election_for(
        &mut self,
        replica: &mut Replica,
        other: NodeId,
    ) -> bool {
        let (Some(suspicion), Some(deadline)) =
            (&mut self.leader_failure_hints.suspicion, self.deadline)
        else {
            return false;
        };
        let Some(usual) = suspicion.original_election_deadline.filter(|usual| deadline < *usual)
        else {
            return false;
        };
        if std::mem::replace(&mut suspicion.has_postponed_election, true) {
            return false;
        }
        replica.record_decision(Decision::MadeWay(other));
        let later = deadline.max(replica.now)
            + scale_to_election_timeout(&replica.config, DELAY_FOR_OTHER_CANDIDATE);
        self.deadline = Some(later.min(usual));
        true
    }
}

impl PreCandidate {
    /// Turns a follower that suspects that its leader is down into a pre-candidate, and sends the
    /// first round of pre-votes to all voters.
    pub(crate) fn start_fast_election(
        previous_follower_state: Follower,
        replica: &mut Replica,
    ) -> State {
        replica.record_decision(Decision::Became(Role::PreCandidate, replica.term()));
        let round = Round(replica.now.0);
        let hinted = FastPreVote {
            previous_follower_state,
            rounds_sent: 1,
            first_round: round,
            latest_round: round,
        };
        let deadline =
            replica.now + scale_to_election_timeout(&replica.config, PRE_VOTE_RETRY_INTERVAL);
        PreCandidate::start_pre_vote_round(replica, round, deadline, Some(hinted))
    }
}

impl FastPreVote {
    /// Returns the pre-vote rounds of this attempt. Replies to other rounds are stale.
    pub fn accepted_rounds(&self) -> RangeInclusive<Round> {
        self.first_round..=self.latest_round
    }

    /// Turns the pre-candidate back into the follower that it was.
    pub fn into_follower(self, replica: &mut Replica) -> Follower {
        replica.record_decision(Decision::Became(Role::Follower, replica.term()));
        self.previous_follower_state.with_original_election_deadline()
    }

    /// Sends the next round of pre-votes, and returns its deadline. Returns `None` without sending
    /// anything if all rounds are used up.
    pub fn retry_pre_vote(&mut self, replica: &mut Replica) -> Option<Time> {
        if self.rounds_sent == MAX_PRE_VOTE_ROUNDS {
            return None;
        }
        self.rounds_sent += 1;
        self.latest_round = Round(replica.now.0);
        pre_candidate::send_pre_votes(replica, self.latest_round);
        Some(replica.now + scale_to_election_timeout(&replica.config, PRE_VOTE_RETRY_INTERVAL))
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
        if !granted
            || from > replica.id
            || !self.previous_follower_state.postpone_fast_election_for(replica, from)
        {
            return None;
        }
        replica.record_decision(Decision::Became(Role::Follower, replica.term()));
        Some(self.previous_follower_state)
    }
}

/// Returns when a follower that lost its connection to `leader` starts sending pre-votes. The
/// deadlines are staggered in order of node id, to avoid split votes.
fn fast_election_deadline(replica: &mut Replica, leader: NodeId) -> Time {
    let Micros(step) = scale_to_election_timeout(&replica.config, ELECTION_STAGGER);
    let roster = MembersByKind::new(replica.membership(), |node| replica.kind_of(node));
    let others = roster.data_voters().filter(|voter| *voter != leader);
    let rank = others.take_while(|voter| *voter < replica.id).count() as u64;
    replica.now + Micros(rank * step + replica.random.random_range(0..step.max(1)))
}

/// Shrinks `span` proportionally if the election timeout is shorter than `REFERENCE_ELECTION_TIMEOUT`.
fn scale_to_election_timeout(config: &Config, span: Micros) -> Micros {
    Micros(
        span.0 * config.election.0.min(REFERENCE_ELECTION_TIMEOUT.0) / REFERENCE_ELECTION_TIMEOUT.0,
    )
}
