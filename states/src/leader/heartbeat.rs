//! Heartbeats, and the check that a quorum still follows this leader.
//!
//! Heartbeats are sent in numbered rounds, and a follower acknowledges a round by returning its
//! number. That proves that the follower still accepted this leader at the time the round was
//! *sent*. The arrival time of the reply must never be used instead: after a pause, an old reply
//! would look new.
//!
//! A round started for reads first goes only to as many followers as a quorum needs: those that
//! confirmed the last round. The others get it if these do not reply soon. Periodic heartbeats go
//! to all followers.
//!
//! Round zero is a *keep-alive* from a node whose state machine is busy, or the reply to one. It
//! proves nothing about leadership, so it confirms no read and extends no lease. It only postpones
//! stepping down, so it is safe to use its arrival time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{HeartbeatReply, Message, NodeId, Round};

use super::Leader;
use super::progress::Progress;
use crate::{Config, Decision, Micros, Replica, Time, quorum};

/// How long the leader waits for the fastest followers to acknowledge a heartbeat round for reads
/// before it sends the round to all followers.
const READ_ROUND_BROADCAST_DELAY: Micros = Micros(2_000);

/// Tracks the leader's numbered heartbeat rounds: which were sent, which a quorum has acknowledged,
/// when the next one is due, and when the leader must step down for lack of a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct HeartbeatRounds {
    /// The most recently started round.
    latest: Round,
    /// The rounds that no quorum has acknowledged yet, oldest first, each with its send time.
    unconfirmed: VecDeque<(Round, Time)>,
    /// The newest round that a quorum has acknowledged; zero if there is none yet.
    confirmed: Round,
    /// Send time of the newest round that a quorum has acknowledged. Until there is one, the time
    /// at which this leader was elected.
    confirmed_round_sent_at: Time,
    /// Arrival time of each follower's latest keep-alive (a heartbeat reply with round zero).
    keep_alive_received_at: BTreeMap<NodeId, Time>,
    /// The latest time at which a quorum is known to have been alive, counting keep-alives as well
    /// as acknowledged rounds. Used only to postpone stepping down.
    quorum_alive_at: Time,
    /// When the next periodic heartbeat is due.
    next_heartbeat: Time,
    /// When the leader steps down unless it hears from a quorum before then.
    step_down_deadline: Time,
    /// Followers that were the first to acknowledge the last confirmed round: just enough for a
    /// quorum with this node, unless one has disconnected since. Rounds for reads go to them first.
    fastest_followers: BTreeSet<NodeId>,
    /// When to send the latest round to all followers, if so far it went only to the fastest ones.
    /// `None` if it went to all of them, or if a quorum has acknowledged it.
    extend_round_to_all_at: Option<Time>,
}

impl HeartbeatRounds {
    /// Creates the heartbeat state of a newly elected leader. The first round is due immediately.
    pub fn start(now: Time) -> HeartbeatRounds {
        HeartbeatRounds {
            latest: Round(0),
            unconfirmed: VecDeque::new(),
            confirmed: Round(0),
            confirmed_round_sent_at: now,
            keep_alive_received_at: BTreeMap::new(),
            quorum_alive_at: now,
            next_heartbeat: now,
            step_down_deadline: now,
            fastest_followers: BTreeSet::new(),
            extend_round_to_all_at: None,
        }
    }

    /// Computes when the leader must step down: one election timeout after a quorum was last known
    /// to be alive.
    fn compute_step_down_deadline(&self, config: &Config) -> Time {
        self.confirmed_round_sent_at.max(self.quorum_alive_at) + config.election
    }

    /// Returns the earliest of these times: the next heartbeat is due, a round for reads must be
    /// sent to the remaining followers, or the leader must step down for lack of a quorum.
    pub fn deadline(&self) -> Time {
        let next = self.next_heartbeat.min(self.step_down_deadline);
        self.extend_round_to_all_at.map_or(next, |ask_all_at| ask_all_at.min(next))
    }

    /// Returns the send time of the newest round that a quorum has acknowledged, or `None` if no
    /// round has been acknowledged yet.
    pub fn last_confirmed_send_time(&self) -> Option<Time> {
        (self.confirmed > Round(0)).then_some(self.confirmed_round_sent_at)
    }

    /// Returns the newest heartbeat round that a quorum has acknowledged.
    pub fn confirmed(&self) -> Round {
        self.confirmed
    }

