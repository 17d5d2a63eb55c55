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

use super::extensions::disk_reads::DiskReadBuffer;
use super::extensions::lost_entries::ReplicationLosses;
use super::extensions::readmission::Readmission;
use crate::{Replica, Time};

/// The leader's replication state for one follower: nextIndex and matchIndex (paper, Figure 2), the
/// requests in flight, and the status that the follower last reported.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// The paper's matchIndex: the follower's log is durable and equals the leader's up to here.
    match_index: LogIndex,
    /// The paper's nextIndex: the index of the next entry to send to the follower.
    next_index: LogIndex,
    /// The newest heartbeat round that the follower acknowledged while it counted towards quorums.
    acked_round: Round,
    /// Whether the follower reported a full disk in its latest heartbeat reply.
    disk_full: bool,
    /// The highest feature level (version of the log's rules) that the follower's software
    /// supports, and when it last reported that, which also serves as the time of last contact.
    /// `None` until the first report, and again after a lost connection.
    supported_level_and_report_time: Option<(Level, Time)>,
    /// How far the follower is on its way back to counting towards quorums after data loss. `None`
    /// if it has not been recovering in this term.
    pub readmission: Option<Readmission>,
    /// When the follower was last heard from, or may have been, with a data directory that counts
    /// towards quorums. The leader waits an election timeout from then before it fences
    /// (permanently excludes) that directory in favor of a replacement.
    pub last_contact_while_counted_at: Option<Time>,
    /// Whether the follower is being probed, sent a stream of entries, or sent a snapshot.
    mode: ReplicationMode,
    /// Entries that are read from the leader's disk for this follower, as they are not in memory.
    pub fetched_entries: DiskReadBuffer,
    /// When data sent to the follower was known to be lost, since it last made progress.
    pub losses_since_last_progress: ReplicationLosses,
}

/// The mode in which the leader replicates to a follower, as in etcd's `StateType`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ReplicationMode {
    /// The leader is searching for the point where the logs match, with one AppendEntries at a
    /// time. `last_sent_at` is when the last probe or poll was sent, or when the delay before the next
    /// probe began. `outstanding` is the outstanding probe, if it has entries.
    Probe { last_sent_at: Option<Time>, outstanding: Option<InFlightAppend> },
    /// The logs match, and the leader pipelines requests without waiting for replies. `waiting_since` is
    /// when the follower last made progress or the wait for a reply began; polls are timed from it.
    Replicate { in_flight: VecDeque<InFlightAppend>, waiting_since: Time },
    /// The follower is empty or needs entries that the log no longer has, so it is being sent a
    /// snapshot up to at least `last_included_index`. No entries are sent meanwhile.
    Snapshot { last_included_index: LogIndex },
}

/// The next replication step that the leader should take for a follower.
pub(super) enum ReplicationAction {
    /// There is nothing to send now.
    Nothing,
    /// Send this request, which carries new entries or probes for where the logs match.
    Append(AppendEntries),
    /// Send this empty request, to find out whether the unacknowledged entries before it arrived.
    EmptyAppend(AppendEntries),
    /// Read the entries from this index on from disk, because they are no longer in memory.
    FetchFromDisk(LogIndex),
    /// Have the server send a snapshot to the follower.
    Snapshot,
}

/// An AppendEntries request that was sent to a follower and is not acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlightAppend {
    /// Index of the entry just before the request's entries (the paper's prevLogIndex).
    prev_log_index: LogIndex,
    /// Position of the request's last entry.
    last_entry: LogPosition,
    /// Total size of the request's entries, in bytes.
    bytes: usize,
    /// Whether the reply became overdue, so that an empty AppendEntries (a poll) was sent to check
    /// whether this request arrived.
    is_overdue_and_polled: bool,
    /// Used only for a probe: when the first reply arrived that did not resolve the probe. The
    /// probe is resent if replies still fail to resolve it an election timeout later.
    first_inconclusive_reply_at: Option<Time>,
}

impl InFlightAppend {
    /// Returns whether a rejection of prevLogIndex `rejected` refers to this request, or to the
    /// empty AppendEntries (poll) that was sent after it.
    fn matches_rejection(&self, rejected: LogIndex) -> bool {
        rejected == self.prev_log_index
            || (self.is_overdue_and_polled && rejected == self.last_entry.index)
    }
}

