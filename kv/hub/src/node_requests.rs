//! What the hub has its node do.

use bytes::Bytes;
use messages::Operation;
use servers::group::api::{ANY_STALENESS_WITH_LEADER, Batch, Outcome};
use states::Time;
use store::events::Line;

/// Maximum number of operations in a batch, and their size unless there is only one.
const MOST_OPERATIONS: usize = 1024;
pub const MOST_BYTES: usize = 256 << 10;

/// A batch that the node is to submit.
#[derive(Debug)]
pub struct Errand {
    /// The batch.
    pub batch: Batch,
    /// Goes back to the hub with the outcome.
    pub purpose: Purpose,
}

/// What an errand is for.
#[derive(Debug)]
pub struct Purpose(pub(crate) Reason);

#[derive(Debug)]
pub enum Reason {
    Look(Look),
    Peek(Vec<Line>),
    /// The numbers of the waiters, and when their attempts began.
    Attempts(Vec<u64>, Time),
    /// The tickets of changes of subscriptions.
    Changes(Vec<u64>),
    Gone,
}

#[derive(Debug, Default)]
pub struct Look {
    pub lines: Vec<Line>,
    /// The waiters for which it is the first. It has all their lines.
    pub newcomers: Vec<u64>,
}

#[derive(Debug, Default)]
pub struct Outbox {
    pub errands: Vec<Errand>,
    /// Clients to close, each with the reason.
    pub closed: Vec<(u64, &'static str)>,
}

impl Outbox {
    pub fn send(&mut self, reason: Reason, operations: Vec<Operation>, now: Time) {
        // A node that is cut off must make no attempt, since it would not learn the outcome.
        let stale = matches!(reason, Reason::Peek(_)).then_some(ANY_STALENESS_WITH_LEADER);
        let batch = Batch { arrived: now, operations, stale };
        self.errands.push(Errand { batch, purpose: Purpose(reason) });
    }
}

/// Returns how many of the first operations of these sizes fit into a batch.
pub fn fitting(sizes: impl Iterator<Item = usize>) -> usize {
    let mut sum = 0;
    let fits = |(at, size): &(usize, usize)| {
        sum += size;
        *at == 0 || sum <= MOST_BYTES
    };
    sizes.take(MOST_OPERATIONS).enumerate().take_while(fits).count()
}

/// Returns the reply to one operation of a batch.
pub fn reply(outcome: &Outcome, at: usize) -> Option<&Bytes> {
    if let Outcome::Done { replies, .. } = outcome { replies.get(at) } else { None }
}

/// Returns the outcome of one operation of a batch.
pub fn part(outcome: &Outcome, at: usize) -> Outcome {
    match (outcome, reply(outcome, at)) {
        (&Outcome::Done { position, .. }, Some(reply)) => {
            Outcome::Done { replies: vec![reply.clone()], position }
        }
        (&Outcome::Done { position, .. }, None) => Outcome::Uncertain { position },
        _ => outcome.clone(),
    }
}

/// Returns an outcome with a reply of the hub's own.
pub fn said(reply: impl Into<Bytes>) -> Outcome {
    Outcome::Done { replies: vec![reply.into()], position: None }
}