    /// Starts a new round if a periodic heartbeat is due or `for_reads` is set. Returns the
    /// followers to which the latest round must be sent now, which may be none.
    fn start_round_if_due(
        &mut self,
        replica: &Replica,
        for_reads: bool,
        now: Time,
    ) -> BTreeSet<NodeId> {
        let is_due = now >= self.next_heartbeat;
        let must_broadcast =
            self.extend_round_to_all_at.is_some_and(|ask_all_at| now >= ask_all_at);
        if for_reads || is_due {
            self.latest = Round(self.latest.0 + 1);
            self.unconfirmed.push_back((self.latest, now));
        }
        if is_due {
            self.next_heartbeat = now + replica.config.heartbeat;
        }
        if for_reads
            && !is_due
            && !must_broadcast
            && is_quorum_with_self(replica, &self.fastest_followers)
        {
            self.extend_round_to_all_at.get_or_insert(now + READ_ROUND_BROADCAST_DELAY); // later rounds must not delay it
            return self.fastest_followers.clone();
        }
        if for_reads || is_due || must_broadcast {
            self.extend_round_to_all_at = None;
            return replica.other_members().into_iter().collect();
        }
        BTreeSet::new()
    }

    /// Handles a lost connection to `peer`. If the latest round went only to the fastest followers
    /// and `peer` is one of them, it may never reply, so the round becomes due for all followers.
    pub fn on_peer_disconnected(&mut self, peer: NodeId, now: Time) {
        if self.fastest_followers.remove(&peer)
            && let Some(ask_all_at) = &mut self.extend_round_to_all_at
        {
            *ask_all_at = now;
        }
    }

    /// Returns when a follower was last known to be alive: the later of its last keep-alive and the
    /// send time of `acked_round`, the newest round that it acknowledged. That round is ignored if
    /// a quorum has already confirmed it. Returns time zero if neither is known.
    fn follower_last_alive_at(&self, follower: NodeId, acked_round: Round) -> Time {
        let sent =
            self.unconfirmed.iter().find(|(round, _)| *round == acked_round).map(|(_, at)| *at);
        sent.max(self.keep_alive_received_at.get(&follower).copied()).unwrap_or_default()
    }

    /// Records that a quorum has acknowledged `round`, unless that is already known. `fastest`
    /// computes the followers that formed this quorum.
    fn record_quorum_ack(&mut self, round: Round, fastest: impl FnOnce() -> BTreeSet<NodeId>) {
        if round <= self.confirmed {
            return;
        }
        self.confirmed = round;
        self.fastest_followers = fastest();
        while let Some((_, at)) = self.unconfirmed.pop_front_if(|(sent, _)| *sent <= round) {
            self.confirmed_round_sent_at = at;
        }
        let oldest = self.unconfirmed.front().map(|(_, sent)| *sent + READ_ROUND_BROADCAST_DELAY);
        self.extend_round_to_all_at =
            self.extend_round_to_all_at.zip(oldest).map(|(at, oldest)| at.max(oldest));
    }
}

impl Leader {
    /// Returns whether the leader is still in contact with a quorum (CheckQuorum): it is a quorum
    /// by itself, or less than an election timeout has passed since its election, since it sent a
    /// round that a quorum acknowledged, or since keep-alives showed a quorum to be alive.
    pub(crate) fn is_quorum_active(&self, replica: &Replica) -> bool {
        replica.is_quorum_alone()
            || replica.now < self.heartbeat_rounds.compute_step_down_deadline(&replica.config)
    }

    /// Returns whether a follower has responded within the last election timeout. Replies to
    /// keep-alives count too, because a leader whose state machine is busy sends nothing else.
    pub(super) fn is_responsive(&self, replica: &Replica, follower: NodeId) -> bool {
        let is_recent = |at: &Time| replica.now < *at + replica.config.election;
        self.is_recently_heard(replica, follower)
            || self.heartbeat_rounds.keep_alive_received_at.get(&follower).is_some_and(is_recent)
    }

    /// Handles a follower's heartbeat reply: records the acknowledged round and the status that the
    /// follower reports, and checks whether a quorum has now acknowledged a newer round.
    pub(super) fn on_heartbeat_reply(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        reply: &HeartbeatReply,
    ) {
        if reply.round > self.heartbeat_rounds.latest {
            replica.record_decision(Decision::Impossible(from, "an echo of a round never sent"));
            return;
        }
        if reply.round == Round(0) {
            self.on_keep_alive(replica, from);
        } else if let Some(progress) = self.progress.get_mut(&from) {
            self.extensions.on_heartbeat_reply(replica, from, reply);
            progress.on_heartbeat_reply(reply.round, reply.is_disk_full);
            if progress.record_supported_level(reply.max_feature_level, replica.now)
                && reply.max_feature_level < replica.log.level()
            {
                replica.record_decision(Decision::Outdated(from));
            }
            self.update_confirmed_round(replica); // now, because a timeout in the same turn depends on it
        }
    }

