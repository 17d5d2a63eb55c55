//! Keeps requests in arrival order relative to the hub's work. Redis subscribes, blocks or serves a
//! client before it reads any other client's next request. Here these steps need requests to the
//! cluster, so a batch that depends on them waits at a barrier.

use std::time::Duration;

use states::Time;
use store::events::Key;

use crate::Hub;

/// The effects of a batch that must come after earlier requests of other clients.
#[derive(Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Whether the batch may publish a message, or counts subscribers.
    pub publishes: bool,
    /// The streams to which the batch appends.
    pub appended: Vec<Key>,
    /// The keys from which the batch removes data.
    pub removed: Vec<Key>,
}

/// The hub's earlier work that a batch must wait for.
pub struct Barrier {
    conflicts: Conflicts,
    client: u64,
    arrived: Time,
    /// The ticket of the last subscription change before the batch.
    ticket: u64,
    /// The number of the first probe that begins after the batch.
    probe: u64,
    /// The batch proceeds after this time in any case, with half of its own timeout left.
    pub timeout: Duration,
}

impl Hub {
    /// Records when a client's pending subscription change arrived, or `None` if it has none.
    pub fn expect_change(&mut self, client: u64, arrived: Option<Time>) {
        match arrived {
            Some(arrived) => self.pending_changes.insert(client, arrived),
            None => self.pending_changes.remove(&client),
        };
    }

    /// Returns whether any subscription change has not taken effect yet.
    pub fn has_pending_subscription_change(&self) -> bool {
        !self.pending_changes.is_empty() || !self.subscribers.open_tickets().is_empty()
    }

    /// Returns whether an `XREAD` that came before this time has yet to resolve its `$`.
    pub fn has_unresolved_last_id(&self, key: &Key, before: Time) -> bool {
        self.waiters.has_unresolved_last_id(key, before)
    }

    /// Returns whether a removal could take data that is due to a waiter that arrived before this
    /// time.
    pub fn has_waiter_with_claim(&self, key: &Key, before: Time) -> bool {
        self.waiters.has_waiter_with_claim(key, before)
    }

    /// Returns whether a blocking command on this key must line up behind other clients.
    pub fn is_awaited(&self, key: &Key) -> bool {
        self.waiters.is_awaited(key)
    }

    /// Creates the barrier at which a client's batch waits.
    pub fn barrier(&mut self, conflicts: Conflicts, client: u64, arrived: Time) -> Barrier {
        // A follower may have acknowledged a push that it has not applied yet, which only a probe
        // reveals.
        conflicts.removed.iter().for_each(|key| self.waiters.on_change(key));
        Barrier {
            conflicts,
            client,
            arrived,
            ticket: self.subscribers.open_tickets().end - 1,
            probe: self.completed_probes + 1 + u64::from(self.is_probing),
            timeout: Duration::from_micros(self.timeout.0 / 2),
        }
    }

    /// Returns whether the batch must still wait at its barrier. This can change with each step.
    pub fn must_wait_at(&self, barrier: &Barrier) -> bool {
        let &Barrier { ref conflicts, client, arrived, ticket, probe, .. } = barrier;
        // Two clients that both publish and then subscribe must not wait for each other.
        let own =
            (arrived, if self.pending_changes.contains_key(&client) { client } else { u64::MAX });
        let follows_change = || {
            self.subscribers.open_tickets().start <= ticket
                || self.pending_changes.iter().any(|(other, at)| (*at, *other) < own)
        };
        (conflicts.publishes && follows_change())
            || conflicts.appended.iter().any(|key| self.has_unresolved_last_id(key, arrived))
            || conflicts
                .removed
                .iter()
                .any(|key| self.waiters.is_serving(key, arrived, self.completed_probes >= probe))
    }
}
