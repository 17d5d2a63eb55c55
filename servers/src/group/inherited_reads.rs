//! Reads that do not wait while a new leader commits nothing because of an earlier lease (*inherited reads* in
//! LeaseGuard). The leader has confirmed that it leads, and has told the index of its no-op entry. All that was
//! answered before the read is in its log before that entry. So if no entry up to there can change the reply, the
//! present state gives the right one, whichever of them are committed. Must never judge by entries that are not
//! known to be the leader's.

use messages::{Item, LogIndex, LogTime, Operation, Payload};
use states::{RequestId, Role};

use crate::group::applier::AsOf;
use crate::group::read_index::NEVER;
use crate::group::server::Server;
use crate::machine::StateMachine;

/// Maximum number of bytes that are compared for one batch of reads. Beyond it, waiting is cheaper.
const COMPARED_BYTES: usize = 64 << 10;

impl<M: StateMachine> Server<M> {
    /// Lets a read run at once if it need not wait for `index`. Returns whether it does. `time` is the leader's.
    pub(crate) fn inherit_read(&mut self, read: RequestId, index: LogIndex, time: LogTime) -> bool {
        let replica = &self.raft.replica;
        if index <= replica.commit_index() || replica.membership().lease == 0 {
            return false;
        }
        let is_leaders = self.state().role() == Role::Leader || index <= replica.matched();
        let is_first = replica.log().term_at(LogIndex(index.0 - 1)) < Some(replica.term());
        let Some(entry) = replica.log().entry(index) else { return false };
        if !is_leaders || !is_first || self.is_in_doubt(self.requests.operations(read), index) {
            return false;
        }
        self.read_at(read, self.applied(), AsOf::Then(time.max(entry.time)), NEVER);
        true
    }

    /// Returns whether an entry that is not applied yet, up to `index`, may change a reply otherwise than by its time.
    fn is_in_doubt(&self, queries: &[Operation], index: LogIndex) -> bool {
        let asked: usize = queries.iter().map(Operation::size).sum();
        let changes = |command: &[u8]| {
            queries.iter().any(|operation| match operation {
                Operation::Query(query) => self.machine().may_change(command, query),
                _ => true,
            })
        };
        let entries = self.replica().log().slice(self.applied().next(), usize::MAX);
        let mut compared = 0;
        entries.take_while(|entry| entry.position.index <= index).any(|entry| {
            match &entry.payload {
                Payload::NoOp | Payload::Members(_) => false,
                Payload::Level(_) | Payload::Clock(_) => true,
                Payload::Batch(items) => {
                    compared += entry.size() * queries.len() + asked * items.len();
                    let mut commands = items.iter().filter_map(Item::command);
                    compared > COMPARED_BYTES || commands.any(|command| changes(command))
                }
            }
        })
    }
}
