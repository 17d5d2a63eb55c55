//! Runs the batches that only read. Must never run one in the middle of an entry.

use bytes::Bytes;
use messages::{LogIndex, LogTime, Operation};
use states::RequestId;

use super::{Applier, AsOf, Finished, prefetch};
use crate::group::requests::pending::Requests;
use crate::machine::{MAX_PREFETCH, StateMachine};

impl<M: StateMachine> Applier<M> {
    /// Returns the next read that may run.
    pub(super) fn next_read(&self) -> Option<(LogIndex, RequestId)> {
        let (key, _) = self.reads.first_key_value()?;
        (self.is_readable_at(key.0) && !self.is_unloaded).then_some(*key)
    }

    /// Returns whether a read at this index may run.
    fn is_readable_at(&self, index: LogIndex) -> bool {
        self.progress.is_none() && index <= self.applied
    }

    pub(super) fn run_read(
        &mut self,
        requests: &Requests,
        left: &mut usize,
        now: Option<LogTime>,
        finished: &mut Vec<Finished>,
    ) -> bool {
        let Some(key) = self.next_read() else { return false };
        self.prefetch_reads(requests);
        let as_of = self.reads.remove(&key).expect("just found");
        let (id, queries) = (key.1, &requests[key.1].operations);
        finished.push(match self.read(queries, as_of, now) {
            Some(replies) => {
                *left = left.saturating_sub(queries.len().max(1));
                Finished::Read { id, replies }
            }
            None => Finished::Due { id },
        });
        true
    }

    /// Tells the machine of the next reads that may run and have a single query, unless the machine
    /// knows them already.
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

    /// Runs queries by the leader's time `now`, unless they would have to wait: for entries up to
    /// `index`, or because they ask for something that is due.
    pub fn read_at_once(
        &mut self,
        index: LogIndex,
        queries: &[Operation],
        now: LogTime,
    ) -> Option<Vec<Bytes>> {
        let may_run = self.is_readable_at(index) && !self.is_unloaded && !self.has_done_enough();
        may_run.then(|| self.read(queries, AsOf::Now, Some(now)))?
    }

    /// Returns the replies to queries, or `None` if they must wait because they ask for something
    /// that is due.
    fn read(
        &mut self,
        queries: &[Operation],
        as_of: AsOf,
        now: Option<LogTime>,
    ) -> Option<Vec<Bytes>> {
        let now = match as_of {
            AsOf::Now | AsOf::Heard => now,
            AsOf::Then(time) => Some(time),
            AsOf::Applied => None,
        };
        let now = now.map(|now| now.max(self.time));
        let waits = matches!(as_of, AsOf::Now | AsOf::Then(_));
        if waits && now.is_some_and(|now| self.is_due(queries, now)) {
            return None;
        }
        for some in queries.chunks(MAX_PREFETCH) {
            if some.len() > 1 {
                prefetch(&self.machine, some.iter().filter_map(query_of));
            }
            for operation in some {
                let reply = &mut self.replies.buffer;
                match (query_of(operation), now) {
                    (Some(query), Some(now)) => self.machine.query_at(query, now, reply),
                    (Some(query), None) if self.machine.is_typed() => {
                        self.machine.query_at(query, self.time, reply);
                    }
                    (Some(query), None) => self.machine.query(query, reply),
                    (None, _) => {}
                }
                self.replies.cut();
            }
        }
        Some(self.replies.take())
    }

    fn is_due(&self, queries: &[Operation], now: LogTime) -> bool {
        queries.iter().filter_map(query_of).any(|query| self.machine.is_due(query, now))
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
