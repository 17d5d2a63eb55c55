//! The steps of a graceful shutdown, which the driver takes in this order.

use states::Role;

use super::Server;
use crate::group::api::Outcome;
use crate::group::leadership::choice::Choice;
use crate::group::requests::pending::RequestStage;
use crate::group::requests::proposals::refused;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Prepares for a shutdown by starting a leadership transfer if this node is the leader. The
    /// node keeps serving requests until
    /// [`stop_accepting_requests`](Server::stop_accepting_requests). May be called repeatedly.
    pub fn prepare_for_shutdown(&mut self) {
        if self.settings.is_detached {
            self.time_out_all_clients(); // no peer will answer
        }
        if !std::mem::replace(&mut self.admin.is_retiring, true)
            && self.state().role() == Role::Leader
        {
            // Record how far the followers' logs reach while this node, as leader, still knows.
            self.health.handshake.exchange_log_positions(&self.raft);
            self.transfer_if_outranked(None);
        }
    }

    /// Stops accepting client requests. New requests, and pending ones that have not been passed to
    /// Raft or forwarded yet, are rejected with `Stopped`. A leader also starts a leadership
    /// transfer.
    pub fn stop_accepting_requests(&mut self) {
        self.prepare_for_shutdown();
        if !std::mem::replace(&mut self.admin.is_stopping, true) {
            self.health.handshake.exchange_log_positions(&self.raft);
        }
        for id in self.requests.pending.of_clients() {
            if let RequestStage::Unplaced { .. } = self.requests.pending[id].stage {
                self.reply(id, refused(&self.requests.pending[id], Outcome::Stopped));
            }
        }
    }

    /// Returns whether the server has no work in flight and can shut down: no request is pending,
    /// no large reply is being sent to a peer, no leadership transfer from this node is in
    /// progress or due, and no handshake message is waiting to be sent. A detached node could
    /// finish none of these.
    pub fn is_drained(&self) -> bool {
        self.settings.is_detached
            || (self.requests.pending.count() == 0
                && self.requests.long_replies.count() == 0
                && !(self.state().role() == Role::Leader && self.admin.requests.has_transfer())
                && self.choose_leader(None) == Choice::Stay
                && !self.health.handshake.has_more())
    }

    /// Fails every pending client request as if it had timed out.
    pub fn time_out_all_clients(&mut self) {
        for id in self.requests.pending.of_clients() {
            self.time_out(id);
        }
    }
}
