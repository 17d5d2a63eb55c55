//! Runs read-only batches. Must never run one in the middle of an entry.
//!
//! A batch stops when the turn's time is used up, so that many slow queries together cannot make
//! the node look dead. What happens to the rest depends on the batch's [`Grouping`].

use bytes::Bytes;
use messages::{LogIndex, LogTime, Operation};
use states::{Log, RequestId};

use super::{Applier, FinishedRequest, prefetch};
use crate::group::requests::pending::{Grouping, Requests};
use crate::machine::typed::AT_ENTRY_TIME;
use crate::machine::{MAX_PREFETCH, StateMachine};

/// The time that a read uses to decide what is due, such as which keys have expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadTime {
    /// The leader's log time when the read runs. What is due by then must be applied first.
    Now,
    /// The leader's log time when it sent the read index. What is due by then must be applied
    /// first.
    Then(LogTime),
    /// The time of the last applied entry.
    Applied,
    /// The leader's log time as far as this node knows it. The read waits for nothing.
    Heard,
}

/// A waiting read: the index that must be applied first, and its request.
type ReadKey = (LogIndex, RequestId);

/// An atomic batch that continues in the next turn. Its replies so far are in the applier's buffer.
pub(super) struct InterruptedRead {
    key: ReadKey,
    /// Number of queries that have run.
    done: usize,
    /// The time at which all its queries run.
    time: Option<LogTime>,
}

impl<M: StateMachine> Applier<M> {
    /// Lets a request wait until the log is applied up to `index`; then its queries run.
    pub fn read_at(&mut self, index: LogIndex, id: RequestId, as_of: ReadTime) {
        self.reads.insert((index, id), as_of);
    }

    /// Forgets a read.
    pub fn forget_read(&mut self, index: LogIndex, id: RequestId) {
        self.reads.remove(&(index, id));
        if self.interrupted_read.as_ref().is_some_and(|read| read.key == (index, id)) {
            self.restart_interrupted_read();
        }
    }

    /// Discards the partial replies of an interrupted read. If the read still waits, it starts
    /// over.
    pub(super) fn restart_interrupted_read(&mut self) {
        if self.interrupted_read.take().is_some() {
            self.replies.clear();
        }
    }

    /// Returns whether a read at this index waits only because other reads are ahead of it.
    pub fn is_only_queued(&self, index: LogIndex, commit: LogIndex) -> bool {
        let is_busy_reading = self.entries_go_first || self.interrupted_read.is_some();
        !self.is_unloaded
            && self.deployment.is_trusted()
            && index <= if is_busy_reading { commit } else { self.applied }
    }

    /// Returns the time for a linearizable read that sees a leader's log up to `index`. See
    /// [`has_untracked_deadlines`](crate::machine::hooks::Scheduling::has_untracked_deadlines).
    pub fn time_of_read_at(&self, index: LogIndex, log: &Log, now: LogTime) -> LogTime {
        if index >= log.last().index || !self.machine.scheduling().has_untracked_deadlines() {
            return now;
        }
        // A read never runs at an earlier time than that of the last applied entry.
        log.time_at(index.next()).unwrap_or_default().min(now)
    }

    /// Returns the next read that may run.
    pub(super) fn next_read(&self) -> Option<ReadKey> {
        if let Some(read) = &self.interrupted_read {
            return Some(read.key);
        }
        let (key, _) = self.reads.first_key_value()?;
        self.is_readable_at(key.0).then_some(*key)
    }

    /// Returns whether a read at this index may begin.
    fn is_readable_at(&self, index: LogIndex) -> bool {
        self.progress.is_none()
            && self.interrupted_read.is_none()
            && !self.is_unloaded
            && index <= self.applied
            && !self.deployment.must_reads_wait(self.applied)
    }

    /// Runs a read, and subtracts its queries from the budget `left`. Returns `None` if the read
    /// continues in the next turn.
    pub(super) fn run_read(
        &mut self,
        key @ (_, id): ReadKey,
        log: &Log,
        requests: &Requests,
        left: &mut usize,
        now: LogTime,
    ) -> Option<FinishedRequest> {
        let (queries, grouping) = (&requests[id].operations[..], requests[id].grouping);
        *left = left.saturating_sub(queries.len().max(1));
        if let Some(read) = self.interrupted_read.take() {
            self.machine.scheduling().on_resumed();
            return self.continue_atomic_read(read, queries);
        }
        self.prefetch_reads(requests);
        let as_of = self.reads[&key];
        let time = match as_of {
            ReadTime::Now => Some(self.time_of_read_at(self.applied, log, now)),
            ReadTime::Heard => Some(now),
            ReadTime::Then(time) => Some(time),
            ReadTime::Applied => None,
        };
        let time = time.map(|time| time.max(self.time));
        let due_by = time.filter(|_| matches!(as_of, ReadTime::Now | ReadTime::Then(_)));
        let first_due = queries.iter().position(|query| self.is_due(query, due_by));
        let finished = match (grouping, first_due) {
            (Grouping::Atomic, None) => {
                return self.continue_atomic_read(InterruptedRead { key, done: 0, time }, queries);
            }
            (Grouping::Atomic, Some(_)) | (Grouping::Pipeline, Some(0)) => {
                FinishedRequest::Due { id }
            }
            (Grouping::Pipeline, _) => {
                self.run_queries(&queries[..first_due.unwrap_or(queries.len())], time);
                FinishedRequest::Read { id, replies: self.replies.take() }
            }
            (Grouping::Shared, None) if self.run_queries(queries, time) == queries.len() => {
                FinishedRequest::Read { id, replies: self.replies.take() }
            }
            (Grouping::Shared, None) => FinishedRequest::Split {
                id,
                replies: self.replies.take().into_iter().map(Some).collect(),
            },
            (Grouping::Shared, Some(_)) => {
                FinishedRequest::Split { id, replies: self.run_those_not_due(queries, time) }
            }
        };
        self.reads.remove(&key);
        Some(finished)
    }