impl ReplicationMode {
    /// Returns the probing state with no probe outstanding. The next probe is sent one heartbeat
    /// interval after `delay_from`, or immediately if that is `None`.
    fn new_probe_delayed_from(delay_from: Option<Time>) -> ReplicationMode {
        ReplicationMode::Probe { last_sent_at: delay_from, outstanding: None }
    }

    /// Returns whether a pipelined request has been unacknowledged for so long that the leader has
    /// polled the follower about it.
    fn has_overdue_append(&self) -> bool {
        matches!(self, ReplicationMode::Replicate { in_flight, .. } if in_flight.iter().any(|it| it.is_overdue_and_polled))
    }
}

impl Progress {
    /// Creates the state for a follower whose log is unknown, to be probed starting at index
    /// `next_index`. `level` is the highest feature level that the follower supports, if known; it is
    /// recorded as reported at `now`.
    pub fn new(next_index: LogIndex, level: Option<Level>, now: Time) -> Progress {
        Progress {
            match_index: LogIndex(0),
            next_index,
            acked_round: Round(0),
            disk_full: false,
            supported_level_and_report_time: level.map(|level| (level, now)),
            readmission: None,
            last_contact_while_counted_at: (next_index > LogIndex(1)).then_some(now),
            mode: ReplicationMode::new_probe_delayed_from(None),
            fetched_entries: DiskReadBuffer::Empty,
            losses_since_last_progress: ReplicationLosses::default(),
        }
    }

    /// Discards what is known about the follower's log and starts probing again, because the
    /// follower may now have a different data directory. Keeps its supported feature level and its
    /// times of last contact, and stores `readmission` as its recovery state.
    pub fn reset_replication_state(&mut self, replica: &Replica, readmission: Option<Readmission>) {
        let new = Progress::new(replica.log.last().index.next(), None, replica.now);
        *self = Progress {
            readmission,
            supported_level_and_report_time: self.supported_level_and_report_time,
            last_contact_while_counted_at: self.last_contact_while_counted_at,
            ..new
        };
    }

    /// Returns whether the follower's replies count towards quorums. They do not while it is
    /// recovering from data loss.
    pub fn counts_towards_quorum(&self) -> bool {
        self.readmission.as_ref().is_none_or(Readmission::is_complete)
    }

    /// Returns the index up to which the follower's log is known to equal the leader's, and to be
    /// durable.
    pub fn match_index(&self) -> LogIndex {
        self.match_index
    }

    /// Returns the index to use for this follower when computing the commit index: its match index,
    /// or zero while it is recovering from data loss.
    pub fn quorum_match_index(&self) -> LogIndex {
        if self.counts_towards_quorum() { self.match_index } else { LogIndex(0) }
    }

    /// Returns the number of unacknowledged AppendEntries requests, and the size of their entries
    /// in bytes. A probe counts as one request of zero bytes.
    pub fn in_flight_count_and_bytes(&self) -> (usize, usize) {
        match &self.mode {
            ReplicationMode::Probe { last_sent_at, .. } => (usize::from(last_sent_at.is_some()), 0),
            ReplicationMode::Replicate { in_flight, .. } => {
                (in_flight.len(), in_flight.iter().map(|append| append.bytes).sum())
            }
            ReplicationMode::Snapshot { .. } => (0, 0),
        }
    }

    /// Returns whether the follower waits for a snapshot.
    pub fn needs_snapshot(&self) -> bool {
        matches!(self.mode, ReplicationMode::Snapshot { .. })
    }

    /// Returns whether the follower waits for entries or a snapshot that the leader has to read from
    /// its own disk.
    pub fn is_waiting_for_leader_disk_read(&self) -> bool {
        self.needs_snapshot() || matches!(self.fetched_entries, DiskReadBuffer::Reading)
    }

    /// Returns the index after which log compaction should retain entries for this follower, or
    /// `None` if it need not retain any.
    ///
    /// A follower that is being probed, or is unresponsive with overdue entries, may only have been
    /// slow for a moment. Its entries are retained if they have already been evicted from memory
    /// and it was heard from within an election timeout. With `retains_log_for_offline_followers`, they are retained
    /// whenever the log still has them.
    pub fn log_retention_index(&self, replica: &Replica) -> Option<LogIndex> {
        let is_heard = self
            .supported_level_and_report_time
            .is_some_and(|(_, at)| replica.now < at + replica.config.election);
        match &self.mode {
            ReplicationMode::Replicate { .. } if is_heard || !self.mode.has_overdue_append() => {
                Some(self.match_index)
            }
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate { .. }
                if replica.retains_log_for_offline_followers =>
            {
                Some(self.match_index).filter(|at| *at >= replica.log.base().index)
            }
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate { .. } => {
                let evicted = replica.log.base().index..replica.log.last_evicted().index;
                Some(self.match_index).filter(|at| evicted.contains(at) && is_heard)
            }
            ReplicationMode::Snapshot { last_included_index } => Some(*last_included_index),
        }
    }

