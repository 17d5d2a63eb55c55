//! The batches that a node has from its clients.

use servers::group::api::{Batch, Token};
use servers::group::server::Event;
use servers::machine::StateMachine;

use super::Node;

impl<M: StateMachine> Node<M> {
    /// Submits a batch from `client`. Does nothing if the node is down.
    pub fn submit_batch(&mut self, client: usize, batch: Batch) {
        let Some(up) = &mut self.up else { return };
        up.newest = batch.arrived.0;
        let token = Token(up.next_token);
        up.next_token += 1;
        up.waiting.insert(token, client);
        up.mailbox.push(Event::batch(token, batch));
    }

    /// Gives a client's batch another number, for its outcome. Returns whether the node has such a batch.
    pub(crate) fn hand_over_batch(&mut self, client: usize, number: usize) -> bool {
        let mut waiting = self.up.iter_mut().flat_map(|up| up.waiting.values_mut());
        waiting.find(|it| **it == client).map(|it| *it = number).is_some()
    }

    /// Number of clients whose batches it has.
    pub fn waiting_clients(&self) -> usize {
        self.up.as_ref().map_or(0, |up| up.waiting.len())
    }
}
