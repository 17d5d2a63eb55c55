//! Decides what the leader sends to one follower next: a probe, more entries, a poll for overdue
//! replies, or a snapshot. Applies flow control, and records what is in flight.

use messages::{AppendEntries, Level, LogIndex, LogPosition};

use super::{Flow, InFlight, Next, Progress};
use crate::Replica;
use crate::leader::extensions::fetched::Fetched;

/// Maximum size in bytes of the entries in a probe, an AppendEntries sent to find out where the
/// logs match. It is small because the follower may well reject it.
const PROBE_BYTES: usize = 4096;

impl Progress {
    /// Decides what to send to the follower now, and records it as sent. No entry after `end` is
    /// included. A follower whose software does not support the log's feature level gets nothing.
    pub fn next_action(&mut self, replica: &Replica, end: LogIndex) -> Next {
        if self.level.map_or(Level::FIRST, |(level, _)| level) < replica.log.level() {
            return Next::Nothing;
        }
        let next = self.next_entries(replica, end);
        if let Next::Nothing = next { self.poll(replica).map_or(next, Next::Poll) } else { next }
    }

    /// Returns an empty AppendEntries that checks whether the entries in flight arrived, if a reply
    /// is overdue: after one heartbeat interval for a probe, or two for pipelined requests.
    fn poll(&mut self, replica: &Replica) -> Option<AppendEntries> {
        let heartbeat = replica.config.heartbeat;
        let (due, since, newest) = match &mut self.flow {
            Flow::Probe { asked, sent } => ((*asked)? + heartbeat, asked.as_mut()?, sent.as_mut()?),
            Flow::Replicate { in_flight, news } => {
                (*news + heartbeat + heartbeat, news, in_flight.back_mut()?)
            }
            Flow::Snapshot { .. } => return None,
        };
        if replica.now < due {
            return None;
        }
        (*since, newest.is_polled) = (replica.now, true);
        let previous = newest.last;
        Some(AppendEntries { previous, entries: Vec::new(), commit: replica.commit_index })
    }

    /// Builds the next probe or batch of entries up to `end`, if flow control allows one. Asks for
    /// a disk read or a snapshot instead if the entries are not in memory.
    fn next_entries(&mut self, replica: &Replica, end: LogIndex) -> Next {
        let limit = match &self.flow {
            Flow::Probe { sent: Some(_), .. } => return Next::Nothing,
            // An empty probe is repeated at most once per heartbeat.
            Flow::Probe { asked: Some(at), .. } if replica.now < *at + replica.config.heartbeat => {
                return Next::Nothing;
            }
            Flow::Probe { .. } => PROBE_BYTES,
            Flow::Replicate { in_flight, .. } => {
                let bytes: usize = in_flight.iter().map(|append| append.bytes).sum();
                if self.next > end
                    || in_flight.len() >= replica.config.window_messages
                    || bytes >= replica.config.window_bytes
                {
                    return Next::Nothing;
                }
                replica.config.append_bytes
            }
            Flow::Snapshot { .. } => return Next::Nothing,
        };
        let previous_index = LogIndex(self.next.0 - 1);
        let Some(previous_term) = replica.log.term_at(previous_index) else {
            let newest = replica.snapshot().expect("what the log lacks, a snapshot covers");
            self.flow = Flow::Snapshot { covers: newest.position.index };
            return Next::Snapshot;
        };
        let previous = LogPosition { term: previous_term, index: previous_index };
        let entries = if self.next > replica.log.last_evicted().index {
            self.fetched = Fetched::Nothing;
            let entries = replica.log.slice(self.next, limit);
            entries.take_while(|entry| entry.position.index <= end).cloned().collect()
        } else if let Some(entries) = self.fetched.slice(self.next, limit) {
            Vec::from_iter(entries.into_iter().take_while(|entry| entry.position.index <= end))
        } else {
            return self.fetch(replica);
        };
        self.note_sent(replica, previous_index, &entries);
        Next::Append(AppendEntries { previous, entries, commit: replica.commit_index })
    }

    /// Requests a disk read of the follower's next entries, unless one is pending. If an earlier
    /// read did not find them, switches to sending a snapshot as soon as one covers the next entry.
    fn fetch(&mut self, replica: &Replica) -> Next {
        match self.fetched {
            Fetched::Awaited => Next::Nothing,
            Fetched::Missing(index) if index == self.next => {
                let covers = replica.snapshot().map(|newest| newest.position.index);
                covers.filter(|covers| *covers >= index).map_or(Next::Nothing, |covers| {
                    self.flow = Flow::Snapshot { covers };
                    Next::Snapshot
                })
            }
            Fetched::Nothing | Fetched::Missing(_) | Fetched::Entries(_) => {
                self.fetched = Fetched::Awaited;
                Next::Fetch(self.next)
            }
        }
    }

    /// Records that `entries`, which follow index `previous`, are in flight. When pipelining, also
    /// advances the next index past them.
    fn note_sent(&mut self, replica: &Replica, previous: LogIndex, entries: &[messages::Entry]) {
        let (now, bytes) = (replica.now, entries.iter().map(|entry| entry.size()).sum());
        let last = entries.last().map(|entry| entry.position);
        let append = last.map(|last| InFlight {
            previous,
            last,
            bytes,
            is_polled: false,
            first_reply: None,
        });
        match &mut self.flow {
            Flow::Probe { asked, sent } => (*asked, *sent) = (Some(now), append),
            Flow::Replicate { in_flight, news } => {
                if in_flight.is_empty() {
                    *news = now; // the wait for an answer begins
                }
                if let Some(append) = append {
                    self.next = append.last.index.next();
                    in_flight.push_back(append);
                }
            }
            Flow::Snapshot { .. } => {}
        }
    }
}