    fn continue_atomic_read(
        &mut self,
        mut read: InterruptedRead,
        queries: &[Operation],
    ) -> Option<FinishedRequest> {
        read.done += self.run_queries(&queries[read.done..], read.time);
        if read.done < queries.len() {
            self.interrupted_read = Some(read);
            return None;
        }
        self.reads.remove(&read.key);
        Some(FinishedRequest::Read { id: read.key.1, replies: self.replies.take() })
    }

    /// Returns for each query its reply, unless it asks for something that is due or the turn has
    /// ended.
    fn run_those_not_due(
        &mut self,
        queries: &[Operation],
        time: Option<LogTime>,
    ) -> Vec<Option<Bytes>> {
        let may_run = Vec::from_iter(queries.iter().map(|query| !self.is_due(query, time)));
        let runnable = queries.iter().zip(&may_run).filter(|(_, may_run)| **may_run);
        self.run_queries(&Vec::from_iter(runnable.map(|(query, _)| query.clone())), time);
        let mut replies = self.replies.take().into_iter();
        may_run.into_iter().map(|may_run| may_run.then(|| replies.next())?).collect()
    }

    /// Lets the state machine prefetch for the next runnable single-query reads, unless it already
    /// has.
    fn prefetch_reads(&mut self, requests: &Requests) {
        if self.prefetched_reads == 0 {
            let ready = self.reads.keys().take_while(|(index, _)| *index <= self.applied);
            let singles = ready.map_while(|(_, id)| match &requests[*id].operations[..] {
                [single] => query_of(single),
                _ => None,
            });
            self.prefetched_reads = prefetch(&self.machine, singles);
        }
        self.prefetched_reads = self.prefetched_reads.saturating_sub(1);
    }

    /// Runs a query by the leader's time `now`, unless it would have to wait: for entries up to
    /// `index`, or because it asks for something that is due.
    pub fn read_at_once(
        &mut self,
        index: LogIndex,
        query: &Operation,
        now: LogTime,
    ) -> Option<Vec<Bytes>> {
        let time = Some(now.max(self.time));
        if !self.is_readable_at(index) || self.is_turn_budget_spent() || self.is_due(query, time) {
            return None;
        }
        self.run_queries(std::slice::from_ref(query), time);
        Some(self.replies.take())
    }

    /// Runs queries until the turn's time is used up, but at least one. Leaves their replies in the
    /// buffer, and returns their number.
    fn run_queries(&mut self, queries: &[Operation], time: Option<LogTime>) -> usize {
        for (done, operation) in queries.iter().enumerate() {
            if done > 0 && self.end_turn_flag.is_raised() {
                return done;
            }
            if done % MAX_PREFETCH == 0 && queries.len() > done + 1 {
                prefetch(&self.machine, queries[done..].iter().filter_map(query_of));
            }
            let reply = &mut self.replies.buffer;
            match (query_of(operation), time) {
                (Some(query), Some(_))
                    if query.starts_with(AT_ENTRY_TIME) && self.machine.scheduling().is_typed() =>
                {
                    self.machine.query_at(query, self.time, reply);
                }
                (Some(query), Some(time)) => self.machine.query_at(query, time, reply),
                (Some(query), None) if self.machine.scheduling().is_typed() => {
                    self.machine.query_at(query, self.time, reply);
                }
                (Some(query), None) => self.machine.query(query, reply),
                (None, _) => {}
            }
            self.replies.end_reply();
        }
        queries.len()
    }

    /// Returns whether an entry of this time could change the reply to a query.
    fn is_due(&self, query: &Operation, time: Option<LogTime>) -> bool {
        query_of(query).zip(time).is_some_and(|(query, time)| self.machine.is_due(query, time))
    }
}

fn query_of(operation: &Operation) -> Option<&[u8]> {
    match operation {
        Operation::Query(query) => Some(query),
        Operation::Command(_)
        | Operation::Session { .. }
        | Operation::OpenSession
        | Operation::CloseSession(_)
        | Operation::Outcome { .. } => None,
    }
}
