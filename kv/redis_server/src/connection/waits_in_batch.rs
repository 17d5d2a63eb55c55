//! Decides which blocking commands and `WAIT`s of a pipeline are tried within their batch. Most of
//! them need not wait, and each would otherwise take a round of replication of its own.

use super::{Connection, monitors, pauses};
use crate::backend::Backend;

impl<B: Backend> Connection<B> {
    /// Ends the batch before the first request that must not be tried in it. If that is the first
    /// one, it becomes the batch, and waits as it would without a pipeline.
    pub(super) fn limit_waits_in_batch(&mut self) {
        let requests = &self.requests;
        // Send a lone blocking command to the hub, whose probe finds an empty key without writing
        // to the log.
        let is_alone = requests.iter_batch().nth(1).is_none();
        let first = if is_alone { Some(0) } else { self.first_untried_command() };
        let guaranteed = self.guaranteed_copies();
        let waits_longer = |request| {
            pauses::parse_wait_request(request).is_some_and(|it| it.durable_copy_count > guaranteed)
        };
        let first = first.into_iter().chain(requests.iter_batch().position(waits_longer)).min();
        self.requests.limit_waits(first);
    }

    /// Decides again after the batch was delayed, since the client or the leader may be gone.
    pub(super) fn limit_waits_after_delay(&mut self) {
        if self.requests.attempts_blocking_write() {
            self.limit_waits_in_batch();
        }
    }

    /// Returns the index of the first blocking command that only the hub may try.
    fn first_untried_command(&self) -> Option<usize> {
        let server = &self.permit.server;
        // Monitors would be shown the requests after an empty attempt twice, and the
        // invalidations for a client that tracks keys would be held back for the whole wait.
        // Without a leader the batch would wait, and then pop even if its client has left.
        let may_try = !monitors::any_connected(server)
            && !self.is_tracking()
            && server.is_leader_known()
            && !self.input.is_closed();
        let hub = server.shared_hub.as_ref().filter(|_| may_try).map(|it| it.hub.borrow());
        let mut commands =
            self.requests.store_commands().filter(|it| self.requests.may_wait_at(it.index));
        let untried = commands.find(|command| {
            let Some(hub) = &hub else { return true };
            command.row.is_write() && command.keys().any(|key| hub.is_awaited(&key))
        });
        untried.map(|command| command.index)
    }
}
