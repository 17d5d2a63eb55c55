//! The requests of proxied connections in the log. The first command of a batch has a header
//! attached to its scope: a [`Ticket`], and the offsets of all requests that the batch logs. A header
//! without offsets is a fence.

use messages::{Level, LogIndex, Operation};

use crate::keyspace::store::Store;
pub use crate::lanes::{AppliedRequest, LaneId, MAX_RECORDED_REPLY, Ticket};
use crate::lanes::{Record, Recording};
use crate::protocol::arguments::{self, Arguments};
use crate::protocol::deferral::Deferral;
use crate::protocol::reply;
use crate::protocol::scope::Scope;
use crate::scripts::trace::Trace;

const FENCE: &[u8] = b"raft.fence";

/// The reply to each command of a stay that is fenced. No script can return it, because of its last
/// byte.
pub const FENCED: &[u8] = b"-ERR the connection has moved; not applied, safe to repeat\r\n\0";

const RECORD_IS_FULL: &str =
    "ERR the replies before this one fill the connection's record; not applied, safe to repeat";

impl Ticket {
    /// Returns the header for the commands with these offsets, for [`Scope::attach`].
    pub fn header(&self, offsets: impl IntoIterator<Item = u64>) -> Vec<u8> {
        let mut header = self.lane.to_vec();
        for number in [self.epoch, self.stamp.0].into_iter().chain(offsets) {
            header.extend_from_slice(&number.to_le_bytes());
        }
        header
    }

    /// Has the store record a batch's replies up to its last write. The reads among them become
    /// commands: if they ran again at another node, they would see the later writes.
    pub fn record(&self, operations: &mut [Operation], offsets: impl Iterator<Item = u64>) {
        let is_write = |operation: &Operation| matches!(operation, Operation::Command(_));
        let Some(last) = operations.iter().rposition(is_write) else { return };
        for operation in &mut operations[..last] {
            if let Operation::Query(query) = operation {
                *operation = Operation::Command(std::mem::take(query));
            }
        }
        if let Operation::Command(first) = &mut operations[0] {
            *first = Scope::attach(&self.header(offsets.take(last + 1)), first).into();
        }
    }

    /// Returns the command that fences the lane's earlier stays. See [`Fence`] for its reply.
    pub fn fence(&self) -> Operation {
        Operation::Command(Scope::attach(&self.header([]), &arguments::encode([FENCE])).into())
    }

    fn decode(header: &[u8]) -> Option<(Ticket, Vec<u64>)> {
        let (&lane, numbers) = header.split_first_chunk()?;
        let ([epoch, stamp, offsets @ ..], []) = numbers.as_chunks() else { return None };
        let [epoch, stamp] = [*epoch, *stamp].map(u64::from_le_bytes);
        let last_first = offsets.iter().rev().copied().map(u64::from_le_bytes).collect();
        Some((Ticket { lane, epoch, stamp: LogIndex(stamp) }, last_first))
    }
}

/// What a fence has found in its lane.
#[derive(Debug)]
pub struct Fence {
    horizon: LogIndex,
    record: Record,
}

impl Fence {
    /// Decodes the reply to a fence. Returns `None` if it was refused or deferred.
    pub fn decode(reply: &[u8]) -> Option<Fence> {
        let mut parts = Arguments::decode(reply)?.strip_name(FENCE)?;
        let horizon = LogIndex(u64::from_le_bytes(parts.next()?.try_into().ok()?));
        Some(Fence { horizon, record: Record::take(&mut parts)? })
    }

    /// Returns the requests after the offset `answered` that have taken effect. They were first sent
    /// with the stamp `sent`. Returns `None` if their record may have been forgotten.
    pub fn applied_after(&self, answered: u64, sent: LogIndex) -> Option<Vec<AppliedRequest<'_>>> {
        let applied = Vec::from_iter(self.record.requests().filter(|(end, _)| *end > answered));
        (self.horizon <= sent || !applied.is_empty()).then_some(applied)
    }
}

/// Returns whether a command belongs to a lane, so that [`apply`] must run it.
#[inline]
pub(super) fn has_lane(store: &Store, command: &[u8]) -> bool {
    store.request.recording.is_some()
        || (Scope::attachment(command).is_some() && store.state.level >= Level::FIFTEENTH)
}

/// Runs a command by `run` unless its stay is fenced, and records the reply.
#[inline(never)]
pub(super) fn apply(
    store: &mut Store,
    (index, command): (LogIndex, &[u8]),
    reply: &mut Vec<u8>,
    run: impl FnOnce(&mut Store, &mut Vec<u8>),
) {
    if let Some((ticket, offsets)) = Scope::attachment(command).and_then(Ticket::decode) {
        let lane = store.state.lanes.enter(ticket, (index, store.state.now.time));
        if offsets.is_empty()
            && let Some((horizon, record)) = lane.map(|it| (it.horizon, it.record.clone()))
        {
            let [index, replies] = record.parts();
            let parts = [FENCE, &horizon.0.to_le_bytes(), index, replies];
            return store.run_metered(command.len(), reply, |_, reply| {
                arguments::encode_into(parts.into_iter(), reply)
            });
        }
        store.request.recording = Some(Recording::new(ticket.lane, offsets, lane.is_none()));
    }
    let begin = reply.len();
    match &store.request.recording {
        Some(recording) if recording.is_fenced => reply.extend_from_slice(FENCED),
        Some(recording) if recording.is_full() => {
            reply::error(reply, RECORD_IS_FULL);
            Deferral::BatchSpent.mark(store.state.level, reply);
        }
        _ => run(store, reply),
    }
    let Some(recording) = &mut store.request.recording else { return };
    recording.is_cut_short |= Deferral::of(without_trace(&reply[begin..])).is_some();
    if let Some(offset) = recording.remaining.pop().filter(|_| !recording.is_cut_short) {
        recording.add(offset, without_trace(&reply[begin..]));
    }
    let complete = store.request.recording.take_if(|it| it.remaining.is_empty());
    if let Some(recording) = complete.filter(|it| !it.is_fenced) {
        store.state.lanes.record(recording);
    }
}

/// A trace is only for the monitors of the node that has asked for it.
fn without_trace(reply: &[u8]) -> &[u8] {
    Trace::split(reply).map_or(reply, |(_, rest)| rest)
}
