//! The follower: answers leaders and candidates, and starts an election when it hears no leader
//! (paper, section 5.2). Must never start anything else by itself.

use messages::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Entry, Heartbeat, Level, LogIndex,
    LogPosition, LogTime, Message, NodeId, Payload, RequestVote, SnapshotMeta, SnapshotReply,
};

use crate::extensions::fast_election::Hints;
use crate::{Candidate, Decision, PreCandidate, Replica, Role, State, Time, extensions, voting};

/// Facts that only a follower needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Follower {
    leader: Option<Heard>,
    /// Time when the follower starts an election if it hears no leader; `None` on most nodes that
    /// may not stand.
    pub(crate) deadline: Option<Time>,
    pub(crate) hints: Hints,
}

/// The leader of the present term, and when it was heard last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Heard {
    leader: NodeId,
    at: Time,
}

impl Follower {
    /// Creates a follower that knows no leader.
    pub(crate) fn new(replica: &mut Replica) -> Follower {
        replica.decide(Decision::Became(Role::Follower, replica.term()));
        let mut follower = Follower { leader: None, deadline: None, hints: Hints::default() };
        follower.put_off_election(replica);
        follower
    }

    /// Turns this follower into one of a new term, whose leader it does not know yet. A new term
    /// does not prove that there is a leader, so the follower keeps its deadline, but not one that
    /// a hint about the old leader has set.
    pub(crate) fn into_leaderless(self) -> Follower {
        let hints = self.hints.in_new_term();
        Follower { leader: None, hints, ..self.with_usual_deadline() }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader.map(|heard| heard.leader)
    }

    /// Returns whether a leader was heard within the minimum election timeout, and no hint since
    /// then says that it is gone.
    pub(crate) fn hears_leader(&self, replica: &Replica) -> bool {
        !self.hints.suspects_leader()
            && self.leader.is_some_and(|heard| replica.now < heard.at + replica.config.election)
    }

    pub(crate) fn on_message(
        mut self,
        replica: &mut Replica,
        from: NodeId,
        message: Message,
    ) -> State {
        match message {
            Message::PreVote(request) => {
                if voting::answer_pre_vote(replica, from, request) {
                    self.yield_to(replica, from);
                }
            }
            Message::RequestVote(request) => self.on_request_vote(replica, from, request),
            Message::AppendEntries(request) => self.on_append_entries(replica, from, request),
            Message::Heartbeat(heartbeat) => self.on_heartbeat(replica, from, heartbeat),
            Message::TimeoutNow => {
                if self.leader() == Some(from) && replica.may_stand_early() {
                    return State::Candidate(Candidate::stand(replica, true));
                }
            }
            // Plain Raft has none of these messages.
            Message::Remind(promised) => self.on_remind(replica, from, promised),
            Message::Fenced(fence) => self.on_fenced(replica, from, fence),
            Message::Trust(trust) => self.on_trust(replica, from, trust),
            Message::AskForEntries(after) => self.on_ask_for_entries(replica, from, after),
            Message::LentEntries(lent) => return self.on_lent_entries(replica, from, lent),
            // Answers to a candidacy or leadership that this node has left.
            Message::PreVoteReply(_)
            | Message::RequestVoteReply(_)
            | Message::AppendEntriesReply(_)
            | Message::HeartbeatReply(_)
            | Message::SnapshotReply(_)
            | Message::Stamped(_)
            | Message::Recovering(_) => {}
        }
        State::Follower(self)
    }

    pub(crate) fn on_timeout(self, replica: &mut Replica) -> State {
        if self.stands_on_hint(replica.now) && replica.may_stand_early() {
            return PreCandidate::probe_on_hint(self, replica);
        }
        PreCandidate::probe(replica)
    }

    fn on_request_vote(&mut self, replica: &mut Replica, from: NodeId, request: RequestVote) {
        // "If election timeout elapses without receiving AppendEntries RPC from current leader or
        // granting vote to candidate: convert to candidate" (paper, Figure 2, followers).
        if voting::answer_request_vote(replica, from, request) {
            self.put_off_election(replica);
        }
    }

    pub(crate) fn on_append_entries(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        mut request: AppendEntries,
    ) {
        if !self.note_leader(replica, from) {
            return;
        }
        let Some(outcome) = splice(replica, from, &mut request) else { return };
        if let AppendOutcome::Matched(matched) = outcome {
            replica.matched = replica.matched.max(matched);
            // Step 5: "set commitIndex = min(leaderCommit, index of last new entry)", so only what
            // this message proved to match.
            replica.commit(request.commit.min(matched));
            replica.note_caught_up(request.commit);
        }
        let reply = AppendEntriesReply { outcome };
        replica.promise(from, Message::AppendEntriesReply(reply));
    }

    pub(crate) fn on_heartbeat(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        heartbeat: Heartbeat,
    ) {
        if !self.note_leader(replica, from) {
            return;
        }
        // Our own leaders tell no more than they know to match here; others may tell all that is
        // committed.
        let leader_commit = heartbeat.commit;
        replica.commit(leader_commit.min(replica.matched));
        let reply = extensions::on_heartbeat(replica, heartbeat);
        replica.send(from, Message::HeartbeatReply(reply));
        if leader_commit > replica.log.last().index {
            replica.decide(Decision::Lacks(from, leader_commit));
        }
    }

