//! Linearizable reads that do not go through the log: ReadIndex (thesis, section 6.4).
//!
//! The leader notes its commit index as the *read index*, and confirms its leadership with a round
//! of heartbeats. One round serves all reads that were waiting when it started. A read must never
//! be confirmed by a round that was sent before the read arrived, nor before this term's no-op
//! entry is committed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{LogIndex, NodeId, Round, Term};

use super::Leader;
use crate::extensions::read_pacing;
use crate::{Answer, Micros, Replica, RequestId, Time, quorum};

/// For how long after a follower's ReadIndex request the leader sends it each new commit index
/// immediately. A follower whose clients are blocked waiting for an element or a message sends
/// requests more often than this, so it always learns of commits without delay.
const COMMIT_PUSH_WINDOW_AFTER_READ: Micros = Micros(600_000);

/// The leader's ReadIndex state: read requests that have not been answered with a read index yet,
/// and the followers that serve reads from their own state machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PendingReads {
    /// Read requests that are waiting for the next heartbeat round to start.
    waiting_for_round: Vec<RequestId>,
    /// Batches of reads whose heartbeat round was sent but is not confirmed yet, oldest first.
    in_flight: VecDeque<ReadBatch>,
    /// The followers that have requested a read index from this leader, or were told of commits early.
    reading_followers: BTreeMap<NodeId, ReadingFollower>,
}

/// Tracks which commit index a follower needs for its reads. A follower can serve a read only once
/// it knows that the read index is committed. The leader therefore sends it an extra heartbeat,
/// instead of letting it wait for the next AppendEntries or periodic heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct ReadingFollower {
    /// Whether the follower's latest ReadIndex request may still be waiting for its read index,
    /// which could then be higher than `needed_commit_index`.
    has_pending_request: bool,
    /// Until this time, the leader sends the follower each new commit index immediately.
    push_commits_until: Time,
    /// The commit index that the follower must learn in order to serve its reads.
    needed_commit_index: LogIndex,
    /// The commit index in the last heartbeat sent to the follower.
    sent_commit_index: LogIndex,
}

/// A batch of read requests that wait for a quorum to acknowledge the same heartbeat round.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ReadBatch {
    /// The heartbeat round that confirms these reads.
    round: Round,
    /// When the heartbeat round was sent.
    sent_at: Time,
    /// The read index: the leader's commit index when the heartbeat round was sent.
    read_index: LogIndex,
    requests: Vec<RequestId>,
}

impl PendingReads {
    /// Queues a read request for the next heartbeat round.
    pub fn enqueue(&mut self, id: RequestId) {
        self.waiting_for_round.push(id);
    }

    /// Returns whether any read requests are waiting for the next heartbeat round to start.
    pub fn has_reads_awaiting_next_round(&self) -> bool {
        !self.waiting_for_round.is_empty()
    }

    /// Returns whether the rate limit allows another heartbeat round for reads to start at `now`.
    pub fn may_start_round(&self, now: Time) -> bool {
        self.next_round_at().is_some_and(|at| at <= now)
    }

    /// Returns when the rate limit lets the waiting reads start a heartbeat round. Returns `None`
    /// if no timer is needed: no read is waiting, there is no delay, or an earlier round must
    /// complete first.
    pub fn rate_limit_wakeup_at(&self) -> Option<Time> {
        self.next_round_at().filter(|at| self.has_reads_awaiting_next_round() && *at > Time(0))
    }

    /// Returns the earliest time at which the rate limit allows another heartbeat round for reads,
    /// or `None` if one of the rounds in flight must complete first.
    fn next_round_at(&self) -> Option<Time> {
        read_pacing::next_read_confirmation_at(self.in_flight.iter().map(|asked| asked.sent_at))
    }

