//! The leader's replication state for one follower, like etcd's `Progress`. This module handles
//! replies; `sending` decides what to send next.
//!
//! A reply that carries no new information must never cause more to be sent, or messages would
//! multiply. Nor may a missing reply be treated as a lost message, or a slow link would fill up
//! with duplicates. Instead the leader sends a *poll*, an empty AppendEntries that follows the
//! entries in flight, and resends those entries only if the follower rejects the poll.
//!
//! Invariant: match index < next index ≤ the leader's last index + 1.

mod sending;

use std::collections::VecDeque;

use messages::{AppendEntries, Level, LogIndex, LogPosition, Round};

use super::extensions::fetched::Fetched;
use super::extensions::lost_entries::Losses;
use super::extensions::readmission::Readmission;
use crate::{Replica, Time};

/// The leader's replication state for one follower: nextIndex and matchIndex (paper, Figure 2), the
/// requests in flight, and the status that the follower last reported.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// The paper's matchIndex: the follower's log is durable and equals the leader's up to here.
    matched: LogIndex,
    /// The paper's nextIndex: the index of the next entry to send to the follower.
    next: LogIndex,
    /// The newest heartbeat round that the follower acknowledged while it counted towards quorums.
    echoed: Round,
    /// Whether the follower reported a full disk in its latest heartbeat reply.
    full: bool,
    /// The highest feature level (version of the log's rules) that the follower's software
    /// supports, and when it last reported that, which also serves as the time of last contact.
    /// `None` until the first report, and again after a lost connection.
    level: Option<(Level, Time)>,
    /// How far the follower is on its way back to counting towards quorums after data loss. `None`
    /// if it has not been recovering in this term.
    pub readmission: Option<Readmission>,
    /// When the follower was last heard from, or may have been, with a data directory that counts
    /// towards quorums. The leader waits an election timeout from then before it fences
    /// (permanently excludes) that directory in favor of a replacement.
    pub counted_at: Option<Time>,
    /// Whether the follower is being probed, sent a stream of entries, or sent a snapshot.
    flow: Flow,
    /// Entries that are read from the leader's disk for this follower, as they are not in memory.
    pub fetched: Fetched,
    /// When data sent to the follower was known to be lost, since it last made progress.
    pub losses: Losses,
}

/// The mode in which the leader replicates to a follower, as in etcd's `StateType`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Flow {
    /// The leader is searching for the point where the logs match, with one AppendEntries at a
    /// time. `asked` is when the last probe or poll was sent, or when the delay before the next
    /// probe began. `sent` is the outstanding probe, if it has entries.
    Probe { asked: Option<Time>, sent: Option<InFlight> },
    /// The logs match, and the leader pipelines requests without waiting for replies. `news` is
    /// when the follower last made progress or the wait for a reply began; polls are timed from it.
    Replicate { in_flight: VecDeque<InFlight>, news: Time },
    /// The follower needs entries that the log no longer has, so it is being sent a snapshot up to
    /// index `covers`. No entries are sent meanwhile.
    Snapshot { covers: LogIndex },
}

/// The next replication step that the leader should take for a follower.
pub(super) enum Next {
    /// There is nothing to send now.
    Nothing,
    /// Send this request, which carries new entries or probes for where the logs match.
    Append(AppendEntries),
    /// Send this empty request, to find out whether the unacknowledged entries before it arrived.
    Poll(AppendEntries),
    /// Read the entries from this index on from disk, because they are no longer in memory.
    Fetch(LogIndex),
    /// Have the server send a snapshot to the follower.
    Snapshot,
}

/// An AppendEntries request that was sent to a follower and is not acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlight {
    /// Index of the entry just before the request's entries (the paper's prevLogIndex).
    previous: LogIndex,
    /// Position of the request's last entry.
    last: LogPosition,
    /// Total size of the request's entries, in bytes.
    bytes: usize,
    /// Whether the reply became overdue, so that an empty AppendEntries (a poll) was sent to check
    /// whether this request arrived.
    is_polled: bool,
    /// Used only for a probe: when the first reply arrived that did not resolve the probe. The
    /// probe is resent if replies still fail to resolve it an election timeout later.
    first_reply: Option<Time>,
}

