//! Lets small requests that wait in the mailbox together share a batch, since much of their cost is
//! per batch and per log entry. Must never delay a request to wait for others, nor let a read wait
//! for the log.

// Design notes on serving many clients:
//
// - When do connections share a batch? When each has one command of up to 1 KiB, and these wait in
//   the mailbox together. Up to 64 writes then share a log entry, and up to 64 reads a request.
//   Nothing waits for others to join. Scripts, commands in `@dangerous`, and a connection whose
//   last replies exceeded 4 KiB never share. An application's callers share more (`joint_commands.rs`).
// - How does each keep its own limits? A batch's limits are checked between its commands, so a
//   command either runs with all of its own or has no effect. In the second case its connection
//   submits it again, alone. To the store, a shared entry is a pipeline, so it needs no new level.
// - How does a connection know that a request was deferred? The store appends one byte to the
//   error, which no script can produce (`kv/store/src/protocol/deferral.rs`). The connection
//   answers the requests before it, and begins the next batch with it. If it was the first, one
//   loop submits the batch again (`connection/retry.rs`).
// - What if a batch of reads cannot run at once? It stops when the turn has lasted about a
//   heartbeat, and it does not wait as a whole for one query's expired key (`applier/reads.rs`). A
//   shared batch is split: finished replies leave, and the other queries go on alone. So is one
//   that the leader would have to run. A pipeline gets its first replies, and its connection
//   submits the rest. Any other batch continues in the next turn, before any entry. After a turn of
//   reads, entries go first, so that neither starves.
// - What do shared writes still share? Their replies leave when the whole entry is applied, which
//   may take several turns. They time out together only if that takes longer than `client.timeout`
//   plus `raft.max_busy`.
// - Why does a connection prefetch its own memory? Between two of its requests, all other
//   connections and the kernel have used the processor's caches. Its task would wait for one line
//   after the other, so it asks for all at once (`kv/redis_server/src/prefetch.rs`). The keys of
//   several clients' reads are prefetched together, like those of a pipeline.
// - When does the leader poll instead of sleeping? Only between the reads of a few clients
//   (`servers/src/node/busy_polling.rs`). With more, the processor is needed by them and by the
//   follower whose answer the reads wait for.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use messages::Operation;
use states::{Micros, Time};
use tokio::sync::oneshot::Sender;

use crate::group::api::{Batch, Outcome};
use crate::group::requests::pending::{Grouping, Placement};
use crate::node::joint_commands::{Callers, Receipt, Relay};
use crate::node::mailbox::QueuedBatch;

/// Maximum number of requests in a shared batch.
const MAX_REQUESTS: usize = 64;
/// A larger request gets its own batch, so that a shared one stays far below all size limits.
pub const MAX_REQUEST_BYTES: usize = 1024;
/// A batch has one timeout, so its requests must have arrived at about the same time.
const MAX_SPREAD: Micros = Micros(10_000);

/// Tells a node that a client has closed its side of the connection. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct HangUp(Arc<AtomicBool>);

impl HangUp {
    /// Lets other writes pass those of this client under overload.
    pub fn raise(&self) {
        self.0.store(true, Relaxed);
    }
}

/// A client that waits for an outcome.
#[derive(Debug)]
pub struct Caller {
    /// The channel for the outcome.
    pub sender: Sender<Outcome>,
    /// Set for a client that may leave while its task still waits.
    pub hang_up: Option<HangUp>,
}

impl Caller {
    fn has_left(&self) -> bool {
        self.sender.is_closed() || self.hang_up.as_ref().is_some_and(|it| it.0.load(Relaxed))
    }

    fn send(self, outcome: Outcome) {
        drop(self.sender.send(outcome));
    }
}

/// The channels for the outcome of a batch.
#[derive(Debug)]
pub enum Recipient {
    /// The caller of the whole batch.
    One(Caller),
    /// The caller of a pipeline of queries, who accepts replies to only the first ones.
    Pipeline(Caller),
    /// A caller for each operation.
    Each(Vec<Caller>),
    /// An application's caller for each command.
    Joint(Callers),
}

