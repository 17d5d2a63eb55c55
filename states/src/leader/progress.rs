//! The replication to one follower. Must never send more because of a reply without news, or
//! messages would multiply: such replies change nothing. Must never take silence for a loss, or a
//! slow link would fill with copies: it sends a *poll*, an empty append behind the entries, and sends
//! them again only if that is refused.
//!
//! Invariant: `matched < next ≤ last + 1`.

use std::collections::VecDeque;

use messages::{AppendEntries, Level, LogIndex, LogPosition, Round};

use super::extensions::fetched::Fetched;
use super::extensions::lost_entries::Losses;
use super::extensions::readmission::Readmission;
use crate::{Replica, Time};

/// Maximum size of the entries in a probe, in bytes. A probe finds out where the logs match, so its
/// entries may well be refused.
const PROBE_BYTES: usize = 4096;

/// What a leader knows of one follower (paper, Figure 2: nextIndex and matchIndex).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    matched: LogIndex,
    next: LogIndex,
    echoed: Round,
    /// Whether the follower's disk was full by its latest heartbeat reply.
    full: bool,
    /// The highest level that the follower's program knows, and when that was last heard. `None`
    /// after a lost connection until it is heard again.
    level: Option<(Level, Time)>,
    /// Set if the follower has been recovering in this term.
    pub readmission: Option<Readmission>,
    /// When a directory of the follower that counts was last heard, or may have been.
    pub counted_at: Option<Time>,
    flow: Flow,
    pub fetched: Fetched,
    pub losses: Losses,
}

/// How entries are sent to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Flow {
    /// One append at a time, until one matches. `sent` is that append, if it has entries.
    Probe { asked: Option<Time>, sent: Option<InFlight> },
    /// Many appends in flight, without waiting for replies. Silence counts from `news`.
    Replicate { in_flight: VecDeque<InFlight>, news: Time },
    /// No entries. The log no longer has those that the follower needs, so it gets a snapshot,
    /// which covers everything up to this index.
    Snapshot { covers: LogIndex },
}

/// What to send to a follower now.
pub(super) enum Next {
    /// Nothing.
    Nothing,
    /// Entries, or a probe.
    Append(AppendEntries),
    /// An empty append behind the entries in flight.
    Poll(AppendEntries),
    /// Nothing until the entries from this index on are read from the disk.
    Fetch(LogIndex),
    /// A snapshot, which the server sends.
    Snapshot,
}

/// An append without a reply yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlight {
    previous: LogIndex,
    last: LogPosition,
    bytes: usize,
    /// Whether a poll has followed it.
    is_polled: bool,
    /// For a probe, when the first reply arrived that did not end the probe.
    first_reply: Option<Time>,
}

impl InFlight {
    /// Returns whether this is the refusal of the append, or of a poll behind it.
    fn is_refused(&self, rejected: LogIndex) -> bool {
        rejected == self.previous || (self.is_polled && rejected == self.last.index)
    }
}

impl Flow {
    /// Probes at once, or a heartbeat interval after `asked`.
    fn probe(asked: Option<Time>) -> Flow {
        Flow::Probe { asked, sent: None }
    }

    /// Returns whether entries in flight are overdue.
    fn is_late(&self) -> bool {
        matches!(self, Flow::Replicate { in_flight, .. } if in_flight.iter().any(|it| it.is_polled))
    }
}

impl Progress {
    /// Creates the state of a follower of which nothing is known, except perhaps its program's
    /// level, which counts as heard `now`.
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

    /// Begins anew with what may be another data directory of the follower.
    pub fn restart(&mut self, replica: &Replica, readmission: Option<Readmission>) {
        let new = Progress::new(replica.log.last().index.next(), None, replica.now);
        *self = Progress { readmission, level: self.level, counted_at: self.counted_at, ..new };
    }

    /// Returns whether the follower counts in quorums.
    pub fn counts(&self) -> bool {
        self.readmission.as_ref().is_none_or(Readmission::is_complete)
    }

    /// Returns the index up to which the follower's log is known to equal the leader's, and to be
    /// durable.
    pub fn matched(&self) -> LogIndex {
        self.matched
    }

    /// Returns the index up to which the follower's log counts in quorums.
    pub fn acknowledged(&self) -> LogIndex {
        if self.counts() { self.matched } else { LogIndex(0) }
    }

    /// Returns the number of appends in flight, and their size in bytes. A probe counts as one
    /// append of zero bytes.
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

    /// Returns the index after which the follower needs entries next; `None` if none are kept for
    /// it. One that is probed may only have had a slow moment, so it keeps those that take no
    /// memory, as long as it is heard.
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

    /// Returns whether all entries up to `last` that the follower lacks are under way to it, and
    /// none is overdue.
    pub fn keeps_up(&self, last: LogIndex) -> bool {
        matches!(self.flow, Flow::Replicate { .. }) && self.next > last && !self.flow.is_late()
    }

    /// Returns how many of the entries that wait for the follower its next message would hold.
    pub fn next_batch(&self, replica: &Replica) -> u64 {
        replica.log.slice(self.next, replica.config.append_bytes).count() as u64
    }