impl InFlight {
    /// Returns whether a rejection of prevLogIndex `rejected` refers to this request, or to the
    /// empty AppendEntries (poll) that was sent after it.
    fn is_refused(&self, rejected: LogIndex) -> bool {
        rejected == self.previous || (self.is_polled && rejected == self.last.index)
    }
}

impl Flow {
    /// Returns the probing state with no probe outstanding. The next probe is sent one heartbeat
    /// interval after `delay_from`, or immediately if that is `None`.
    fn probe(delay_from: Option<Time>) -> Flow {
        Flow::Probe { asked: delay_from, sent: None }
    }

    /// Returns whether a pipelined request has been unacknowledged for so long that the leader has
    /// polled the follower about it.
    fn is_late(&self) -> bool {
        matches!(self, Flow::Replicate { in_flight, .. } if in_flight.iter().any(|it| it.is_polled))
    }
}

impl Progress {
    /// Creates the state for a follower whose log is unknown, to be probed starting at index
    /// `next`. `level` is the highest feature level that the follower supports, if known; it is
    /// recorded as reported at `now`.
    pub fn new(next: LogIndex, level: Option<Level>, now: Time) -> Progress {
        Progress {
            matched: LogIndex(0),
            next,
            echoed: Round(0),
            full: false,
            level: level.map(|level| (level, now)),
            readmission: None,
            counted_at: (next > LogIndex(1)).then_some(now),
            flow: Flow::probe(None),
            fetched: Fetched::Nothing,
            losses: Losses::default(),
        }
    }

    /// Discards what is known about the follower's log and starts probing again, because the
    /// follower may now have a different data directory. Keeps its supported feature level and its
    /// times of last contact, and stores `readmission` as its recovery state.
    pub fn restart(&mut self, replica: &Replica, readmission: Option<Readmission>) {
        let new = Progress::new(replica.log.last().index.next(), None, replica.now);
        *self = Progress { readmission, level: self.level, counted_at: self.counted_at, ..new };
    }

    /// Returns whether the follower's replies count towards quorums. They do not while it is
    /// recovering from data loss.
    pub fn counts(&self) -> bool {
        self.readmission.as_ref().is_none_or(Readmission::is_complete)
    }

    /// Returns the index up to which the follower's log is known to equal the leader's, and to be
    /// durable.
    pub fn matched(&self) -> LogIndex {
        self.matched
    }

    /// Returns the index to use for this follower when computing the commit index: its match index,
    /// or zero while it is recovering from data loss.
    pub fn acknowledged(&self) -> LogIndex {
        if self.counts() { self.matched } else { LogIndex(0) }
    }

    /// Returns the number of unacknowledged AppendEntries requests, and the size of their entries
    /// in bytes. A probe counts as one request of zero bytes.
    pub fn in_flight(&self) -> (usize, usize) {
        match &self.flow {
            Flow::Probe { asked, .. } => (usize::from(asked.is_some()), 0),
            Flow::Replicate { in_flight, .. } => {
                (in_flight.len(), in_flight.iter().map(|append| append.bytes).sum())
            }
            Flow::Snapshot { .. } => (0, 0),
        }
    }

    /// Returns whether the follower waits for a snapshot.
    pub fn needs_snapshot(&self) -> bool {
        matches!(self.flow, Flow::Snapshot { .. })
    }

    /// Returns whether the follower waits for entries or a snapshot that the leader has to read from
    /// its own disk.
    pub fn awaits_leaders_disk(&self) -> bool {
        self.needs_snapshot() || matches!(self.fetched, Fetched::Awaited)
    }

