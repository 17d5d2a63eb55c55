//! Linearizable reads that do not enter the log: ReadIndex (thesis, section 6.4). One round of
//! heartbeats serves all reads that waited when it started. Must never answer a read because of a
//! round that was sent before the read arrived, nor before this term's no-op entry is committed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{LogIndex, NodeId, Round, Term};

use super::Leader;
use crate::extensions::pacing;
use crate::{Answer, Micros, Replica, RequestId, Time, quorum};

/// Time after a follower's question in which it is told of each commit at once. A node whose clients
/// wait for an element or a message asks more often than that.
const FOLLOWING: Micros = Micros(600_000);

/// Reads that have no index yet, and followers that run reads themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reads {
    waiting: Vec<RequestId>,
    /// Reads whose round was sent, oldest round first.
    asked: VecDeque<Asked>,
    readers: BTreeMap<NodeId, Reader>,
}

/// A follower that has asked for an index. It can run its reads only when it knows that index to be
/// committed, which it would otherwise learn from the next append or the next regular heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Reader {
    /// Whether its last question may still get a higher index than `awaited`.
    asks: bool,
    /// Until when it is told of each commit.
    follows_until: Time,
    awaited: LogIndex,
    /// The commit index in its last heartbeat.
    told: LogIndex,
}

/// The reads that one round serves.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Asked {
    round: Round,
    at: Time,
    index: LogIndex,
    requests: Vec<RequestId>,
}

impl Reads {
    /// Lets a read wait for the next round.
    pub fn wait(&mut self, id: RequestId) {
        self.waiting.push(id);
    }

    /// Returns whether some reads wait for the next round.
    pub fn wait_for_round(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether another round may be sent for reads.
    pub fn may_ask(&self, now: Time) -> bool {
        self.next_round_at().is_some_and(|at| at <= now)
    }

    /// Returns when the reads that wait behind other rounds get their own.
    pub fn deadline(&self) -> Option<Time> {
        self.next_round_at().filter(|at| self.wait_for_round() && *at > Time(0))
    }

    fn next_round_at(&self) -> Option<Time> {
        pacing::next_at(self.asked.iter().map(|asked| asked.at))
    }

    /// Returns the reads that wait for the next round, which they no longer need.
    pub fn take_waiting(&mut self) -> Vec<RequestId> {
        std::mem::take(&mut self.waiting)
    }

    /// Assigns all waiting reads to this round. They can run at `index` once a quorum has echoed
    /// it.
    pub fn ask(&mut self, round: Round, index: LogIndex, at: Time) {
        let requests = self.take_waiting();
        self.asked.push_back(Asked { round, at, index, requests });
    }

    /// Returns all reads that have no index yet.
    pub fn into_requests(self) -> impl Iterator<Item = RequestId> {
        self.asked.into_iter().flat_map(|asked| asked.requests).chain(self.waiting)
    }
}

impl Leader {
    /// Returns whether to start a round for reads: some wait, few rounds are under way, and the
    /// leader knows what is committed. "a leader must have the latest information on which entries
    /// are committed" (paper, section 8).
    pub(super) fn reads_want_round(&self, replica: &Replica) -> bool {
        self.reads.wait_for_round()
            && self.reads.may_ask(replica.now)
            && replica.commit_index >= self.no_op
    }

    /// Notes that a follower asks for an index. Returns it, if its reads need no round.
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

    /// Adds the followers whose reads wait for a commit index to those that get a heartbeat in this
    /// turn. `opens_round` says that all waiting reads get their index now.
    pub(super) fn add_readers(
        &mut self,
        replica: &Replica,
        opens_round: bool,
        receivers: &mut BTreeSet<NodeId>,
    ) {
        let all_have_index = opens_round || !self.reads.wait_for_round();
        self.reads.readers.retain(|follower, reader| {
            let Some(progress) = self.progress.get(follower) else { return false };
            if reader.asks || replica.now < reader.follows_until {
                reader.awaited = replica.commit_index;
                reader.asks &= !all_have_index;
            }
            let commit = replica.commit_index.min(progress.matched());
            if reader.told < reader.awaited.min(commit) || receivers.contains(follower) {
                receivers.insert(*follower);
                reader.told = commit;
            }
            true
        });
    }

    /// Returns whether a follower's reads need no round. Its question proves what its echo would:
    /// that it was still in this term after the reads had arrived. In a cluster of three, that
    /// makes a quorum.
    fn is_confirmed_by(&self, replica: &Replica, follower: NodeId, term: Term) -> bool {
        term == replica.term()
            && replica.commit_index >= self.no_op
            && self.progress.get(&follower).is_some_and(super::Progress::counts)
            && quorum::agrees(replica.membership(), |voter| {
                voter == replica.id || voter == follower
            })
    }

    /// Answers the reads whose round a quorum has echoed.
    pub(super) fn confirm_reads(&mut self, replica: &mut Replica) {
        let confirmed = self.rounds.confirmed();
        while let Some(asked) = self.reads.asked.pop_front_if(|asked| asked.round <= confirmed) {
            for id in asked.requests {
                replica.answer(id, Answer::ReadAt(asked.index));
            }
        }
    }
}
