//! Traces the commands that a batch's scripts call, for client tracking and `MONITOR`. The traces
//! are returned with the replies, since a follower's requests may run on the leader.

use messages::Operation;
use servers::group::api::Outcome;
use store::categories::SCRIPTING;
use store::event_commands::{self, Trace};

use super::Connection;
use super::monitors::{self, Traces};
use super::request_kinds::Kind;
use super::requests::Pipeline;
use crate::backend::Backend;
use crate::route_target::Slot;

/// Iterates over the indexes of the requests that have an operation in the batch.
fn places(requests: &Pipeline) -> impl Iterator<Item = usize> {
    let mut executed = requests.executed();
    requests.slots().enumerate().filter_map(move |(place, (slot, _))| {
        let transaction = matches!(slot, Slot::Exec).then(|| executed.next()).flatten();
        Kind::of(slot, transaction).map(|_| place)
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
        (tracks_reads || monitors::exist(&self.permit.server))
            && self.scripts().next().is_some()
            && !self.requests.changes_users() // a node that starts looks for these in its log
    }

    fn scripts(&self) -> impl Iterator<Item = usize> {
        self.requests.stored().filter(|it| it.row.stated.meets(SCRIPTING)).map(|it| it.place)
    }

    pub(super) fn ask_for_traces(&self, operations: &mut [Operation]) {
        let scripts = Vec::from_iter(self.scripts());
        for (place, operation) in places(&self.requests).zip(operations) {
            if let Operation::Command(request) | Operation::Query(request) = operation
                && scripts.binary_search(&place).is_ok()
            {
                *request = event_commands::traced(request).into();
            }
        }
    }

    /// Removes the traces from the replies.
    pub(super) fn take_traces(&self, outcome: &mut Outcome) -> Traces {
        let Outcome::Done { replies, .. } = outcome else { return Traces::new() };
        let traces = places(&self.requests).zip(replies).filter_map(|(place, reply)| {
            let (trace, rest) = Trace::split(reply)?;
            *reply = reply.slice_ref(rest);
            Some((place, trace))
        });
        traces.collect()
    }
}