    /// Returns the index after which log compaction should retain entries for this follower, or
    /// `None` if it need not retain any.
    ///
    /// A follower that is being probed, or is unresponsive with overdue entries, may only have been
    /// slow for a moment. Its entries are retained if they have already been evicted from memory
    /// and it was heard from within an election timeout. With `pins_for_absent`, they are retained
    /// whenever the log still has them.
    pub fn needs(&self, replica: &Replica) -> Option<LogIndex> {
        let is_heard = self.level.is_some_and(|(_, at)| replica.now < at + replica.config.election);
        match &self.flow {
            Flow::Replicate { .. } if is_heard || !self.flow.is_late() => Some(self.matched),
            Flow::Probe { .. } | Flow::Replicate { .. } if replica.pins_for_absent => {
                Some(self.matched).filter(|at| *at >= replica.log.base().index)
            }
            Flow::Probe { .. } | Flow::Replicate { .. } => {
                let evicted = replica.log.base().index..replica.log.last_evicted().index;
                Some(self.matched).filter(|at| evicted.contains(at) && is_heard)
            }
            Flow::Snapshot { covers } => Some(*covers),
        }
    }

    /// Returns whether the follower is in pipelined replication, all entries up to `last` have been
    /// sent to it, and no acknowledgement is overdue.
    pub fn keeps_up(&self, last: LogIndex) -> bool {
        matches!(self.flow, Flow::Replicate { .. }) && self.next > last && !self.flow.is_late()
    }

    /// Returns how many unsent entries would fit into the next AppendEntries to this follower.
    /// Returns zero if the next entry is not in memory.
    pub fn next_batch(&self, replica: &Replica) -> u64 {
        replica.log.slice(self.next, replica.config.append_bytes).count() as u64
    }

    /// Returns the newest heartbeat round that the follower acknowledged while it counted towards
    /// quorums.
    pub fn echoed(&self) -> Round {
        self.echoed
    }

    /// Returns whether the follower reported a full disk in its latest heartbeat reply.
    pub fn is_full(&self) -> bool {
        self.full
    }

    /// Returns the highest feature level (version of the log's rules) that the follower's software
    /// supports, and when it last reported that. `None` if it has not since the connection was
    /// made.
    pub fn level(&self) -> Option<(Level, Time)> {
        self.level
    }

    /// Records the highest feature level that the follower's software supports, as reported at
    /// `now`. Returns whether the level was unknown or different before.
    pub fn on_level(&mut self, level: Level, now: Time) -> bool {
        let known = self.level.replace((level, now));
        known.is_none_or(|(known, _)| known != level)
    }

    /// Records a heartbeat reply: the round that it acknowledges, and whether the follower's disk
    /// is full. The round is ignored while the follower does not count towards quorums.
    pub fn on_echo(&mut self, round: Round, full: bool) {
        if round >= self.echoed {
            self.full = full;
        }
        if self.counts() {
            self.echoed = self.echoed.max(round);
        }
    }

    /// Handles a successful AppendEntries reply: the follower's log matches up to `index`. Advances
    /// the match index, and switches from probing to pipelining unless the reply is stale. `last`
    /// is the leader's last index.
    pub fn on_matched(&mut self, index: LogIndex, last: LogIndex, now: Time) {
        let is_progress = index > self.matched || (index == self.matched && index == last);
        if is_progress {
            self.losses.clear();
        }
        self.matched = self.matched.max(index);
        match &mut self.flow {
            // A probe covers entries beyond the match index, if there are any. So a reply that does
            // not advance the match index belongs to an older request.
            Flow::Probe { .. } if !is_progress => {}
            Flow::Probe { .. } => {
                self.next = self.matched.next();
                self.flow = Flow::Replicate { in_flight: VecDeque::new(), news: now };
            }
            Flow::Replicate { in_flight, news } => {
                while in_flight.pop_front_if(|it| it.last.index <= self.matched).is_some() {}
                self.next = self.next.max(self.matched.next());
                if is_progress {
                    *news = now;
                }
            }
            // A request sent before the snapshot has arrived after all. The snapshot is still sent.
            Flow::Snapshot { .. } => self.next = self.next.max(self.matched.next()),
        }
        self.check();
    }