impl Recipient {
    /// Returns the number of callers.
    pub fn count(&self) -> usize {
        match self {
            Recipient::One(_) | Recipient::Pipeline(_) => 1,
            Recipient::Each(senders) => senders.len(),
            Recipient::Joint(callers) => callers.count(),
        }
    }

    /// Returns whether all callers have left.
    pub fn has_left(&self) -> bool {
        match self {
            Recipient::One(caller) | Recipient::Pipeline(caller) => caller.has_left(),
            Recipient::Each(callers) => callers.iter().all(Caller::has_left),
            Recipient::Joint(callers) => callers.have_left(),
        }
    }

    /// Returns how the batch's queries belong together.
    pub fn grouping(&self) -> Grouping {
        match self {
            Recipient::Pipeline(_) => Grouping::Pipeline,
            _ if self.count() > 1 => Grouping::Shared,
            _ => Grouping::Atomic,
        }
    }

    /// Returns each caller on its own.
    pub fn split(self) -> Vec<Recipient> {
        match self {
            Recipient::Each(callers) => callers.into_iter().map(Recipient::One).collect(),
            Recipient::Joint(callers) => callers.split().map(Recipient::Joint).collect(),
            one => vec![one],
        }
    }

    /// Sends the outcome to those who still wait. Some may be woken only when the result is dropped.
    pub fn send(self, outcome: Outcome) -> Option<Relay> {
        match (self, outcome) {
            (Recipient::Joint(mut callers), outcome) => return callers.send(outcome),
            (Recipient::One(sender) | Recipient::Pipeline(sender), outcome) => sender.send(outcome),
            (Recipient::Each(senders), Outcome::Done { replies, position }) => {
                for (sender, reply) in senders.into_iter().zip(replies) {
                    sender.send(Outcome::Done { replies: vec![reply], position });
                }
            }
            (Recipient::Each(senders), failure) => {
                senders.into_iter().for_each(|sender| sender.send(failure.clone()));
            }
        }
        None
    }
}

/// Adds an application's small command to the last batch of the queue, or to a new one.
pub fn join(
    batches: &mut Vec<QueuedBatch>,
    command: &[u8],
    (arrived, placement): (Time, Placement),
    waker: &Waker,
) -> Receipt {
    if let Some((open, open_placement, Recipient::Joint(callers))) = batches.last_mut()
        && *open_placement == placement
        && callers.has_room()
        && open.arrived.0.abs_diff(arrived.0) <= MAX_SPREAD.0
    {
        return callers.add(command, waker);
    }
    let (mut callers, operations) = (Callers::default(), Vec::new());
    let receipt = callers.add(command, waker);
    batches.push((
        Batch { arrived, operations, stale: None },
        placement,
        Recipient::Joint(callers),
    ));
    receipt
}

/// Adds a batch of independent requests to the queue. A single small command is merged into the
/// latest batch of commands if possible, and a single small linearizable query into the latest
/// batch of queries.
pub fn add(batches: &mut Vec<QueuedBatch>, mut batch: Batch, placement: Placement, to: Caller) {
    let writes = match &batch.operations[..] {
        [Operation::Command(it)] if it.len() <= MAX_REQUEST_BYTES => true,
        [Operation::Query(it)] if it.len() <= MAX_REQUEST_BYTES && batch.stale.is_none() => false,
        [_, _, ..] => return batches.push((batch, placement, Recipient::Pipeline(to))),
        _ => return batches.push((batch, placement, Recipient::One(to))),
    };
    let is_of_other_kind = |(open, _, recipient): &QueuedBatch| {
        matches!(recipient, Recipient::Each(_)) && open.operations[0].is_command() != writes
    };
    if let Some((open, open_placement, Recipient::Each(senders))) =
        batches.iter_mut().rev().take(2).find(|letter| !is_of_other_kind(letter))
        && *open_placement == placement
        && senders.len() < MAX_REQUESTS
        && open.arrived.0.abs_diff(batch.arrived.0) <= MAX_SPREAD.0
    {
        open.operations.append(&mut batch.operations);
        return senders.push(to);
    }
    batches.push((batch, placement, Recipient::Each(vec![to])));
}