    /// Handles a keep-alive (a heartbeat reply with round zero) from a follower. Postpones stepping
    /// down if it shows that a quorum is still alive.
    fn on_keep_alive(&mut self, replica: &Replica, from: NodeId) {
        self.heartbeat_rounds.keep_alive_received_at.insert(from, replica.now);
        self.heartbeat_rounds.quorum_alive_at =
            quorum::highest_reached_by_quorum(replica.membership(), |voter| {
                match self.progress.get(&voter) {
                    Some(progress) => {
                        self.heartbeat_rounds.follower_last_alive_at(voter, progress.acked_round())
                    }
                    None if voter == replica.id => replica.now,
                    None => Time::default(),
                }
            });
        self.heartbeat_rounds.step_down_deadline =
            self.heartbeat_rounds.compute_step_down_deadline(&replica.config);
    }

    /// Schedules an immediate heartbeat to a node whose pre-vote request was rejected, so that it
    /// learns at once that there is a leader.
    pub(crate) fn schedule_heartbeat_to(&mut self, peer: NodeId) {
        self.rejected_pre_candidates_to_heartbeat.insert(peer);
    }

    /// Sends the heartbeats that are due. Starts a new round if the heartbeat interval has elapsed
    /// or reads need one.
    ///
    /// Even without a new round, the latest one is sent to nodes whose pre-vote was just rejected,
    /// and to followers whose reads wait for the commit index. Resending a round is safe, because
    /// its acknowledgement is still dated by the time at which the round started.
    pub(super) fn send_heartbeats(&mut self, replica: &mut Replica) {
        let for_reads = self.serve_reads_without_heartbeat_round(replica)
            || self.should_start_read_round(replica);
        let mut recipients = std::mem::take(&mut self.rejected_pre_candidates_to_heartbeat);
        recipients.extend(self.heartbeat_rounds.start_round_if_due(
            replica,
            for_reads,
            replica.now,
        ));
        self.add_followers_awaiting_commit(replica, for_reads, &mut recipients);
        for (peer, progress) in self.progress.iter().filter(|(peer, _)| recipients.contains(peer)) {
            // A follower may commit only entries that are known to match the leader's log.
            let commit = replica.commit_index.min(progress.match_index());
            let heartbeat = self.build_heartbeat(replica, self.heartbeat_rounds.latest, commit);
            replica.send(*peer, Message::Heartbeat(heartbeat));
        }
        if for_reads {
            self.reads.assign_waiting_to_round(
                self.heartbeat_rounds.latest,
                replica.commit_index,
                replica.now,
            );
        }
        self.update_confirmed_round(replica); // a sole voter confirms the round by itself
    }

    /// Finds the newest heartbeat round that a quorum has acknowledged, counting the leader itself,
    /// records it as confirmed, and updates the deadline for stepping down.
    pub(super) fn update_confirmed_round(&mut self, replica: &Replica) {
        let echoed = quorum::highest_reached_by_quorum(replica.membership(), |voter| {
            if voter == replica.id {
                self.heartbeat_rounds.latest
            } else {
                self.progress.get(&voter).map_or(Round(0), Progress::acked_round)
            }
        });
        self.heartbeat_rounds.record_quorum_ack(echoed, || {
            let all = self.progress.iter().filter(|(_, progress)| progress.acked_round() >= echoed);
            smallest_quorum(replica, all.map(|(peer, _)| *peer))
        });
        self.heartbeat_rounds.step_down_deadline =
            self.heartbeat_rounds.compute_step_down_deadline(&replica.config);
    }
}

/// Returns whether the nodes in `others`, together with this node, form a quorum.
fn is_quorum_with_self(replica: &Replica, others: &BTreeSet<NodeId>) -> bool {
    quorum::is_quorum(replica.membership(), |voter| voter == replica.id || others.contains(&voter))
}

/// Picks voters from `candidates`, in order, until they form a quorum together with this node.
/// Returns the picked voters.
fn smallest_quorum(
    replica: &Replica,
    candidates: impl Iterator<Item = NodeId>,
) -> BTreeSet<NodeId> {
    let mut others = BTreeSet::new();
    for peer in candidates.filter(|peer| replica.membership().is_voter(*peer)) {
        if is_quorum_with_self(replica, &others) {
            break;
        }
        others.insert(peer);
    }
    others
}
