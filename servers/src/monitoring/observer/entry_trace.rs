//! One entry of the log, as its leader sees it go from the append to the reply.

use messages::{LogIndex, NodeId};
use states::{Micros, Time};

use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::os::clock::now;

/// Time from one entry that is followed to the next, and for which one is followed at most.
const PERIOD: Micros = Micros(1_000_000);

/// The times since an entry was appended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trail {
    /// The entry.
    pub index: LogIndex,
    /// Until the leader knew that the entry was on the disks of these nodes.
    pub synced: Vec<(NodeId, Micros)>,
    /// Until the entry was committed, and thereby applied and answered if nothing waited before it.
    pub committed: Option<Micros>,
    begun: Time,
}

impl Trail {
    /// Returns `None` if the trail before is too young.
    pub(super) fn begin(index: LogIndex, now: Time, before: Option<&Trail>) -> Option<Trail> {
        let is_due = before.is_none_or(|before| now >= before.begun + PERIOD);
        is_due.then(|| Trail { index, begun: now, ..Trail::default() })
    }

    /// Notes what a turn has brought. Returns whether the trail has ended.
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