    /// Returns the newest heartbeat round that the follower echoed while it counted.
    pub fn echoed(&self) -> Round {
        self.echoed
    }

    /// Returns whether the follower's disk was full by its latest heartbeat reply.
    pub fn is_full(&self) -> bool {
        self.full
    }

    /// Returns the highest level that the follower's program knows, and when that was last heard.
    pub fn level(&self) -> Option<(Level, Time)> {
        self.level
    }

    /// Records the highest level that the follower's program knows. Returns whether that is news.
    pub fn on_level(&mut self, level: Level, now: Time) -> bool {
        let known = self.level.replace((level, now));
        known.is_none_or(|(known, _)| known != level)
    }

    /// Records that the follower echoed this round, and whether its disk is full.
    pub fn on_echo(&mut self, round: Round, full: bool) {
        if round >= self.echoed {
            self.full = full;
        }
        if self.counts() {
            self.echoed = self.echoed.max(round);
        }
    }

    /// Records that the follower has everything up to `index`. The leader's log ends at `last`.
    pub fn on_matched(&mut self, index: LogIndex, last: LogIndex, now: Time) {
        let is_news = index > self.matched || (index == self.matched && index == last);
        if is_news {
            self.losses.clear();
        }
        self.matched = self.matched.max(index);
        match &mut self.flow {
            // A probe asks for what is not known yet, while there is any: this answers something
            // older.
            Flow::Probe { .. } if !is_news => {}
            Flow::Probe { .. } => {
                self.next = self.matched.next();
                self.flow = Flow::Replicate { in_flight: VecDeque::new(), news: now };
            }
            Flow::Replicate { in_flight, news } => {
                while in_flight.pop_front_if(|it| it.last.index <= self.matched).is_some() {}
                self.next = self.next.max(self.matched.next());
                if is_news {
                    *news = now;
                }
            }
            // An append from before the snapshot has arrived after all. The snapshot is still sent.
            Flow::Snapshot { .. } => self.next = self.next.max(self.matched.next()),
        }
        self.check();
    }

    /// Records that the follower has everything up to `index`, from a snapshot or in its log.
    pub fn on_snapshotted(&mut self, index: LogIndex, now: Time) {
        // This also ends a probe, whose own acknowledgement may be no news after the snapshot.
        if index > self.matched {
            self.on_matched(index, index, now);
        }
        if let Flow::Snapshot { .. } = self.flow {
            self.next = self.matched.next();
            self.flow = Flow::Replicate { in_flight: VecDeque::new(), news: now };
        }
    }

    /// Restarts a probe if the follower has replied for an election timeout without ending the
    /// probe. Must be called after each reply to an append.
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

    /// Handles a refusal: the follower does not have the entry at `rejected` on which an append
    /// builds. `meet` is where the logs may match.
    pub fn on_mismatched(&mut self, rejected: LogIndex, meet: LogPosition, now: Time) {
        if rejected <= self.matched {
            return; // an old refusal: the follower has that entry by now
        }
        match &self.flow {
            Flow::Probe { sent, .. }
                if rejected.next() == self.next
                    || sent.as_ref().is_some_and(|probe| probe.is_refused(rejected)) =>
            {
                let next = meet.index.next().min(rejected).min(self.next);
                if next == self.next {
                    self.losses.add(now); // the probe would have matched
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

    /// Returns whether this refusal says that the follower no longer has entries that it had
    /// acknowledged. Only a reply to the present probe does: an older one may be from before the
    /// acknowledgement.
    pub fn has_forgotten(&self, rejected: LogIndex, meet: LogPosition) -> bool {
        matches!(self.flow, Flow::Probe { .. })
            && rejected == self.matched
            && rejected.next() == self.next
            && meet.index < rejected
    }

    /// Handles a lost connection. The follower is probed, since it may have restarted and then does
    /// not know how far its log matches. If appends were in flight, the probe waits for a heartbeat
    /// interval. Returns whether there were any.
    pub fn on_lost(&mut self, now: Time) -> bool {
        self.level = None;
        let was_under_way =
            matches!(&self.flow, Flow::Replicate { in_flight, .. } if !in_flight.is_empty());
        if let Flow::Replicate { .. } = self.flow {
            self.next = self.matched.next();
            self.flow = Flow::probe(was_under_way.then_some(now));
        }
        was_under_way
    }

    /// Returns what to send now, of the entries up to `end`. A follower whose program does not know
    /// the log's level gets nothing.
    pub fn next(&mut self, replica: &Replica, end: LogIndex) -> Next {
        if self.level.map_or(Level::FIRST, |(level, _)| level) < replica.log.level() {
            return Next::Nothing;
        }
        let next = self.next_entries(replica, end);
        if let Next::Nothing = next { self.poll(replica).map_or(next, Next::Poll) } else { next }
    }

    /// Returns a poll if a probe has had no reply for a heartbeat interval, or other appends for two.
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

    /// Has the next entries read. If the disk lacks them, the follower gets a snapshot as soon as
    /// one covers them.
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

    fn probe(&mut self) {
        self.next = self.matched.next();
        self.flow = Flow::probe(None);
    }

    fn check(&self) {
        assert!(self.matched < self.next, "matched < next");
    }
}
