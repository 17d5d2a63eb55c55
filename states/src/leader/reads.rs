//! Linearizable reads that do not go through the log: ReadIndex (thesis, section 6.4).
//!
//! The leader notes its commit index as the *read index*, and confirms its leadership with a round
//! of heartbeats. One round serves all reads that were waiting when it started. A read must never
//! be confirmed by a round that was sent before the read arrived, nor before this term's no-op
//! entry is committed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{LogIndex, NodeId, Round, Term};

use super::Leader;
use crate::extensions::pacing;
use crate::{Answer, Micros, Replica, RequestId, Time, quorum};

/// For how long after a follower's ReadIndex request the leader sends it each new commit index
/// immediately. A follower whose clients are blocked waiting for an element or a message sends
/// requests more often than this, so it always learns of commits without delay.
const FOLLOWING: Micros = Micros(600_000);

/// The leader's ReadIndex state: read requests that have not been answered with a read index yet,
/// and the followers that serve reads from their own state machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reads {
    /// Read requests that are waiting for the next heartbeat round to start.
    waiting: Vec<RequestId>,
    /// Batches of reads whose heartbeat round was sent but is not confirmed yet, oldest first.
    asked: VecDeque<Asked>,
    /// The followers that have requested a read index from this leader.
    readers: BTreeMap<NodeId, Reader>,
}

/// Tracks which commit index a follower needs for its reads. A follower can serve a read only once
/// it knows that the read index is committed. The leader therefore sends it an extra heartbeat,
/// instead of letting it wait for the next AppendEntries or periodic heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Reader {
    /// Whether the follower's latest ReadIndex request may still be waiting for its read index,
    /// which could then be higher than `awaited`.
    asks: bool,
    /// Until this time, the leader sends the follower each new commit index immediately.
    follows_until: Time,
    /// The commit index that the follower must learn in order to serve its reads.
    awaited: LogIndex,
    /// The commit index in the last heartbeat sent to the follower.
    told: LogIndex,
}

/// A batch of read requests that wait for a quorum to acknowledge the same heartbeat round.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Asked {
    /// The heartbeat round that confirms these reads.
    round: Round,
    /// When the heartbeat round was sent.
    at: Time,
    /// The read index: the leader's commit index when the heartbeat round was sent.
    index: LogIndex,
    requests: Vec<RequestId>,
}

impl Reads {
    /// Queues a read request for the next heartbeat round.
    pub fn wait(&mut self, id: RequestId) {
        self.waiting.push(id);
    }

    /// Returns whether any read requests are waiting for the next heartbeat round to start.
    pub fn wait_for_round(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether the rate limit allows another heartbeat round for reads to start at `now`.
    pub fn may_ask(&self, now: Time) -> bool {
        self.next_round_at().is_some_and(|at| at <= now)
    }

    /// Returns when the rate limit lets the waiting reads start a heartbeat round. Returns `None`
    /// if no timer is needed: no read is waiting, there is no delay, or an earlier round must
    /// complete first.
    pub fn deadline(&self) -> Option<Time> {
        self.next_round_at().filter(|at| self.wait_for_round() && *at > Time(0))
    }

    /// Returns the earliest time at which the rate limit allows another heartbeat round for reads,
    /// or `None` if one of the rounds in flight must complete first.
    fn next_round_at(&self) -> Option<Time> {
        pacing::next_at(self.asked.iter().map(|asked| asked.at))
    }

    /// Removes and returns the read requests that are waiting for the next heartbeat round.
    pub fn take_waiting(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.waiting)
    }

    /// Assigns all waiting reads to the heartbeat `round` sent at time `at`. Once a quorum has
    /// acknowledged that round, they are answered with `index` as their read index.
    pub fn ask(&mut self, round: Round, index: LogIndex, at: Time) {
        let requests = self.take_waiting();
        self.asked.push_back(Asked { round, at, index, requests });
    }

    /// Returns all unanswered read requests, whether or not their heartbeat round has started.
    pub fn into_requests(self) -> impl Iterator<Item = RequestId> {
        self.asked.into_iter().flat_map(|asked| asked.requests).chain(self.waiting)
    }
}

impl Leader {
    /// Returns whether to start a heartbeat round for reads: some are waiting, the rate limit
    /// allows it, and this term's no-op entry is committed. The last is needed because "a leader
    /// must have the latest information on which entries are committed" (paper, section 8).
    pub(super) fn reads_want_round(&self, replica: &Replica) -> bool {
        self.reads.wait_for_round()
            && self.reads.may_ask(replica.now)
            && replica.commit_index >= self.no_op
    }

    /// Records a ReadIndex request that `follower` sent in `term`. Returns the read index if the
    /// request itself confirms this node's leadership, or `None` if it needs a heartbeat round.
    pub(crate) fn on_question(
        &mut self,
        replica: &Replica,
        follower: NodeId,
        term: Term,
    ) -> Option<LogIndex> {
        let reader = self.reads.readers.entry(follower).or_default();
        (reader.asks, reader.follows_until) = (true, replica.now + FOLLOWING);
        self.is_confirmed_by(replica, follower, term).then_some(replica.commit_index)
    }

    /// Adds to `recipients`, the nodes about to get a heartbeat, each follower that needs a newer
    /// commit index in order to serve its reads. `starts_round` is true if a round for reads is
    /// starting, which assigns a read index to all waiting reads.
    pub(super) fn add_readers(
        &mut self,
        replica: &Replica,
        starts_round: bool,
        recipients: &mut BTreeSet<NodeId>,
    ) {
        let all_have_index = starts_round || !self.reads.wait_for_round();
        self.reads.readers.retain(|follower, reader| {
            let Some(progress) = self.progress.get(follower) else { return false };
            if reader.asks || replica.now < reader.follows_until {
                reader.awaited = replica.commit_index;
                reader.asks &= !all_have_index;
            }
            let commit = replica.commit_index.min(progress.matched());
            if reader.told < reader.awaited.min(commit) || recipients.contains(follower) {
                recipients.insert(*follower);
                reader.told = commit;
            }
            true
        });
    }

    /// Returns whether a follower's ReadIndex request can be answered without a heartbeat round.
    /// The request proves the same as a heartbeat reply: that the follower was still in this term
    /// after its reads had arrived. That is enough if the leader and this follower form a quorum,
    /// as in a cluster of three.
    fn is_confirmed_by(&self, replica: &Replica, follower: NodeId, term: Term) -> bool {
        term == replica.term()
            && replica.commit_index >= self.no_op
            && self.progress.get(&follower).is_some_and(super::Progress::counts)
            && quorum::agrees(replica.membership(), |voter| {
                voter == replica.id || voter == follower
            })
    }

    /// Answers each read whose heartbeat round a quorum has acknowledged with its read index.
    pub(super) fn confirm_reads(&mut self, replica: &mut Replica) {
        let confirmed = self.rounds.confirmed();
        while let Some(asked) = self.reads.asked.pop_front_if(|asked| asked.round <= confirmed) {
            for id in asked.requests {
                replica.answer(id, Answer::ReadAt(asked.index));
            }
        }
    }
}
