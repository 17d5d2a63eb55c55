//! Reads that do not wait while a new leader commits nothing because of an earlier lease (*inherited reads* in
//! LeaseGuard). The leader has confirmed that it leads, and has told the index of its no-op entry. All that was
//! answered before the read is in its log before that entry. So if no entry up to there can change the reply, the
//! present state gives the right one, whichever of them are committed. Must never decide by entries that are not
//! known to be the leader's.

use messages::{Item, LogIndex, LogTime, Operation, Payload};
use states::{Log, Raft, Role};

use crate::group::applier::{Applier, AsOf};
use crate::machine::StateMachine;

/// Maximum number of bytes that are compared for one batch of reads. Beyond it, waiting is cheaper.
const COMPARED_BYTES: usize = 64 << 10;

/// Returns as of when queries run at once, or `None` if they must wait for `index`. `time` is the leader's.
pub fn as_of(
    queries: &[Operation],
    index: LogIndex,
    time: LogTime,
    raft: &Raft,
    applier: &Applier<impl StateMachine>,
) -> Option<AsOf> {
    let replica = &raft.replica;
    if index <= replica.commit_index() || replica.membership().lease == 0 {
        return None;
    }
    let is_leaders = raft.state().role() == Role::Leader || index <= replica.matched();
    let is_first = replica.log().term_at(LogIndex(index.0 - 1)) < Some(replica.term());
    let entry = replica.log().entry(index)?;
    let may_run = is_leaders && is_first && !is_in_doubt(queries, index, replica.log(), applier);
    may_run.then_some(AsOf::Then(time.max(entry.time)))
}

/// Returns whether an entry that is not applied yet, up to `index`, may change a reply otherwise than by its time.
fn is_in_doubt(
    queries: &[Operation],
    index: LogIndex,
    log: &Log,
    applier: &Applier<impl StateMachine>,
) -> bool {
    let asked: usize = queries.iter().map(Operation::size).sum();
    let changes = |command: &[u8]| {
        queries.iter().any(|operation| match operation {
            Operation::Query(query) => applier.machine().may_change(command, query),
            _ => true,
        })
    };
    let entries = log.slice(applier.applied().next(), usize::MAX);
    let mut compared = 0;
    entries.take_while(|entry| entry.position.index <= index).any(|entry| match &entry.payload {
        Payload::NoOp | Payload::Members(_) => false,
        Payload::Level(_) | Payload::Clock(_) => true,
        Payload::Batch(items) => {
            compared += entry.size() * queries.len() + asked * items.len();
            let mut commands = items.iter().filter_map(Item::command);
            compared > COMPARED_BYTES || commands.any(|command| changes(command))
        }
    })
}
