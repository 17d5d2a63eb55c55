//! The time limits of a graceful shutdown, and the status of a node that has stopped.

use std::time::Duration;

use states::{Role, Time};

use crate::group::api::{Status, Trouble};
use crate::group::health::member_health::{SelfCheck, UnhealthyReason};
use crate::group::status::Leadership;
use crate::monitoring::warnings::escape_control_characters;
use crate::node::mailbox::Mailbox;
use crate::storage::WalError;

/// Maximum time that a shutdown waits for requests in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(3_500);
/// Maximum time for the clients' connections to answer what they have read, and then to send the
/// last replies.
pub(super) const LAST_REPLIES_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval of turns after the last deadline.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The deadlines of a node that is shutting down.
pub struct Shutdown {
    /// Clients' connections may still bring batches that they had read before.
    has_clients: bool,
    /// When the node stops accepting batches, even if client connections remain.
    stop_accepting_at: Time,
    /// When the server stops, whatever is still in progress.
    stop_at: Time,
}

impl Shutdown {
    /// Begins a shutdown.
    pub fn new(now: Time) -> Shutdown {
        let stop_accepting_at = now + LAST_REPLIES_TIMEOUT.into();
        Shutdown { has_clients: true, stop_accepting_at, stop_at: now + DRAIN_TIMEOUT.into() }
    }

    /// Returns whether the node should stop accepting batches.
    pub fn must_stop_accepting(&mut self, mailbox: &Mailbox, now: Time) -> bool {
        self.has_clients &= !mailbox.have_clients_left() && now < self.stop_accepting_at;
        !self.has_clients
    }

    /// Returns when the node needs a turn. Past the deadline it only waits for its last snapshot.
    pub fn next_turn(&self, now: Time) -> Time {
        if self.deadline() > now { self.deadline() } else { now + POLL_INTERVAL.into() }
    }

    /// Returns when the shutdown moves to its next step, even if nothing happens.
    pub fn deadline(&self) -> Time {
        if self.has_clients { self.stop_accepting_at } else { self.stop_at }
    }
}

/// Turns a node's last status into that of a node that has ended with `result`.
pub(super) fn mark_stopped(
    status: &mut Status,
    check: &mut SelfCheck,
    result: &Result<(), WalError>,
) -> Leadership {
    let text = match result {
        Ok(()) => "this node has stopped".to_owned(),
        Err(error) => escape_control_characters(&format!("this node has stopped: {error}")),
    };
    status.troubles = [Trouble { kind: "stopped", about: None, lasts: 0, text }].into();
    (status.role, status.leader) = (Role::Follower, None);
    (status.replicates, status.survives) = (None, None);
    for peer in &mut status.peers {
        (peer.matched, peer.level, peer.replicates) = (None, None, None);
        (peer.clock_ahead, peer.snapshot) = (None, None);
    }
    check.readiness = Err(UnhealthyReason::Leaderless);
    Leadership { role: status.role, term: status.term, leader: None }
}