    /// Removes and returns the read requests that are waiting for the next heartbeat round.
    pub fn take_waiting(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.waiting_for_round)
    }

    /// Assigns all waiting reads to the heartbeat `round` sent at time `sent_at`. Once a quorum has
    /// acknowledged that round, they are answered with `read_index` as their read index.
    pub fn assign_waiting_to_round(&mut self, round: Round, read_index: LogIndex, sent_at: Time) {
        let requests = self.take_waiting();
        self.in_flight.push_back(ReadBatch { round, sent_at, read_index, requests });
    }

    /// Forgets the reading followers that are not to be kept.
    pub fn retain_followers(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.reading_followers.retain(|follower, _| is_kept(follower));
    }

    /// Returns all unanswered read requests, whether or not their heartbeat round has started.
    pub fn into_requests(self) -> impl Iterator<Item = RequestId> {
        self.in_flight.into_iter().flat_map(|asked| asked.requests).chain(self.waiting_for_round)
    }
}

impl Leader {
    /// Returns whether to start a heartbeat round for reads: some are waiting, the rate limit
    /// allows it, and this term's no-op entry is committed. The last is needed because "a leader
    /// must have the latest information on which entries are committed" (paper, section 8).
    pub(super) fn should_start_read_round(&self, replica: &Replica) -> bool {
        self.reads.has_reads_awaiting_next_round()
            && self.reads.may_start_round(replica.now)
            && replica.commit_index >= self.no_op_index
    }

    /// Records a ReadIndex request that `follower` sent in `term`. Returns the read index if the
    /// request itself confirms this node's leadership, or `None` if it needs a heartbeat round.
    pub(crate) fn on_read_index_request(
        &mut self,
        replica: &Replica,
        follower: NodeId,
        term: Term,
    ) -> Option<LogIndex> {
        let reader = self.reads.reading_followers.entry(follower).or_default();
        (reader.has_pending_request, reader.push_commits_until) =
            (true, replica.now + COMMIT_PUSH_WINDOW_AFTER_READ);
        self.request_confirms_leadership(replica, follower, term).then_some(replica.commit_index)
    }

    /// Makes this turn send every follower the commit index, if that has advanced.
    pub(crate) fn announce_commit(&mut self, replica: &Replica) {
        for follower in self.progress.keys() {
            let until =
                &mut self.reads.reading_followers.entry(*follower).or_default().push_commits_until;
            *until = (replica.now + Micros(1)).max(*until);
        }
    }

    /// Adds to `recipients`, the nodes about to get a heartbeat, each follower that needs a newer
    /// commit index in order to serve its reads. `starts_round` is true if a round for reads is
    /// starting, which assigns a read index to all waiting reads.
    pub(super) fn add_followers_awaiting_commit(
        &mut self,
        replica: &Replica,
        starts_round: bool,
        recipients: &mut BTreeSet<NodeId>,
    ) {
        let all_have_index = starts_round || !self.reads.has_reads_awaiting_next_round();
        for (follower, reader) in &mut self.reads.reading_followers {
            let Some(progress) = self.progress.get(follower) else { continue };
            if reader.has_pending_request || replica.now < reader.push_commits_until {
                reader.needed_commit_index = replica.commit_index;
                reader.has_pending_request &= !all_have_index;
            }
            let commit = replica.commit_index.min(progress.match_index());
            if reader.sent_commit_index < reader.needed_commit_index.min(commit)
                || recipients.contains(follower)
            {
                recipients.insert(*follower);
                reader.sent_commit_index = commit;
            }
        }
    }

    /// Returns whether a follower's ReadIndex request can be answered without a heartbeat round.
    /// The request proves the same as a heartbeat reply: that the follower was still in this term
    /// after its reads had arrived. That is enough if the leader and this follower form a quorum,
    /// as in a cluster of three.
    fn request_confirms_leadership(&self, replica: &Replica, follower: NodeId, term: Term) -> bool {
        term == replica.term()
            && replica.commit_index >= self.no_op_index
            && self.progress.get(&follower).is_some_and(super::Progress::counts_towards_quorum)
            && quorum::is_quorum(replica.membership(), |voter| {
                voter == replica.id || voter == follower
            })
    }

    /// Answers each read whose heartbeat round a quorum has acknowledged with its read index.
    pub(super) fn answer_confirmed_reads(&mut self, replica: &mut Replica) {
        let confirmed = self.heartbeat_rounds.confirmed();
        while let Some(asked) = self.reads.in_flight.pop_front_if(|asked| asked.round <= confirmed)
        {
            for id in asked.requests {
                replica.answer_request(id, Answer::ReadAt(asked.read_index));
            }
        }
    }
}
