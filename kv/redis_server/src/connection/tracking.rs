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
use super::pipeline::{MAX_REQUESTS, Pipeline};
use super::request_kinds::RequestKind;
use super::transactions::QUEUED;
use crate::backend::Backend;
use crate::route_target::RouteTarget;
use crate::server::tracking::{Tracking, TrackingMode};

/// The keys and scripts of a batch that must be tracked.
struct TrackedReads<'a> {
    mode: TrackingMode,
    /// Whether `CLIENT CACHING` overrides the default for the next command.
    is_overridden: bool,
    keys: Vec<&'a [u8]>,
    /// Whether traces will tell what scripts read. If not, the keys that they declare count.
    is_traced: bool,
    /// The indexes of the script requests whose traced reads are tracked.
    scripts: BTreeSet<usize>,
    /// Number of operations before the first that reads a tracked key.
    first_tracked_operation: usize,
}

impl<'a> TrackedReads<'a> {
    fn of(requests: &'a Pipeline, tracking: &Tracking, is_traced: bool) -> TrackedReads<'a> {
        let &Tracking { mode, is_overridden, .. } = tracking;
        let (keys, scripts) = Default::default();
        let mut reads = TrackedReads {
            mode,
            is_overridden,
            keys,
            is_traced,
            scripts,
            first_tracked_operation: 0,
        };
        let mut executed = requests.transactions_in_batch();
        for (index, (target, request)) in requests.iter_batch().enumerate() {
            let transaction =
                matches!(target, RouteTarget::Exec).then(|| executed.next()).flatten();
            let queued = transaction.into_iter().flat_map(|transaction| transaction.queued());
            queued
                .chain([(target, request)])
                .for_each(|(target, request)| reads.add(index, target, request));
            reads.first_tracked_operation +=
                usize::from(reads.is_empty() && RequestKind::of(target, transaction).is_some());
            // A `CLIENT CACHING` applies to a whole transaction.
            reads.is_overridden &= matches!(target, RouteTarget::FixedReply(QUEUED))
                || target.name().is_some_and(|name| name == "multi" || name.starts_with("client|"));
        }
        reads
    }

    fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.scripts.is_empty()
    }

    fn add(&mut self, index: usize, target: RouteTarget, request: &'a [u8]) {
        let request = Arguments::decode_unchecked(request);
        match target {
            RouteTarget::Server(command) if command.name == "client|caching" => {
                self.is_overridden |=
                    self.mode.accepts_caching_argument(command.arguments(request).shift());
            }
            _ if self.is_overridden != (self.mode == TrackingMode::OptIn) => {}
            RouteTarget::Store(row)
                if self.is_traced && row.listed_categories.intersects(SCRIPTING) =>
            {
                self.scripts.insert(index);
            }
            RouteTarget::Store(_) => self.keys.extend(keys_read(request)),
            _ => {}
        }
    }
}

/// Iterates over the keys of a read, or those that a script declares.
fn keys_read(request: Arguments<'_>) -> impl Iterator<Item = &[u8]> {
    let found = rows::resolve(request, Level::NEWEST).into_iter();
    let reads =
        found.filter(|(row, _)| !row.is_write() || row.listed_categories.intersects(SCRIPTING));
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
        let revision_query_index = self.prepare_tracked_batch(&mut batch.operations, is_traced);
        if is_traced {
            self.request_traces(&mut batch.operations);
        }
        if let Some(at) = revision_query_index {
            batch
                .operations
                .insert(at, Operation::Query(blocking_queries::probe_query(&[]).into()));
        }
        let mut outcome = match self.is_read_with_blocked_clients(&batch) {
            true => self.read_after_blocked_clients(batch).await?,
            false => self.submit(batch).await?,
        };
        if let (Some(at), Outcome::Done { replies, .. }) = (revision_query_index, &mut outcome)
            && at < replies.len()
            && let Some((revision, _)) = blocking_queries::decode_probe_reply(&replies.remove(at))
            && let Some(tracking) = &mut *self.client_session.client.tracking.borrow_mut()
        {
            tracking.read_at = revision;
        }
        if is_traced {
            let traces = self.take_traces(&mut outcome);
            monitors::send_to_monitors(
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
        let (Some(shared_hub), Some(tracking)) = (&server.shared_hub, tracking) else { return };
        let TrackedReads { scripts, .. } = TrackedReads::of(&self.requests, tracking, true);
        for trace in scripts.iter().filter_map(|index| traces.get(index)) {
            let keys = Vec::from_iter(trace.calls().flat_map(|(_, call)| keys_read(call)));
            let keys = (!trace.is_partial).then_some(&keys[..]);
            shared_hub.with_hub(|hub| hub.extend_batch(client.id, keys, (server.settings.clock)()));
        }
    }

    /// Registers the batch's keys with the hub, and marks the client's writes if it has set
    /// `NOLOOP`. Returns the index at which to insert a query for the store's revision, so that a
    /// follower sends no invalidations for changes that the reads have already seen.
    fn prepare_tracked_batch(
        &self,
        operations: &mut [Operation],
        is_traced: bool,
    ) -> Option<usize> {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        let (shared_hub, tracking) = (server.shared_hub.as_ref()?, client.tracking.borrow());
        let tracking = tracking.as_deref()?;
        if tracking.interest.ignores_own
            && operations.iter().any(Operation::is_command)
            && !self.requests.changes_users()
        // A starting node scans its log for user changes, so they must not be wrapped.
        {
            let mark = shared_hub.hub.borrow().write_mark_of(client.id);
            for operation in operations.iter_mut() {
                if let Operation::Command(command) = operation {
                    *command = event_commands::signed(mark, command).into();
                }
            }
        }
        let reads = TrackedReads::of(&self.requests, tracking, is_traced);
        let keys = if tracking.is_broadcast() { &[] } else { &reads.keys[..] };
        shared_hub.with_hub(|hub| hub.begin_batch(client.id, keys, (server.settings.clock)()));
        let fits =
            reads.first_tracked_operation < operations.len() && operations.len() < MAX_REQUESTS;
        (fits && !reads.is_empty() && !tracking.is_broadcast())
            .then_some(reads.first_tracked_operation)
    }

    /// Lets a `CLIENT CACHING` apply to the next batch, if no command has followed it in this one.
    pub(super) fn carry_over_client_caching(&self) {
        if let Some(tracking) = &mut *self.client_session.client.tracking.borrow_mut() {
            tracking.is_overridden = TrackedReads::of(&self.requests, tracking, true).is_overridden;
        }
    }

    /// Releases the invalidations that have waited for the batch's replies.
    pub(super) fn release_invalidations(&self) {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        if let (Some(tracking), Some(shared_hub)) =
            (&mut *client.tracking.borrow_mut(), &server.shared_hub)
        {
            let revision = std::mem::take(&mut tracking.read_at);
            shared_hub
                .with_hub(|hub| hub.end_batch(client.id, revision, (server.settings.clock)()));
        }
    }
}
