//! The time limits of a node's stop.

use std::time::Duration;

use states::Time;

use crate::node::mailbox::Mailbox;

/// Maximum time that a stop waits for requests under way.
const LIMIT: Duration = Duration::from_millis(3_500);
/// Maximum time for the clients' connections to answer what they have read, and then to send the
/// last replies.
pub(super) const LAST_REPLIES_LIMIT: Duration = Duration::from_millis(500);

/// A stop under way.
pub struct Ending {
    /// Clients' connections may still bring batches that they had read before.
    has_clients: bool,
    /// When no more batches are accepted all the same.
    left_at: Time,
    /// When the server ends, whatever is under way.
    over_at: Time,
}

impl Ending {
    /// Begins a stop.
    pub fn new(now: Time) -> Ending {
        let left_at = now + LAST_REPLIES_LIMIT.into();
        Ending { has_clients: true, left_at, over_at: now + LIMIT.into() }
    }

    /// Returns whether no more batches are to be accepted.
    pub fn is_left(&mut self, mailbox: &Mailbox, now: Time) -> bool {
        self.has_clients &= !mailbox.is_left() && now < self.left_at;
        !self.has_clients
    }

    /// Returns when the stop goes on, even if nothing happens.
    pub fn deadline(&self) -> Time {
        if self.has_clients { self.left_at } else { self.over_at }
    }
}