    /// Returns whether the follower is in pipelined replication, all entries up to `last` have been
    /// sent to it, and no acknowledgement is overdue.
    pub fn is_pipelined_through(&self, last: LogIndex) -> bool {
        matches!(self.mode, ReplicationMode::Replicate { .. })
            && self.next_index > last
            && !self.mode.has_overdue_append()
    }

    /// Returns how many unsent entries would fit into the next AppendEntries to this follower.
    /// Returns zero if the next entry is not in memory.
    pub fn next_append_entry_count(&self, replica: &Replica) -> u64 {
        replica.log.entries_within_bytes(self.next_index, replica.config.append_bytes).count()
            as u64
    }

    /// Returns the newest heartbeat round that the follower acknowledged while it counted towards
    /// quorums.
    pub fn acked_round(&self) -> Round {
        self.acked_round
    }

    /// Returns whether the follower reported a full disk in its latest heartbeat reply.
    pub fn is_disk_full(&self) -> bool {
        self.disk_full
    }

    /// Returns the highest feature level (version of the log's rules) that the follower's software
    /// supports, and when it last reported that. `None` if it has not since the connection was
    /// made.
    pub fn supported_level_and_report_time(&self) -> Option<(Level, Time)> {
        self.supported_level_and_report_time
    }

    /// Records the highest feature level that the follower's software supports, as reported at
    /// `now`. Returns whether the level was unknown or different before.
    pub fn record_supported_level(&mut self, level: Level, now: Time) -> bool {
        let known = self.supported_level_and_report_time.replace((level, now));
        known.is_none_or(|(known, _)| known != level)
    }

    /// Records a heartbeat reply: the round that it acknowledges, and whether the follower's disk
    /// is full. The round is ignored while the follower does not count towards quorums.
    pub fn on_heartbeat_reply(&mut self, round: Round, full: bool) {
        if round >= self.acked_round {
            self.disk_full = full;
        }
        if self.counts_towards_quorum() {
            self.acked_round = self.acked_round.max(round);
        }
    }

    /// Handles a successful AppendEntries reply: the follower's log matches up to `index`. Advances
    /// the match index, and switches from probing to pipelining unless the reply is stale. `last`
    /// is the leader's last index.
    pub fn on_append_accepted(&mut self, index: LogIndex, last: LogIndex, now: Time) {
        let is_progress = index > self.match_index || (index == self.match_index && index == last);
        if is_progress {
            self.losses_since_last_progress.clear();
        }
        self.match_index = self.match_index.max(index);
        match &mut self.mode {
            // A probe covers entries beyond the match index, if there are any. So a reply that does
            // not advance the match index belongs to an older request.
            ReplicationMode::Probe { .. } if !is_progress => {}
            ReplicationMode::Probe { .. } => {
                self.next_index = self.match_index.next();
                self.mode =
                    ReplicationMode::Replicate { in_flight: VecDeque::new(), waiting_since: now };
            }
            ReplicationMode::Replicate { in_flight, waiting_since } => {
                while in_flight.pop_front_if(|it| it.last_entry.index <= self.match_index).is_some()
                {
                }
                self.next_index = self.next_index.max(self.match_index.next());
                if is_progress {
                    *waiting_since = now;
                }
            }
            // A request sent before the snapshot has arrived after all. The snapshot is still sent.
            ReplicationMode::Snapshot { .. } => {
                self.next_index = self.next_index.max(self.match_index.next())
            }
        }
        self.assert_invariant();
    }

    /// Handles a snapshot reply: the follower has everything up to `index`, from the snapshot or in
    /// its own log. Resumes pipelined replication if it was waiting for a snapshot.
    pub fn on_snapshot_reply(&mut self, index: LogIndex, now: Time) {
        // This also ends probing, because after the snapshot the probe's own acknowledgement may
        // not advance the match index, and would be ignored as stale.
        if index > self.match_index {
            self.on_append_accepted(index, index, now);
        }
        if let ReplicationMode::Snapshot { .. } = self.mode {
            self.next_index = self.match_index.next();
            self.mode =
                ReplicationMode::Replicate { in_flight: VecDeque::new(), waiting_since: now };
        }
    }

