//! A connection's part in `CLIENT TRACKING`. A key can change right after it is read, so the hub
//! must learn of it before the read is submitted, or else [as a key read by a
//! script](hub::Hub::extend_batch).

use std::collections::BTreeSet;
use std::io;

use messages::{Level, Operation};
use servers::group::api::{Batch, Outcome};
use store::arguments::Arguments;
use store::categories::SCRIPTING;
use store::{blocking_queries, event_commands, rows};

use super::Connection;
use super::monitors::{self, Traces};
use super::request_kinds::Kind;
use super::requests::{MAX_REQUESTS, Pipeline};
use super::transactions::QUEUED;
use crate::backend::Backend;
use crate::route_target::Slot;
use crate::server::tracking::{Choice, Tracking};

/// The keys and scripts of a batch that must be tracked.
struct Reads<'a> {
    choice: Choice,
    /// Whether `CLIENT CACHING` overrides the default for the next command.
    is_excepted: bool,
    keys: Vec<&'a [u8]>,
    /// Whether traces will tell what scripts read. If not, the keys that they declare count.
    is_traced: bool,
    /// The indexes of the script requests whose traced reads are tracked.
    scripts: BTreeSet<usize>,
    /// Number of operations before the first that reads a tracked key.
    before: usize,
}

impl<'a> Reads<'a> {
    fn of(requests: &'a Pipeline, tracking: &Tracking, is_traced: bool) -> Reads<'a> {
        let &Tracking { choice, is_excepted, .. } = tracking;
        let (keys, scripts) = Default::default();
        let mut reads = Reads { choice, is_excepted, keys, is_traced, scripts, before: 0 };
        let mut executed = requests.executed();
        for (place, (slot, request)) in requests.slots().enumerate() {
            let transaction = matches!(slot, Slot::Exec).then(|| executed.next()).flatten();
            let queued = transaction.into_iter().flat_map(|transaction| transaction.queued());
            queued
                .chain([(slot, request)])
                .for_each(|(slot, request)| reads.add(place, slot, request));
            reads.before += usize::from(reads.is_empty() && Kind::of(slot, transaction).is_some());
            // A `CLIENT CACHING` applies to a whole transaction.
            reads.is_excepted &= matches!(slot, Slot::Said(QUEUED))
                || slot.name().is_some_and(|name| name == "multi" || name.starts_with("client|"));
        }
        reads
    }

    fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.scripts.is_empty()
    }

    fn add(&mut self, place: usize, slot: Slot, request: &'a [u8]) {
        let request = Arguments::again(request);
        match slot {
            Slot::Own(command) if command.name == "client|caching" => {
                self.is_excepted |= self.choice.takes(command.arguments(request).shift());
            }
            _ if self.is_excepted != (self.choice == Choice::OptIn) => {}
            Slot::Store(row) if self.is_traced && row.stated.meets(SCRIPTING) => {
                self.scripts.insert(place);
            }
            Slot::Store(_) => self.keys.extend(keys_read(request)),
            _ => {}
        }
    }
}

/// Iterates over the keys of a read, or those that a script declares.
fn keys_read(request: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
    let found = rows::resolve(request, Level::NEWEST).into_iter();
    let reads = found.filter(|(row, _)| !row.is_write() || row.stated.meets(SCRIPTING));
    reads.flat_map(|(row, rest)| row.keys.named(rest))
}

impl<B: Backend> Connection<B> {
    #[inline]
    pub(super) fn is_tracking(&self) -> bool {
        self.client_session.client.tracking.borrow().is_some()
    }

    /// Executes a batch, tracks the keys that it reads, and shows its scripts' calls to monitors.
    pub(super) async fn submit_observed(
        &mut self,
        mut batch: Batch,
        is_traced: bool,
    ) -> io::Result<Outcome> {
        let question = self.prepare_tracked(&mut batch.operations, is_traced);
        if is_traced {
            self.ask_for_traces(&mut batch.operations);
        }
        if let Some(at) = question {
            batch.operations.insert(at, Operation::Query(blocking_queries::question(&[]).into()));
        }
        let mut outcome = match self.reads_beside_waiters(&batch) {
            true => self.read_behind_waiters(batch).await?,
            false => self.submit(batch).await?,
        };
        if let (Some(at), Outcome::Done { replies, .. }) = (question, &mut outcome)
            && at < replies.len()
            && let Some((revision, _)) = blocking_queries::sights(&replies.remove(at))
            && let Some(tracking) = &mut *self.client_session.client.tracking.borrow_mut()
        {
            tracking.read_at = revision;
        }
        if is_traced {
            let traces = self.take_traces(&mut outcome);
            monitors::show(
                &self.permit.server,
                &self.client_session.client,
                &self.requests,
                &traces,
            );
            self.track_scripts(&traces);
        }
        Ok(outcome)
    }

    fn track_scripts(&self, traces: &Traces) {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        let tracking = client.tracking.borrow();
        let tracking = tracking.as_deref().filter(|it| !it.is_broadcast());
        let (Some(listeners), Some(tracking)) = (&server.listeners, tracking) else { return };
        let Reads { scripts, .. } = Reads::of(&self.requests, tracking, true);
        for trace in scripts.iter().filter_map(|place| traces.get(place)) {
            let keys = Vec::from_iter(trace.calls().flat_map(|(_, call)| keys_read(call)));
            let keys = (!trace.is_partial).then_some(&keys[..]);
            listeners.tell(|hub| hub.extend_batch(client.id, keys, (server.settings.clock)()));
        }
    }

    /// Registers the batch's keys with the hub, and marks the client's writes if it has set
    /// `NOLOOP`. Returns the index at which to insert a query for the store's revision, so that a
    /// follower sends no invalidations for changes that the reads have already seen.
    fn prepare_tracked(&self, operations: &mut [Operation], is_traced: bool) -> Option<usize> {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        let (listeners, tracking) = (server.listeners.as_ref()?, client.tracking.borrow());
        let tracking = tracking.as_deref()?;
        if tracking.interest.ignores_own
            && operations.iter().any(Operation::is_command)
            && !self.requests.changes_users()
        // A starting node scans its log for user changes, so they must not be wrapped.
        {
            let mark = listeners.hub.borrow().mark_of(client.id);
            for operation in operations.iter_mut() {
                if let Operation::Command(command) = operation {
                    *command = event_commands::signed(mark, command).into();
                }
            }
        }
        let reads = Reads::of(&self.requests, tracking, is_traced);
        let keys = if tracking.is_broadcast() { &[] } else { &reads.keys[..] };
        listeners.tell(|hub| hub.begin_batch(client.id, keys, (server.settings.clock)()));
        let fits = reads.before < operations.len() && operations.len() < MAX_REQUESTS;
        (fits && !reads.is_empty() && !tracking.is_broadcast()).then_some(reads.before)
    }

    /// Lets a `CLIENT CACHING` apply to the next batch, if no command has followed it in this one.
    pub(super) fn carry_over_client_caching(&self) {
        if let Some(tracking) = &mut *self.client_session.client.tracking.borrow_mut() {
            tracking.is_excepted = Reads::of(&self.requests, tracking, true).is_excepted;
        }
    }

    /// Releases the invalidations that have waited for the batch's replies.
    pub(super) fn release_invalidations(&self) {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        if let (Some(tracking), Some(listeners)) =
            (&mut *client.tracking.borrow_mut(), &server.listeners)
        {
            let revision = std::mem::take(&mut tracking.read_at);
            listeners.tell(|hub| hub.end_batch(client.id, revision, (server.settings.clock)()));
        }
    }
}
