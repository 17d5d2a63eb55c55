//! The follower role: responds to leaders and candidates, and starts an election when it stops
//! hearing from a leader (paper, section 5.2). Apart from that, a follower is passive and must
//! never initiate anything.

use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Entry, Heartbeat, Level, LogIndex,
    LogPosition, LogTime, Message, NodeId, Payload, RequestVote, SnapshotMeta, SnapshotReply,
};

use crate::extensions::fast_election::LeaderFailureDetector;
use crate::{Candidate, Decision, PreCandidate, Replica, Role, State, Time, extensions, voting};

/// The state of a node in the follower role: its current leader and its election timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Follower {
    /// The leader of the current term and when it was last heard from, or `None` if no leader is
    /// known.
    leader: Option<LeaderContact>,
    /// When the election timer expires. `None` if no timer is running, because this node
    /// knows no leader and is not eligible to campaign.
    pub(crate) deadline: Option<Time>,
    /// Tracks whether a lost connection suggests that the leader has failed, which triggers an
    /// early election.
    pub(crate) leader_failure_hints: LeaderFailureDetector,
}

/// A follower's most recent contact with the leader of the current term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LeaderContact {
    leader: NodeId,
    /// When the follower last received a heartbeat, entries or a snapshot chunk from the leader.
    last_heard_at: Time,
}

impl Follower {
    /// Creates a follower with no known leader, and starts its election timer if it needs one.
    pub(crate) fn new(replica: &mut Replica) -> Follower {
        replica.record_decision(Decision::Became(Role::Follower, replica.term()));
        let mut follower = Follower {
            leader: None,
            deadline: None,
            leader_failure_hints: LeaderFailureDetector::default(),
        };
        follower.reset_election_timer(replica);
        follower
    }

    /// Forgets the current leader, usually because a new term has begun. The election timer is not
    /// reset, since a new term does not prove that there is a leader. A deadline that was shortened
    /// on suspicion of the old leader's failure reverts to the regular one.
    pub(crate) fn into_leaderless(self) -> Follower {
        let leader_failure_hints = self.leader_failure_hints.carry_into_new_term();
        Follower { leader: None, leader_failure_hints, ..self.with_original_election_deadline() }
    }

