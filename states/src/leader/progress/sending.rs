//! Decides what the leader sends to one follower next: a probe, more entries, a poll for overdue
//! replies, or a snapshot. Applies flow control, and records what is in flight.

use messages::{AppendEntries, Level, LogIndex, LogPosition};

use super::{InFlightAppend, Progress, ReplicationAction, ReplicationMode};
use crate::Replica;
use crate::leader::extensions::disk_reads::DiskReadBuffer;

/// Maximum size in bytes of the entries in a probe, an AppendEntries sent to find out where the
/// logs match. It is small because the follower may well reject it.
const MAX_PROBE_BYTES: usize = 4096;

impl Progress {
    /// Decides what to send to the follower now, and records it as sent. No entry after `end` is
    /// included. A follower whose software does not support the log's feature level gets nothing.
    /// With `skips_history`, a follower that needs the first entry gets a snapshot instead.
    pub fn next_action(
        &mut self,
        replica: &Replica,
        end: LogIndex,
        skips_history: bool,
    ) -> ReplicationAction {
        if self.supported_level_and_report_time.map_or(Level::FIRST, |(level, _)| level)
            < replica.log.level()
        {
            return ReplicationAction::Nothing;
        }
        let next = self.next_entries(replica, end, skips_history);
        if let ReplicationAction::Nothing = next {
            self.empty_append_if_overdue(replica).map_or(next, ReplicationAction::EmptyAppend)
        } else {
            next
        }
    }

    /// Returns an empty AppendEntries that checks whether the entries in flight arrived, if a reply
    /// is overdue: after one heartbeat interval for a probe, or two for pipelined requests.
    fn empty_append_if_overdue(&mut self, replica: &Replica) -> Option<AppendEntries> {
        let heartbeat = replica.config.heartbeat;
        let (due, since, newest) = match &mut self.mode {
            ReplicationMode::Probe { last_sent_at, outstanding } => {
                ((*last_sent_at)? + heartbeat, last_sent_at.as_mut()?, outstanding.as_mut()?)
            }
            ReplicationMode::Replicate { in_flight, waiting_since } => {
                (*waiting_since + heartbeat + heartbeat, waiting_since, in_flight.back_mut()?)
            }
            ReplicationMode::Snapshot { .. } => return None,
        };
        if replica.now < due {
            return None;
        }
        (*since, newest.is_overdue_and_polled) = (replica.now, true);
        let previous = newest.last_entry;
        Some(AppendEntries { previous, entries: Vec::new(), commit: replica.commit_index })
    }

    /// Builds the next probe or batch of entries up to `end`, if flow control allows one. Asks for
    /// a disk read or a snapshot instead if the entries are not in memory.
    fn next_entries(
        &mut self,
        replica: &Replica,
        end: LogIndex,
        skips_history: bool,
    ) -> ReplicationAction {
        let limit = match &self.mode {
            ReplicationMode::Probe { outstanding: Some(_), .. } => {
                return ReplicationAction::Nothing;
            }
            // An empty probe is repeated at most once per heartbeat.
            ReplicationMode::Probe { last_sent_at: Some(at), .. }
                if replica.now < *at + replica.config.heartbeat =>
            {
                return ReplicationAction::Nothing;
            }
            ReplicationMode::Probe { .. } => MAX_PROBE_BYTES,
            ReplicationMode::Replicate { in_flight, .. } => {
                let bytes: usize = in_flight.iter().map(|append| append.bytes).sum();
                if self.next_index > end
                    || in_flight.len() >= replica.config.window_messages
                    || bytes >= replica.config.window_bytes
                {
                    return ReplicationAction::Nothing;
                }
                replica.config.append_bytes
            }
            ReplicationMode::Snapshot { .. } => return ReplicationAction::Nothing,
        };
        let previous_index = LogIndex(self.next_index.0 - 1);
        if skips_history && previous_index == LogIndex(0) {
            let last_included_index =
                replica.snapshot().map_or(LogIndex(0), |it| it.position.index);
            self.mode = ReplicationMode::Snapshot { last_included_index };
            return ReplicationAction::Snapshot;
        }
        let Some(previous_term) = replica.log.term_at(previous_index) else {
            let newest = replica.snapshot().expect("what the log lacks, a snapshot covers");
            self.mode = ReplicationMode::Snapshot { last_included_index: newest.position.index };
            return ReplicationAction::Snapshot;
        };
        let previous = LogPosition { term: previous_term, index: previous_index };
        let entries = if self.next_index > replica.log.last_evicted().index {
            self.fetched_entries = DiskReadBuffer::Empty;
            let entries = replica.log.entries_within_bytes(self.next_index, limit);
            entries.take_while(|entry| entry.position.index <= end).cloned().collect()
        } else if let Some(entries) = self.fetched_entries.batch_from(self.next_index, limit) {
            Vec::from_iter(entries.into_iter().take_while(|entry| entry.position.index <= end))
        } else {
            return self.fetch_from_disk(replica);
        };
        self.record_sent(replica, previous_index, &entries);
        ReplicationAction::Append(AppendEntries { previous, entries, commit: replica.commit_index })
    }

    /// Requests a disk read of the follower's next entries, unless one is pending. If an earlier
    /// read did not find them, switches to sending a snapshot as soon as one covers the next entry.
    fn fetch_from_disk(&mut self, replica: &Replica) -> ReplicationAction {
        match self.fetched_entries {
            DiskReadBuffer::Reading => ReplicationAction::Nothing,
            DiskReadBuffer::Missing(index) if index == self.next_index => {
                let last_included_index = replica.snapshot().map(|newest| newest.position.index);
                last_included_index
                    .filter(|last_included_index| *last_included_index >= index)
                    .map_or(ReplicationAction::Nothing, |last_included_index| {
                        self.mode = ReplicationMode::Snapshot { last_included_index };
                        ReplicationAction::Snapshot
                    })
            }
            DiskReadBuffer::Empty | DiskReadBuffer::Missing(_) | DiskReadBuffer::Entries(_) => {
                self.fetched_entries = DiskReadBuffer::Reading;
                ReplicationAction::FetchFromDisk(self.next_index)
            }
        }
    }

    /// Records that `entries`, which follow index `prev_log_index`, are in flight. When pipelining, also
    /// advances the next index past them.
    fn record_sent(
        &mut self,
        replica: &Replica,
        prev_log_index: LogIndex,
        entries: &[messages::Entry],
    ) {
        let (now, bytes) = (replica.now, entries.iter().map(|entry| entry.size()).sum());
        let last_entry = entries.last().map(|entry| entry.position);
        let append = last_entry.map(|last_entry| InFlightAppend {
            prev_log_index,
            last_entry,
            bytes,
            is_overdue_and_polled: false,
            first_inconclusive_reply_at: None,
        });
        match &mut self.mode {
            ReplicationMode::Probe { last_sent_at, outstanding } => {
                (*last_sent_at, *outstanding) = (Some(now), append)
            }
            ReplicationMode::Replicate { in_flight, waiting_since } => {
                if in_flight.is_empty() {
                    *waiting_since = now; // the wait for an answer begins
                }
                if let Some(append) = append {
                    self.next_index = append.last_entry.index.next();
                    in_flight.push_back(append);
                }
            }
            ReplicationMode::Snapshot { .. } => {}
        }
    }
}