    /// Handles a snapshot reply: the follower has everything up to `index`, from the snapshot or in
    /// its own log. Resumes pipelined replication if it was waiting for a snapshot.
    pub fn on_snapshotted(&mut self, index: LogIndex, now: Time) {
        // This also ends probing, because after the snapshot the probe's own acknowledgement may
        // not advance the match index, and would be ignored as stale.
        if index > self.matched {
            self.on_matched(index, index, now);
        }
        if let Flow::Snapshot { .. } = self.flow {
            self.next = self.matched.next();
            self.flow = Flow::Replicate { in_flight: VecDeque::new(), news: now };
        }
    }

    /// Lets the outstanding probe be sent again if the follower has been replying for an election
    /// timeout without any reply resolving it. Must be called after each AppendEntries reply.
    pub fn restart_stalled_probe(&mut self, replica: &Replica) {
        if let Flow::Probe { asked, sent: Some(probe) } = &mut self.flow
            && replica.now > *probe.first_reply.get_or_insert(replica.now) + replica.config.election
        {
            self.flow = Flow::probe(*asked);
        }
    }

    /// Handles a snapshot that could not be sent: the follower is probed after a heartbeat
    /// interval. Returns whether it was waiting for a snapshot.
    pub fn on_snapshot_failed(&mut self, now: Time) -> bool {
        let was_sent = matches!(self.flow, Flow::Snapshot { .. });
        if was_sent {
            self.losses.add(now);
            self.next = self.matched.next();
            self.flow = Flow::probe(Some(now));
        }
        was_sent
    }

    /// Handles a rejected AppendEntries: the follower has no matching entry at `rejected`, the
    /// request's prevLogIndex. `hint` is the last position at which the logs may match. Moves the
    /// next index back and probes from there, unless the rejection is stale.
    pub fn on_mismatched(&mut self, rejected: LogIndex, hint: LogPosition, now: Time) {
        if rejected <= self.matched {
            return; // a stale rejection: the follower has that entry by now
        }
        match &self.flow {
            Flow::Probe { sent, .. }
                if rejected.next() == self.next
                    || sent.as_ref().is_some_and(|probe| probe.is_refused(rejected)) =>
            {
                let next = hint.index.next().min(rejected).min(self.next);
                if next == self.next {
                    self.losses.add(now); // the probe was lost: it would have matched
                }
                self.next = next.max(self.matched.next());
                self.flow = Flow::probe(None);
            }
            // An append was lost on the way, so those after it could not match.
            Flow::Replicate { in_flight, .. }
                if in_flight.iter().any(|append| append.is_refused(rejected)) =>
            {
                self.losses.add(now);
                self.probe();
            }
            // A reply to an earlier probe, or to an append sent before the present probe.
            Flow::Probe { .. } | Flow::Replicate { .. } | Flow::Snapshot { .. } => {}
        }
        self.check();
    }

    /// Returns whether a rejected AppendEntries shows that the follower has lost entries that it
    /// had acknowledged. `rejected` is the request's prevLogIndex, and `hint` is where the follower
    /// says the logs may match. Only a reply to the current probe is evidence: an older rejection
    /// may predate the acknowledgement.
    pub fn has_forgotten(&self, rejected: LogIndex, hint: LogPosition) -> bool {
        matches!(self.flow, Flow::Probe { .. })
            && rejected == self.matched
            && rejected.next() == self.next
            && hint.index < rejected
    }

    /// Handles a lost connection. Pipelining falls back to probing, since the follower may have
    /// restarted and then does not know how far its log matches. If requests were in flight, the
    /// probe is delayed by a heartbeat interval. Returns whether any were in flight.
    pub fn on_lost(&mut self, now: Time) -> bool {
        self.level = None;
        let had_in_flight =
            matches!(&self.flow, Flow::Replicate { in_flight, .. } if !in_flight.is_empty());
        if let Flow::Replicate { .. } = self.flow {
            self.next = self.matched.next();
            self.flow = Flow::probe(had_in_flight.then_some(now));
        }
        had_in_flight
    }

    /// Switches to probing immediately, starting just after the match index.
    fn probe(&mut self) {
        self.next = self.matched.next();
        self.flow = Flow::probe(None);
    }

    /// Asserts that the match index is below the next index.
    fn check(&self) {
        assert!(self.matched < self.next, "matched < next");
    }
}
