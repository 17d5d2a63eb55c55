//! Traces the commands that a batch's scripts call, for client tracking and `MONITOR`. The traces
//! are returned with the replies, since a follower's requests may run on the leader.

use messages::Operation;
use servers::group::api::Outcome;
use store::categories::SCRIPTING;
use store::event_commands::{self, Trace};

use super::Connection;
use super::monitors::{self, Traces};
use super::pipeline::Pipeline;
use super::request_kinds::RequestKind;
use crate::backend::Backend;
use crate::route_target::RouteTarget;

/// Iterates over the indexes of the requests that have an operation in the batch.
fn operation_indexes(requests: &Pipeline) -> impl Iterator<Item = usize> {
    let mut executed = requests.transactions_in_batch();
    requests.iter_batch().enumerate().filter_map(move |(index, (target, _))| {
        let transaction = matches!(target, RouteTarget::Exec).then(|| executed.next()).flatten();
        RequestKind::of(target, transaction).map(|_| index)
    })
}

impl<B: Backend> Connection<B> {
    /// Returns whether the batch is to be traced.
    #[inline]
    pub(super) fn needs_traces(&self) -> bool {
        let tracks_reads = self
            .client_session
            .client
            .tracking
            .borrow()
            .as_ref()
            .is_some_and(|it| !it.is_broadcast());
        (tracks_reads || monitors::any_connected(&self.permit.server))
            && self.script_indexes().next().is_some()
            && !self.requests.changes_users() // a starting node scans its log for these
    }

    fn script_indexes(&self) -> impl Iterator<Item = usize> {
        self.requests
            .store_commands()
            .filter(|it| it.row.listed_categories.intersects(SCRIPTING))
            .map(|it| it.index)
    }

    pub(super) fn request_traces(&self, operations: &mut [Operation]) {
        let scripts = Vec::from_iter(self.script_indexes());
        for (index, operation) in operation_indexes(&self.requests).zip(operations) {
            if let Operation::Command(request) | Operation::Query(request) = operation
                && scripts.binary_search(&index).is_ok()
            {
                *request = event_commands::traced(request).into();
            }
        }
    }

    /// Removes the traces from the replies.
    pub(super) fn take_traces(&self, outcome: &mut Outcome) -> Traces {
        let Outcome::Done { replies, .. } = outcome else { return Traces::new() };
        let traces = operation_indexes(&self.requests).zip(replies).filter_map(|(index, reply)| {
            let (trace, rest) = Trace::split(reply)?;
            *reply = reply.slice_ref(rest);
            Some((index, trace))
        });
        traces.collect()
    }
}
