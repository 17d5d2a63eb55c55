//! How a server copes with a slow state machine, its own or another node's: requests wait instead
//! of timing out. Must never extend a request's timeout by more than `max_busy`.

use messages::{Content, Envelope, NodeId};
use states::{Micros, RequestId, Role, Time};

use super::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Returns whether committed entries wait to be applied.
    pub fn has_entries_to_apply(&self) -> bool {
        self.applier.applied() < self.replica().commit_index()
    }

    /// Records how long entries took to apply. This time also counts towards the next snapshot.
    pub fn add_apply_time(&mut self, took: Micros) {
        self.applier.add_apply_time(took);
    }

    /// Notes that this node was too busy for turns until `now`.
    pub fn note_busy(&mut self, now: Time) {
        self.requests.no_timeout_until = now + self.replica().config.election;
    }

    /// Returns until when no request times out, because this node or a voter was busy.
    pub(crate) fn busy_until(&self) -> Time {
        self.requests.no_timeout_until
    }

    /// Returns the keep-alive message that the driver may send while this node is too busy for a
    /// turn.
    pub fn keep_alive_envelope(&self) -> Option<Envelope> {
        let (term, message) =
            (self.replica().term(), self.state().keep_alive_message(self.replica())?);
        Some(Envelope { group: self.settings.group, content: Content::Raft { term, message } })
    }

    /// Returns the nodes that keep-alive messages are sent to.
    pub fn keep_alive_recipients(&self) -> Vec<NodeId> {
        match self.state().role() {
            Role::Leader => self
                .replica()
                .membership()
                .all()
                .filter(|node| *node != self.replica().id)
                .collect(),
            _ => Vec::from_iter(self.state().leader(self.replica())),
        }
    }

    /// Extends the timeout of an expired request if some node is busy. Abandoned writes are exempt,
    /// or they would keep the nodes busy, and so each other alive.
    pub(super) fn extend_timeout(&mut self, id: RequestId) {
        let request = &self.requests.pending[id];
        let is_busy = self.now < self.requests.no_timeout_until;
        if request.expires <= self.now && is_busy && !request.is_abandoned {
            let latest = request.arrived + self.settings.client_timeout + self.settings.max_busy;
            self.requests.pending.postpone_expiry(id, self.requests.no_timeout_until.min(latest));
        }
    }
}