    /// Returns when the election timer expires, or `None` if it is not running.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// Returns the leader of the current term, if known.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader.map(|heard| heard.leader)
    }

    /// Returns whether this follower has heard from the leader within the minimum election timeout,
    /// and has not begun to suspect a failure since then because of a lost connection.
    pub(crate) fn has_active_leader(&self, replica: &Replica) -> bool {
        !self.leader_failure_hints.suspects_leader()
            && self
                .leader
                .is_some_and(|heard| replica.now < heard.last_heard_at + replica.config.election)
    }

    /// Handles a message of the current term, and returns the next state.
    pub(crate) fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        message: Message,
    ) -> State {
        match message {
            Message::PreVote(request) => {
                if voting::answer_pre_vote(replica, from, request) {
                    self.postpone_fast_election_for(replica, from);
                }
            }
            Message::RequestVote(request) => self.on_request_vote(replica, from, request),
            Message::AppendEntries(request) => self.on_append_entries(replica, from, request),
            Message::Heartbeat(heartbeat) => self.on_heartbeat(replica, from, heartbeat),
            Message::TimeoutNow => {
                if self.leader() == Some(from) && replica.may_campaign_before_timeout() {
                    return State::Candidate(Candidate::start_election(replica, true));
                }
            }
            // Plain Raft has none of these messages.
            Message::Remind(promised) => self.on_acknowledgement_reminder(replica, from, promised),
            Message::Fenced(fence) => self.on_fenced(replica, from, fence),
            Message::Trust(trust) => self.on_readmitted(replica, from, trust),
            Message::AskForEntries(after) => self.on_peer_entries_request(replica, from, after),
            Message::LentEntries(lent) => return self.on_entries_from_peer(replica, from, lent),
            // Late replies to requests that this node sent as a candidate or leader.
            Message::PreVoteReply(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::ReplyWithGeneration(_)
            | Message::RecoveringReply(_) => {}
        }
        State::Follower(self)
    }

    /// Handles the expiry of the election timer by starting a pre-vote, if this node is eligible to
    /// campaign.
    pub(crate) fn on_timeout(self, replica: &mut Replica) -> State {
        if self.is_fast_election(replica.now) && replica.may_campaign_before_timeout() {
            return PreCandidate::start_fast_election(self, replica);
        }
        PreCandidate::start_pre_vote(replica)
    }

    /// Answers a RequestVote, and resets the election timer if the vote is granted.
    fn on_request_vote(&mut self, replica: &mut Replica, from: NodeId, request: RequestVote) {
        // "If election timeout elapses without receiving AppendEntries RPC from current leader or
        // granting vote to candidate: convert to candidate" (paper, Figure 2, followers).
        if voting::answer_request_vote(replica, from, request) {
            self.reset_election_timer(replica);
        }
    }

    /// Handles AppendEntries (paper, Figure 2): updates the log and the commit index, and queues a
    /// reply to be sent once the entries are durable. Sends no reply if the request is invalid or
    /// the disk is full.
    pub(crate) fn on_append_entries(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        mut request: AppendEntries,
    ) {
        if !self.record_leader_contact(replica, from) {
            return;
        }
        let Some(outcome) = merge_entries_into_log(replica, from, &mut request) else { return };
        if let AppendOutcome::Matched(matched) = outcome {
            replica.match_index = replica.match_index.max(matched);
            // Step 5: "set commitIndex = min(leaderCommit, index of last new entry)". Entries
            // beyond those that this request has verified may still differ from the leader's.
            replica.commit_up_to(request.commit.min(matched));
            replica.end_truncation_wait_if_caught_up(request.commit);
        }
        let reply = AppendEntriesReply { outcome };
        replica.send_when_durable(from, Message::AppendEntriesReply(reply));
    }

    /// Handles a heartbeat: resets the election timer, advances the commit index, and replies
    /// without waiting for the disk.
    pub(crate) fn on_heartbeat(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        heartbeat: Heartbeat,
    ) {
        if !self.record_leader_contact(replica, from) {
            return;
        }
        // This implementation's leaders cap the commit index at the follower's match index, but
        // other implementations may send their full commit index. So cap it here too.
        let leader_commit = heartbeat.commit;
        replica.commit_up_to(leader_commit.min(replica.match_index));
        let reply = extensions::on_heartbeat(replica, heartbeat);
        replica.send(from, Message::HeartbeatReply(reply));
        if leader_commit > replica.log.last().index {
            replica.record_decision(Decision::Lacks(from, leader_commit));
        }
    }

    /// Handles a snapshot chunk from the leader. If this node already has all entries that the
    /// snapshot covers, it acknowledges the snapshot without downloading it. Otherwise it tells the
    /// server to receive the data or, if the snapshot is `complete`, to load it into a new state
    /// machine.
    pub(crate) fn on_snapshot_part(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        meta: SnapshotMeta,
        complete: bool,
    ) {
        if meta.position.term > replica.term() {
            replica.record_decision(Decision::Impossible(
                from,
                "a snapshot of a later term than its sender's",
            ));
            return;
        }
        if !self.record_leader_contact(replica, from) {
            return;
        }
        if replica.has_entries_up_to(meta.position) {
            // The leader has applied the entries that its snapshot covers, so they are committed.
            replica.match_index = replica.match_index.max(meta.position.index);
            replica.commit_up_to(meta.position.index);
            self.acknowledge_snapshot(replica, &meta);
        } else if complete {
            replica.effects.snapshot_to_load_into_new_machine = Some(meta);
        } else {
            replica.effects.incoming_snapshots_to_accept.push((from, meta.position));
        }
    }

    /// Installs a snapshot that the server has loaded, unless the log has caught up in the
    /// meantime, and acknowledges it to the leader.
    pub(crate) fn on_snapshot_restored(&mut self, replica: &mut Replica, meta: SnapshotMeta) {
        replica.on_snapshot_restored(meta.clone());
        self.acknowledge_snapshot(replica, &meta);
    }

    /// Acknowledges to the leader, if one is known, that this node has everything that the snapshot
    /// covers. The reply is sent once pending writes are durable.
    fn acknowledge_snapshot(&self, replica: &mut Replica, meta: &SnapshotMeta) {
        if let Some(leader) = self.leader() {
            let reply = SnapshotReply { position: meta.position };
            replica.send_when_durable(leader, Message::SnapshotReply(reply));
        }
    }

    /// Records contact with `from` as the leader of the current term, and resets the election
    /// timer. Returns false if a different node is already known to lead this term, in which case
    /// the message must be ignored.
    fn record_leader_contact(&mut self, replica: &mut Replica, from: NodeId) -> bool {
        if self.leader().is_some_and(|leader| leader != from) {
            replica.record_decision(Decision::Impossible(from, "two leaders in one term"));
            return false;
        }
        self.leader = Some(LeaderContact { leader: from, last_heard_at: replica.now });
        self.leader_failure_hints.on_leader_contact(replica, from);
        self.reset_election_timer(replica);
        true
    }

    /// Starts the election timer if it is not running but should be, for example because this node
    /// has just become a voter.
    pub(crate) fn ensure_election_timer(&mut self, replica: &mut Replica) {
        if self.deadline.is_none() {
            self.reset_election_timer(replica);
        }
    }

    /// Resets the election timer to a new random timeout, or stops it if this node needs none.
    pub(crate) fn reset_election_timer(&mut self, replica: &mut Replica) {
        let has_timer = extensions::has_election_timer(replica, self.leader.is_some());
        self.deadline = has_timer.then(|| replica.random_election_deadline());
    }
}

