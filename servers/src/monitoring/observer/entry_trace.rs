//! Traces one log entry on the leader, from the append to the reply.

use messages::{LogIndex, NodeId};
use states::{Micros, Time};

use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::os::clock::now;

/// Interval between two traced entries, and the maximum time for which one is traced.
const PERIOD: Micros = Micros(1_000_000);

/// The timings of one traced entry, measured from when it was appended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryTrace {
    /// The entry.
    pub index: LogIndex,
    /// For each node, the time until the leader knew that the entry was on that node's disk.
    pub synced: Vec<(NodeId, Micros)>,
    /// The time until the entry was committed, and thereby applied and answered if nothing waited
    /// before it.
    pub committed: Option<Micros>,
    begun: Time,
}

impl EntryTrace {
    /// Begins to trace an entry. Returns `None` if the previous trace began too recently.
    pub(super) fn begin(
        index: LogIndex,
        now: Time,
        before: Option<&EntryTrace>,
    ) -> Option<EntryTrace> {
        let is_due = before.is_none_or(|before| now >= before.begun + PERIOD);
        is_due.then(|| EntryTrace { index, begun: now, ..EntryTrace::default() })
    }

    /// Records the entry's progress after a turn. Returns whether the trace has ended.
    pub(super) fn advance<M: StateMachine>(&mut self, server: &Server<M>) -> bool {
        let (replica, passed) = (server.replica(), now() - self.begun);
        let mut is_everywhere = true;
        for node in replica.membership().all() {
            if self.synced.iter().any(|(known, _)| *known == node) {
                continue;
            }
            let own = (node == replica.id).then(|| replica.log().durable_index());
            match own.or_else(|| server.state().match_index(node)) >= Some(self.index) {
                true => self.synced.push((node, passed)),
                false => is_everywhere = false,
            }
        }
        if replica.commit_index() >= self.index {
            self.committed.get_or_insert(passed);
        }
        (is_everywhere && self.committed.is_some()) || passed >= PERIOD
    }
}
