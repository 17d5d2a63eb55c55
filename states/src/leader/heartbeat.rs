//! Rounds of heartbeats. An echo of a round proves that a follower still followed this leader when
//! the round was *sent*. Must never use the time at which an echo arrived: after a pause, an old
//! echo would look new.
//!
//! A round for reads first asks only as many followers as a quorum needs, those that confirmed the
//! last round. The others are asked if these do not answer soon. Regular heartbeats go to all.
//!
//! Round zero is a *sign of life* from a node whose state machine is busy, or the echo of one. It
//! proves nothing, so it serves no read and no lease. It only puts off stepping down, and so may
//! count from its arrival.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{HeartbeatReply, Message, NodeId, Round};

use super::Leader;
use super::progress::Progress;
use crate::{Config, Decision, Micros, Replica, Time, quorum};

/// Time after which a round for reads also asks the followers that it left out.
const TIMEOUT: Micros = Micros(2_000);

/// The rounds sent, and the newest one that a quorum echoed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Rounds {
    latest: Round,
    /// Rounds that no quorum has echoed yet, with the times at which they were sent.
    sent: VecDeque<(Round, Time)>,
    confirmed: Round,
    /// Time when the confirmed round was sent; before the first one, the time of the election.
    quorum_at: Time,
    /// When each follower's last sign of life arrived.
    signs: BTreeMap<NodeId, Time>,
    /// When a quorum was last alive, if signs of life count like echoes.
    alive_at: Time,
    next_heartbeat: Time,
    step_down: Time,
    /// Followers that confirmed that round: with this node just enough for a quorum, unless a
    /// connection was lost since.
    fastest: BTreeSet<NodeId>,
    /// Time when the latest round also goes to the followers that it left out; `None` if there are
    /// none, or if a quorum has echoed it.
    ask_all_at: Option<Time>,
}

impl Rounds {
    /// Creates the state of a new leader, for which the first round is due at once.
    pub fn start(now: Time) -> Rounds {
        Rounds {
            latest: Round(0),
            sent: VecDeque::new(),
            confirmed: Round(0),
            quorum_at: now,
            signs: BTreeMap::new(),
            alive_at: now,
            next_heartbeat: now,
            step_down: now,
            fastest: BTreeSet::new(),
            ask_all_at: None,
        }
    }

    /// Returns when the leader steps down unless a quorum echoes another round.
    fn step_down_at(&self, config: &Config) -> Time {
        self.quorum_at.max(self.alive_at) + config.election
    }

    /// Returns when the next heartbeat is due, a round has to go to more followers, or the leader
    /// has to step down because no quorum answers.
    pub fn deadline(&self) -> Time {
        let next = self.next_heartbeat.min(self.step_down);
        self.ask_all_at.map_or(next, |ask_all_at| ask_all_at.min(next))
    }

    /// Returns when the newest round was sent that a quorum echoed; `None` before the first.
    pub fn quorum_sent(&self) -> Option<Time> {
        (self.confirmed > Round(0)).then_some(self.quorum_at)
    }

    /// Returns the newest round that a quorum echoed.
    pub fn confirmed(&self) -> Round {
        self.confirmed
    }

    /// Starts a round if a heartbeat is due or reads need one. Returns the followers to which the
    /// latest round must be sent now.
    fn open_if_due(&mut self, replica: &Replica, for_reads: bool, now: Time) -> BTreeSet<NodeId> {
        let is_due = now >= self.next_heartbeat;
        let widens = self.ask_all_at.is_some_and(|ask_all_at| now >= ask_all_at);
        if for_reads || is_due {
            self.latest = Round(self.latest.0 + 1);
            self.sent.push_back((self.latest, now));
        }
        if is_due {
            self.next_heartbeat = now + replica.config.heartbeat;
        }
        if for_reads && !is_due && !widens && make_quorum(replica, &self.fastest) {
            self.ask_all_at.get_or_insert(now + TIMEOUT); // later rounds must not put it off
            return self.fastest.clone();
        }
        if for_reads || is_due || widens {
            self.ask_all_at = None;
            return replica.followers().into_iter().collect();
        }
        BTreeSet::new()
    }

    /// Handles a lost connection. If the latest round was sent to this peer, it may never answer,
    /// so the others are asked at once.
    pub fn on_lost(&mut self, peer: NodeId, now: Time) {
        if self.fastest.remove(&peer)
            && let Some(ask_all_at) = &mut self.ask_all_at
        {
            *ask_all_at = now;
        }
    }

    /// Returns when a follower that has echoed this round was last known to be alive, as far as no
    /// quorum has confirmed that.
    fn last_alive(&self, follower: NodeId, echoed: Round) -> Time {
        let sent = self.sent.iter().find(|(round, _)| *round == echoed).map(|(_, at)| *at);
        sent.max(self.signs.get(&follower).copied()).unwrap_or_default()
    }