    /// Handles a part of a snapshot from the leader. Asks for the data, has the complete snapshot
    /// restored, or promises that this node already has what the snapshot covers.
    pub(crate) fn on_snapshot_part(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        meta: SnapshotMeta,
        complete: bool,
    ) {
        if meta.position.term > replica.term() {
            replica
                .decide(Decision::Impossible(from, "a snapshot of a later term than its sender's"));
            return;
        }
        if !self.note_leader(replica, from) {
            return;
        }
        if replica.holds_up_to(meta.position) {
            // The leader has applied what its snapshot covers, so that is committed.
            replica.matched = replica.matched.max(meta.position.index);
            replica.commit(meta.position.index);
            self.promise_snapshotted(replica, &meta);
        } else if complete {
            replica.effects.restore = Some(meta);
        } else {
            replica.effects.receive.push((from, meta.position));
        }
    }

    pub(crate) fn on_snapshot_restored(&mut self, replica: &mut Replica, meta: SnapshotMeta) {
        replica.on_restored(meta.clone());
        self.promise_snapshotted(replica, &meta);
    }

    /// Promises the leader, if one is known, that this node has everything that the snapshot
    /// covers.
    fn promise_snapshotted(&self, replica: &mut Replica, meta: &SnapshotMeta) {
        if let Some(leader) = self.leader() {
            let reply = SnapshotReply { position: meta.position };
            replica.promise(leader, Message::SnapshotReply(reply));
        }
    }

    /// Records that the leader of this term was heard. Returns false if another node already leads
    /// the term.
    fn note_leader(&mut self, replica: &mut Replica, from: NodeId) -> bool {
        if self.leader().is_some_and(|leader| leader != from) {
            replica.decide(Decision::Impossible(from, "two leaders in one term"));
            return false;
        }
        self.leader = Some(Heard { leader: from, at: replica.now });
        self.hints.on_leader(replica, from);
        self.put_off_election(replica);
        true
    }

    /// Starts the election timeout of a node that was not allowed to stand so far.
    pub(crate) fn ensure_deadline(&mut self, replica: &mut Replica) {
        if self.deadline.is_none() {
            self.put_off_election(replica);
        }
    }

    pub(crate) fn put_off_election(&mut self, replica: &mut Replica) {
        let times_out = extensions::has_election_timer(replica, self.leader.is_some());
        self.deadline = times_out.then(|| replica.election_deadline());
    }
}

/// Makes the log equal to the leader's up to the request's last entry, and takes the appended
/// entries out of the request. These are steps 2 to 4 of the receiver of AppendEntries (paper,
/// Figure 2); step 1 is `answer_older_term` in `terms`. Returns `None` for a request that no
/// correct leader sends, and for one that does not fit on the disk.
pub(crate) fn splice(
    replica: &mut Replica,
    from: NodeId,
    request: &mut AppendEntries,
) -> Option<AppendOutcome> {
    if let Err(why) = check(replica, request) {
        replica.decide(Decision::Impossible(from, why));
        return None;
    }
    let matched = LogIndex(request.previous.index.0 + request.entries.len() as u64);
    if let Err(why) = skip_covered(replica.log.base(), request) {
        replica.decide(Decision::Impossible(from, why));
        return None;
    }
    if matched < replica.log.base().index {
        return Some(AppendOutcome::Matched(matched));
    }
    // Step 2: "Reply false if log doesn't contain an entry at prevLogIndex whose term matches
    // prevLogTerm".
    if !replica.log.holds(request.previous) {
        replica.decide(Decision::Mismatched(from, request.previous));
        return Some(AppendOutcome::Mismatched {
            rejected: request.previous.index,
            try_at: replica.log.last_not_above(request.previous),
        });
    }
    let held = request.entries.iter().take_while(|entry| replica.log.holds(entry.position)).count();
    let new = &request.entries[held..];
    if !new.iter().all(|entry| replica.has_room_for(&entry.payload)) {
        replica.decide(Decision::NoSpace); // as if it had been lost on the way
        return None;
    }
    if let Some(first) = new.first() {
        let last = replica.log.last().index;
        let before = replica.log.time_at(LogIndex(first.position.index.0 - 1));
        if before.is_some_and(|time| first.time < time) {
            replica.decide(Decision::Impossible(from, "log time decreases along the entries"));
            return None;
        }
        if first.position.index <= last {
            // Step 3: "If an existing entry conflicts with a new one (same index but different
            // terms), delete the existing entry and all that follow it". Never because a message is
            // merely shorter than the log.
            if first.position.index <= replica.commit_index {
                replica.decide(Decision::Impossible(from, Decision::TWO_PASTS));
                return None;
            }
            replica.decide(Decision::Truncated(first.position));
            replica.log.truncate(first.position.index);
        }
        // Step 4: "Append any new entries not already in the log".
        request.entries.drain(held..).for_each(|entry| replica.log.append(entry));
        replica.on_fence(replica.log.fence(replica.id));
    }
    Some(AppendOutcome::Matched(matched))
}

/// Removes the entries that a snapshot of this node covers from the request. They are committed, so
/// the leader has the same ones (paper, section 5.4).
fn skip_covered(base: LogPosition, request: &mut AppendEntries) -> Result<(), &'static str> {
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

/// Checks what holds for every request of a correct leader: entries follow `previous` without a
/// gap, terms and log times never decrease, and no term is above the leader's.
fn check(replica: &Replica, request: &AppendEntries) -> Result<(), &'static str> {
    let mut last = request.previous;
    let mut time = LogTime(0);
    if last.term > replica.term() {
        return Err("an append builds on a later term than its sender's");
    }
    for Entry { position, time: entry_time, payload } in &request.entries {
        if matches!(payload, Payload::Level(level) if *level > Level::NEWEST) {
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