    /// Lets the outstanding probe be sent again if the follower has been replying for an election
    /// timeout without any reply resolving it. Must be called after each AppendEntries reply.
    pub fn allow_probe_resend_if_stalled(&mut self, replica: &Replica) {
        if let ReplicationMode::Probe { last_sent_at, outstanding: Some(probe) } = &mut self.mode
            && replica.now
                > *probe.first_inconclusive_reply_at.get_or_insert(replica.now)
                    + replica.config.election
        {
            self.mode = ReplicationMode::new_probe_delayed_from(*last_sent_at);
        }
    }

    /// Handles a snapshot that could not be sent: the follower is probed after a heartbeat
    /// interval. Returns whether it was waiting for a snapshot.
    pub fn on_snapshot_failed(&mut self, now: Time) -> bool {
        let was_sent = matches!(self.mode, ReplicationMode::Snapshot { .. });
        if was_sent {
            self.losses_since_last_progress.record_loss(now);
            self.next_index = self.match_index.next();
            self.mode = ReplicationMode::new_probe_delayed_from(Some(now));
        }
        was_sent
    }

    /// Handles a rejected AppendEntries: the follower has no matching entry at `rejected`, the
    /// request's prevLogIndex. `hint` is the last position at which the logs may match. Moves the
    /// next index back and probes from there, unless the rejection is stale.
    pub fn on_append_rejected(&mut self, rejected: LogIndex, hint: LogPosition, now: Time) {
        if rejected <= self.match_index {
            return; // a stale rejection: the follower has that entry by now
        }
        match &self.mode {
            ReplicationMode::Probe { outstanding, .. }
                if rejected.next() == self.next_index
                    || outstanding
                        .as_ref()
                        .is_some_and(|probe| probe.matches_rejection(rejected)) =>
            {
                let next = hint.index.next().min(rejected).min(self.next_index);
                if next == self.next_index {
                    self.losses_since_last_progress.record_loss(now); // the probe was lost: it would have matched
                }
                self.next_index = next.max(self.match_index.next());
                self.mode = ReplicationMode::new_probe_delayed_from(None);
            }
            // An append was lost on the way, so those after it could not match.
            ReplicationMode::Replicate { in_flight, .. }
                if in_flight.iter().any(|append| append.matches_rejection(rejected)) =>
            {
                self.losses_since_last_progress.record_loss(now);
                self.become_probe();
            }
            // A reply to an earlier probe, or to an append sent before the present probe.
            ReplicationMode::Probe { .. }
            | ReplicationMode::Replicate { .. }
            | ReplicationMode::Snapshot { .. } => {}
        }
        self.assert_invariant();
    }

    /// Returns whether a rejected AppendEntries shows that the follower has lost entries that it
    /// had acknowledged. `rejected` is the request's prevLogIndex, and `hint` is where the follower
    /// says the logs may match. Only a reply to the current probe is evidence: an older rejection
    /// may predate the acknowledgement.
    pub fn has_lost_acked_entries(&self, rejected: LogIndex, hint: LogPosition) -> bool {
        matches!(self.mode, ReplicationMode::Probe { .. })
            && rejected == self.match_index
            && rejected.next() == self.next_index
            && hint.index < rejected
    }

    /// Handles a lost connection. Pipelining falls back to probing, since the follower may have
    /// restarted and then does not know how far its log matches. If requests were in flight, the
    /// probe is delayed by a heartbeat interval. Returns whether any were in flight.
    pub fn on_disconnected(&mut self, now: Time) -> bool {
        self.supported_level_and_report_time = None;
        let had_in_flight = matches!(&self.mode, ReplicationMode::Replicate { in_flight, .. } if !in_flight.is_empty());
        if let ReplicationMode::Replicate { .. } = self.mode {
            self.next_index = self.match_index.next();
            self.mode = ReplicationMode::new_probe_delayed_from(had_in_flight.then_some(now));
        }
        had_in_flight
    }

    /// Switches to probing immediately, starting just after the match index.
    fn become_probe(&mut self) {
        self.next_index = self.match_index.next();
        self.mode = ReplicationMode::new_probe_delayed_from(None);
    }

    /// Asserts that the match index is below the next index.
    fn assert_invariant(&self) {
        assert!(self.match_index < self.next_index, "matched < next");
    }
}
