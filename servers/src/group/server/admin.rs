//! Hand-overs that a follower asks for: for its priority, or because a person wants another leader.

use messages::{Content, Level, NodeId};
use states::Role;

use super::Server;
use crate::group::admin::requests::Order;
use crate::machine::StateMachine;

/// The priority of an offer that passes on a person's wish. No configuration allows it.
const ASKED_FOR: u64 = u64::MAX;

impl<M: StateMachine> Server<M> {
    /// Asks the leader to hand over, be it this node or another. Nothing answers that. Another node
    /// is only asked from [`Level::TENTH`] on.
    pub fn ask_for_hand_over(&mut self) {
        let Some(leader) = self.leadership().leader else { return };
        if leader != self.replica().id {
            if self.replica().log().level() >= Level::TENTH {
                self.send(leader, Content::Offer(ASKED_FOR));
            }
        } else if !self.orders.has_hand_over() {
            self.order(Order::HandOver(None));
        }
    }

    pub(super) fn on_offer(&mut self, from: NodeId, priority: u64) {
        if priority != ASKED_FOR {
            if self.preference.accepts(from, priority, self.now, &self.raft) {
                self.order(Order::HandOver(Some(from)));
            }
        } else if self.state().role() == Role::Leader && self.replica().membership().is_member(from)
        {
            self.ask_for_hand_over();
        }
    }
}
