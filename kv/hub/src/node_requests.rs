//! The requests that the hub has its node submit, and the clients that it wants closed.

use bytes::Bytes;
use messages::Operation;
use servers::group::api::{ANY_STALENESS_WITH_LEADER, Batch, Outcome};
use states::Time;
use store::events::WaitQueueKey;

/// Maximum number of operations in a batch.
const MAX_BATCH_OPERATIONS: usize = 1024;
/// Maximum size of a batch with more than one operation, in bytes.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// A batch that the node is to submit on behalf of the hub.
#[derive(Debug)]
pub struct HubRequest {
    /// The batch to submit.
    pub batch: Batch,
    /// Must be passed back to the hub with the batch's outcome.
    pub token: RequestToken,
}

/// An opaque token that tells the hub which request an outcome belongs to.
#[derive(Debug)]
pub struct RequestToken(pub(crate) RequestKind);

/// What a request to the node is for.
#[derive(Debug)]
pub enum RequestKind {
    Probe(Probe),
    Peek(Vec<WaitQueueKey>),
    /// The IDs of the waiters that make an attempt, and when the attempts began.
    Attempts(Vec<u64>, Time),
    /// The tickets of subscription changes.
    SubscriptionChanges(Vec<u64>),
    EndEpoch,
}

/// A linearizable read of how much some lines can take.
#[derive(Debug, Default)]
pub struct Probe {
    pub lines: Vec<WaitQueueKey>,
    /// The waiters for which this is the first probe. `lines` includes all of their lines.
    pub new_waiters: Vec<u64>,
}

/// The hub's output, until its driver takes it.
#[derive(Debug, Default)]
pub struct Outbox {
    pub hub_requests: Vec<HubRequest>,
    /// Clients to close, each with the reason.
    pub closed: Vec<(u64, &'static str)>,
}

impl Outbox {
    pub fn send(&mut self, reason: RequestKind, operations: Vec<Operation>, now: Time) {
        // A peek may be stale, but needs a known leader: it starts attempts, and a partitioned node
        // would never learn their outcome.
        let stale = matches!(reason, RequestKind::Peek(_)).then_some(ANY_STALENESS_WITH_LEADER);
        let batch = Batch { arrived: now, operations, stale };
        self.hub_requests.push(HubRequest { batch, token: RequestToken(reason) });
    }
}

/// Returns how many operations of these sizes, counted from the first, fit into a batch.
pub fn count_fitting_in_batch(sizes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let fits = |(at, size): &(usize, usize)| {
        sum += size;
        *at == 0 || sum <= MAX_BATCH_BYTES
    };
    sizes.take(MAX_BATCH_OPERATIONS).enumerate().take_while(fits).count()
}

/// Returns the reply to one operation of a batch.
pub fn reply(outcome: &Outcome, at: usize) -> Option<&Bytes> {
    if let Outcome::Done { replies, .. } = outcome { replies.get(at) } else { None }
}

/// Returns the outcome of one operation of a batch.
pub fn operation_outcome(outcome: &Outcome, at: usize) -> Outcome {
    match (outcome, reply(outcome, at)) {
        (&Outcome::Done { position, .. }, Some(reply)) => {
            Outcome::Done { replies: vec![reply.clone()], position }
        }
        (&Outcome::Done { position, .. }, None) => Outcome::Uncertain { position },
        _ => outcome.clone(),
    }
}

/// Returns an outcome with a reply that the hub itself has produced.
pub fn local_reply(reply: impl Into<Bytes>) -> Outcome {
    Outcome::Done { replies: vec![reply.into()], position: None }
}
