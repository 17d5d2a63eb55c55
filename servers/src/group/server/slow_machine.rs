//! What a server does about a state machine that takes long, its own or another node's: requests
//! wait, and do not time out. Must never let a request wait for longer than `max_busy` more.

use messages::{Content, Envelope, NodeId};
use states::{Micros, RequestId, Role, Time};

use super::Server;
use crate::group::apply::turn_deadline::Overtime;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Returns the flag by which the driver ends a turn that takes long.
    pub fn overtime(&self) -> Overtime {
        self.applier.overtime().clone()
    }

    /// Returns whether [`apply`](Server::apply) has done enough for this turn.
    pub fn has_done_enough(&self) -> bool {
        self.applier.has_done_enough()
    }

    /// Returns whether committed entries wait to be applied.
    pub fn has_entries_to_apply(&self) -> bool {
        self.applier.applied() < self.replica().commit_index()
    }

    /// Notes how long entries have taken to apply. A snapshot is due by that, too.
    pub fn note_work(&mut self, took: Micros) {
        self.applier.note_work(took);
    }

    /// Notes that this node was too busy for turns until `now`.
    pub fn note_busy(&mut self, now: Time) {
        self.requests.no_timeout_until = now + self.replica().config.election;
    }

    /// Handles a sign of life. A single busy follower holds no request up, but it is rare.
    pub(super) fn on_busy(&mut self, from: NodeId) {
        if self.replica().membership().is_voter(from) {
            self.note_busy(self.now);
        }
    }

    /// Returns what the driver may send for this node while it is too busy for a turn.
    pub fn sign_of_life(&self) -> Option<Envelope> {
        let (term, message) =
            (self.replica().term(), self.state().keep_alive_message(self.replica())?);
        Some(Envelope { group: self.settings.group, content: Content::Raft { term, message } })
    }

    /// Returns the nodes that it is for.
    pub fn watchers(&self) -> Vec<NodeId> {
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

    /// Gives a request whose time is over more of it, if a node is busy.
    pub(super) fn extend_timeout(&mut self, id: RequestId) {
        let request = &self.requests.pending[id];
        if request.expires <= self.now && self.now < self.requests.no_timeout_until {
            let latest = request.arrived + self.settings.client_timeout + self.settings.max_busy;
            self.requests.pending.put_off(id, self.requests.no_timeout_until.min(latest));
        }
    }
}