    fn confirm(&mut self, round: Round, echoed: impl FnOnce() -> BTreeSet<NodeId>) {
        if round <= self.confirmed {
            return;
        }
        self.confirmed = round;
        self.fastest = echoed();
        while let Some((_, at)) = self.sent.pop_front_if(|(sent, _)| *sent <= round) {
            self.quorum_at = at;
        }
        let oldest = self.sent.front().map(|(_, sent)| *sent + TIMEOUT);
        self.ask_all_at = self.ask_all_at.zip(oldest).map(|(at, oldest)| at.max(oldest));
    }
}

impl Leader {
    /// Returns whether a quorum echoed a round that was sent within the last election timeout.
    pub(crate) fn hears_quorum(&self, replica: &Replica) -> bool {
        replica.is_quorum_alone() || replica.now < self.rounds.step_down_at(&replica.config)
    }

    /// Returns whether a follower has answered within an election timeout. Signs of life count, since
    /// a leader that is busy sends nothing else.
    pub(super) fn is_answering(&self, replica: &Replica, follower: NodeId) -> bool {
        let is_recent = |at: &Time| replica.now < *at + replica.config.election;
        self.hears(replica, follower) || self.rounds.signs.get(&follower).is_some_and(is_recent)
    }

    pub(super) fn on_heartbeat_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: &HeartbeatReply,
    ) {
        if reply.round > self.rounds.latest {
            replica.decide(Decision::Impossible(from, "an echo of a round never sent"));
            return;
        }
        if reply.round == Round(0) {
            self.on_sign_of_life(replica, from);
        } else if let Some(progress) = self.progress.get_mut(&from) {
            self.extensions.on_heartbeat_reply(replica, from, reply);
            progress.on_echo(reply.round, reply.full);
            if progress.on_level(reply.level, replica.now) && reply.level < replica.log.level() {
                replica.decide(Decision::Outdated(from));
            }
            self.count_echoes(replica); // now, because a timeout in the same turn depends on it
        }
    }

    fn on_sign_of_life(&mut self, replica: &Replica, from: NodeId) {
        self.rounds.signs.insert(from, replica.now);
        self.rounds.alive_at =
            quorum::reached(replica.membership(), |voter| match self.progress.get(&voter) {
                Some(progress) => self.rounds.last_alive(voter, progress.echoed()),
                None if voter == replica.id => replica.now,
                None => Time::default(),
            });
        self.rounds.step_down = self.rounds.step_down_at(&replica.config);
    }

    /// Has a heartbeat sent to a node whose pre-vote was refused, so that it knows at once that
    /// there is a leader.
    pub(crate) fn reassure(&mut self, peer: NodeId) {
        self.reassured.insert(peer);
    }

    /// Sends heartbeats. Starts a round if a heartbeat is due or reads need one. Nodes in
    /// `reassured`, and those that wait for the commit index, get the latest round in any case;
    /// repeating it does not change what its echo proves.
    pub(super) fn beat(&mut self, replica: &mut Replica) {
        let for_reads = self.serve_reads_early(replica) || self.reads_want_round(replica);
        let mut asked = std::mem::take(&mut self.reassured);
        asked.extend(self.rounds.open_if_due(replica, for_reads, replica.now));
        self.add_readers(replica, for_reads, &mut asked);
        for (peer, progress) in self.progress.iter().filter(|(peer, _)| asked.contains(peer)) {
            // A follower may commit only what it is known to hold.
            let commit = replica.commit_index.min(progress.matched());
            let heartbeat = self.heartbeat(replica, self.rounds.latest, commit);
            replica.send(*peer, Message::Heartbeat(heartbeat));
        }
        if for_reads {
            self.reads.ask(self.rounds.latest, replica.commit_index, replica.now);
        }
        self.count_echoes(replica); // its own included, which is all that a sole voter needs
    }

    pub(super) fn count_echoes(&mut self, replica: &Replica) {
        let echoed = quorum::reached(replica.membership(), |voter| {
            if voter == replica.id {
                self.rounds.latest
            } else {
                self.progress.get(&voter).map_or(Round(0), Progress::echoed)
            }
        });
        self.rounds.confirm(echoed, || {
            let all = self.progress.iter().filter(|(_, progress)| progress.echoed() >= echoed);
            smallest_quorum(replica, all.map(|(peer, _)| *peer))
        });
        self.rounds.step_down = self.rounds.step_down_at(&replica.config);
    }
}

/// Returns whether these nodes and this one are a quorum.
fn make_quorum(replica: &Replica, others: &BTreeSet<NodeId>) -> bool {
    quorum::agrees(replica.membership(), |voter| voter == replica.id || others.contains(&voter))
}

/// Returns the first voters among these nodes, as many as are a quorum together with this one.
fn smallest_quorum(replica: &Replica, all: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let mut others = BTreeSet::new();
    for peer in all.filter(|peer| replica.membership().is_voter(*peer)) {
        if make_quorum(replica, &others) {
            break;
        }
        others.insert(peer);
    }
    others
}