/// Merges the entries of an AppendEntries request into the log: checks that the previous entry
/// matches, truncates conflicting entries, and appends the new ones, which are moved out of
/// `request`. These are steps 2 to 4 of the AppendEntries receiver (paper, Figure 2); step 1 is
/// `reject_stale_request` in `terms`.
///
/// Returns the outcome to report to the sender, or `None` if the request must be dropped because it
/// violates the protocol or the disk has no space for it.
pub(crate) fn merge_entries_into_log(
    replica: &mut Replica,
    from: NodeId,
    request: &mut AppendEntries,
) -> Option<AppendOutcome> {
    if let Err(why) = validate_append_entries(replica, request) {
        replica.record_decision(Decision::Impossible(from, why));
        return None;
    }
    let matched = LogIndex(request.previous.index.0 + request.entries.len() as u64);
    if let Err(why) = skip_compacted_entries(replica.log.base(), request) {
        replica.record_decision(Decision::Impossible(from, why));
        return None;
    }
    if matched < replica.log.base().index {
        return Some(AppendOutcome::Matched(matched));
    }
    // Step 2: "Reply false if log doesn't contain an entry at prevLogIndex whose term matches
    // prevLogTerm".
    if !replica.log.contains_position(request.previous) {
        replica.record_decision(Decision::Mismatched(from, request.previous));
        return Some(AppendOutcome::Mismatched {
            rejected: request.previous.index,
            try_at: replica.log.last_possible_match(request.previous),
        });
    }
    let existing = request
        .entries
        .iter()
        .take_while(|entry| replica.log.contains_position(entry.position))
        .count();
    let new = &request.entries[existing..];
    if !new.iter().all(|entry| replica.has_room_for(&entry.payload)) {
        replica.record_decision(Decision::NoSpace); // drop the request, as if the network had lost it
        return None;
    }
    if let Some(first) = new.first() {
        let last = replica.log.last().index;
        let previous_time = replica.log.time_at(LogIndex(first.position.index.0 - 1));
        if previous_time.is_some_and(|time| first.time < time) {
            replica.record_decision(Decision::Impossible(
                from,
                "log time decreases along the entries",
            ));
            return None;
        }
        if first.position.index <= last {
            // Step 3: "If an existing entry conflicts with a new one (same index but different
            // terms), delete the existing entry and all that follow it". Only a conflict truncates
            // the log, never a request that merely ends before the log does.
            if first.position.index <= replica.commit_index {
                replica.record_decision(Decision::Impossible(from, Decision::TWO_PASTS));
                return None;
            }
            replica.record_decision(Decision::Truncated(first.position));
            replica.log.truncate(first.position.index);
        }
        // Step 4: "Append any new entries not already in the log".
        request.entries.drain(existing..).for_each(|entry| replica.log.append(entry));
        replica.start_recovery_if_fenced(replica.log.latest_fence_index(replica.id));
    }
    Some(AppendOutcome::Matched(matched))
}

/// Removes the entries up to `base`, which this node has already compacted, from the front of the
/// request. They are committed, so the leader's entries are the same (paper, section 5.4). Fails if
/// the request has a different term at `base`.
fn skip_compacted_entries(
    base: LogPosition,
    request: &mut AppendEntries,
) -> Result<(), &'static str> {
    let Some(covered) = base.index.0.checked_sub(request.previous.index.0) else { return Ok(()) };
    let covered = usize::try_from(covered).unwrap_or(usize::MAX).min(request.entries.len());
    if let Some(last) = request.entries.drain(..covered).next_back() {
        request.previous = last.position;
    }
    if request.previous.index == base.index && request.previous.term != base.term {
        return Err(Decision::TWO_PASTS);
    }
    Ok(())
}

/// Validates an AppendEntries request: its entries must follow `previous` without a gap, their
/// terms and timestamps must never decrease, no term may exceed the leader's, and no entry may
/// raise the cluster's level beyond what this software supports. Returns a description of the first
/// violation.
fn validate_append_entries(replica: &Replica, request: &AppendEntries) -> Result<(), &'static str> {
    let mut last = request.previous;
    let mut time = LogTime(0);
    if last.term > replica.term() {
        return Err("an append builds on a later term than its sender's");
    }
    for Entry { position, time: entry_time, payload } in &request.entries {
        if matches!(payload, Payload::RaiseLevel(level) if *level > Level::NEWEST) {
            return Err("an entry raises the level beyond what this program knows");
        }
        if last.index.0.checked_add(1) != Some(position.index.0) {
            return Err("a gap between entries");
        }
        if position.term < last.term || position.term > replica.term() {
            return Err("terms decrease along the entries, or pass their leader's");
        }
        if *entry_time < time {
            return Err("log time decreases along the entries");
        }
        (last, time) = (*position, *entry_time);
    }
    Ok(())
}
