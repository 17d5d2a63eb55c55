//! A connection's part in `CLIENT TRACKING`. Must tell the hub a key before its read is submitted,
//! or a change could come between the two.

use std::io;

use messages::{Level, Operation};
use servers::group::api::{Batch, Outcome};
use store::arguments::Arguments;
use store::categories::SCRIPTING;
use store::{rows, telling, waits};

use super::Connection;
use super::requests::{MAX_REQUESTS, Pipeline};
use super::sharing::Kind;
use super::transactions::QUEUED;
use crate::backend::Backend;
use crate::server::tracking::{Choice, Tracking};
use crate::slot::Slot;

/// What the requests of a batch mean for tracking.
struct Reads<'a> {
    choice: Choice,
    /// Whether `CLIENT CACHING` has made the next command an exception.
    is_excepted: bool,
    keys: Vec<&'a [u8]>,
    /// Number of operations before the first that reads one of them.
    before: usize,
}

impl<'a> Reads<'a> {
    fn of(requests: &'a Pipeline, &Tracking { choice, is_excepted, .. }: &Tracking) -> Reads<'a> {
        let mut reads = Reads { choice, is_excepted, keys: Vec::new(), before: 0 };
        let mut executed = requests.executed();
        for (slot, request) in requests.slots() {
            let transaction = matches!(slot, Slot::Exec).then(|| executed.next()).flatten();
            let queued = transaction.into_iter().flat_map(|transaction| transaction.queued());
            queued.chain([(slot, request)]).for_each(|(slot, request)| reads.add(slot, request));
            reads.before +=
                usize::from(reads.keys.is_empty() && Kind::of(slot, transaction).is_some());
            // An exception holds for a whole transaction.
            reads.is_excepted &= matches!(slot, Slot::Said(QUEUED))
                || slot.name().is_some_and(|name| name == "multi" || name.starts_with("client|"));
        }
        reads
    }

    fn add(&mut self, slot: Slot, request: &'a [u8]) {
        let request = Arguments::again(request);
        match slot {
            Slot::Own(command) if command.name == "client|caching" => {
                self.is_excepted |= self.choice.takes(command.arguments(request).shift());
            }
            // A script may read any of the keys that it declares.
            Slot::Store(row) if !row.is_write() || row.stated.meets(SCRIPTING) => {
                let is_tracked = self.is_excepted == (self.choice == Choice::OptIn);
                let found = rows::resolve(request, Level::NEWEST).ok().filter(|_| is_tracked);
                self.keys.extend(found.into_iter().flat_map(|(row, rest)| row.keys.named(rest)));
            }
            _ => {}
        }
    }
}

impl<B: Backend> Connection<B> {
    #[inline]
    pub(super) fn is_tracking(&self) -> bool {
        self.state.client.tracking.borrow().is_some()
    }

    /// Has a batch executed, and the keys that it reads tracked.
    pub(super) async fn submit_tracked(&mut self, mut batch: Batch) -> io::Result<Outcome> {
        let question = self.prepare_tracked(&mut batch.operations);
        let mut outcome = match self.reads_beside_waiters(&batch) {
            true => self.read_behind_waiters(batch).await?,
            false => self.submit(batch).await?,
        };
        if let (Some(at), Outcome::Done { replies, .. }) = (question, &mut outcome)
            && at < replies.len()
            && let Some((revision, _)) = waits::sights(&replies.remove(at))
            && let Some(tracking) = &mut *self.state.client.tracking.borrow_mut()
        {
            tracking.read_at = revision;
        }
        Ok(outcome)
    }

    /// Tells the hub the keys, and signs the writes of which the client wants to hear nothing. Also
    /// asks the store for its revision, so that a follower does not tell of changes that the reads
    /// have seen. Returns the place of that question.
    fn prepare_tracked(&self, operations: &mut Vec<Operation>) -> Option<usize> {
        let (server, client) = (&self.place.server, &self.state.client);
        let (listeners, tracking) = (server.listeners.as_ref()?, client.tracking.borrow());
        let tracking = tracking.as_deref()?;
        if tracking.interest.ignores_own
            && operations.iter().any(Operation::is_command)
            && !self.requests.changes_users() // a node that starts looks for these in its log
            && self.backend.status().level >= Level::TENTH
        {
            let mark = listeners.hub.borrow().mark_of(client.id);
            for operation in operations.iter_mut() {
                if let Operation::Command(command) = operation {
                    *command = telling::signed(mark, command).into();
                }
            }
        }
        let Reads { keys, before, .. } = Reads::of(&self.requests, tracking);
        let keys = if tracking.is_broadcast() { &[] } else { &keys[..] };
        listeners.tell(|hub| hub.begin_batch(client.id, keys, (server.settings.clock)()));
        let asks = !keys.is_empty() && before < operations.len() && operations.len() < MAX_REQUESTS;
        asks.then(|| operations.insert(before, Operation::Query(waits::question(&[]).into())))?;
        Some(before)
    }

    /// Keeps an exception of `CLIENT CACHING` for the next batch, if this one has not used it.
    pub(super) fn keep_exception(&self) {
        if let Some(tracking) = &mut *self.state.client.tracking.borrow_mut() {
            tracking.is_excepted = Reads::of(&self.requests, tracking).is_excepted;
        }
    }

    /// Lets the invalidations go that have waited for the batch's replies.
    pub(super) fn end_tracked(&self) {
        let (server, client) = (&self.place.server, &self.state.client);
        if let (Some(tracking), Some(listeners)) =
            (&mut *client.tracking.borrow_mut(), &server.listeners)
        {
            let revision = std::mem::take(&mut tracking.read_at);
            listeners.tell(|hub| hub.end_batch(client.id, revision, (server.settings.clock)()));
        }
    }
}
