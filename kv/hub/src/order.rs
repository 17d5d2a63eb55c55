//! Redis subscribes, blocks and serves a client before it reads the next request of any other. Here
//! these steps take errands, so a request that depends on them waits at a barrier.

use std::time::Duration;

use states::Time;
use store::events::Key;

use crate::Hub;

/// What a batch does that earlier requests of other clients must precede.
#[derive(Default, PartialEq, Eq)]
pub struct Conflicts {
    /// Whether it may send a message, or counts subscribers.
    pub publishes: bool,
    /// The streams to which it adds.
    pub appended: Vec<Key>,
    /// The keys from which it removes.
    pub removed: Vec<Key>,
}

/// The place of a batch among the hub's work.
pub struct Barrier {
    conflicts: Conflicts,
    client: u64,
    arrived: Time,
    /// The last change of subscriptions before it, and the first look after it.
    ticket: u64,
    look: u64,
    /// The batch goes on after this time in any case, with half of its own timeout left.
    pub timeout: Duration,
}

impl Hub {
    /// Notes when a client's next change of subscriptions arrived; `None` if it has no more.
    pub fn expect_change(&mut self, client: u64, arrived: Option<Time>) {
        match arrived {
            Some(arrived) => self.changing.insert(client, arrived),
            None => self.changing.remove(&client),
        };
    }

    /// Returns whether a change of subscriptions has not taken effect yet.
    pub fn is_changing(&self) -> bool {
        !self.changing.is_empty() || !self.subscribers.open_tickets().is_empty()
    }

    /// Returns whether an `XREAD` that came before this time has yet to resolve its `$`.
    pub fn lacks_last_id(&self, key: &Key, before: Time) -> bool {
        self.waiters.lacks_last_id(key, before)
    }

    /// Returns whether a removal could take what is due to a waiter that came before this time.
    pub fn is_contested(&self, key: &Key, before: Time) -> bool {
        self.waiters.is_contested(key, before)
    }

    /// Returns whether a blocking command on this key must line up behind other clients.
    pub fn is_awaited(&self, key: &Key) -> bool {
        self.waiters.is_awaited(key)
    }

    /// Places a client's batch.
    pub fn barrier(&mut self, conflicts: Conflicts, client: u64, arrived: Time) -> Barrier {
        // A follower may have acknowledged a push that it has not applied, which only a look shows.
        conflicts.removed.iter().for_each(|key| self.waiters.on_change(key));
        Barrier {
            conflicts,
            client,
            arrived,
            ticket: self.subscribers.open_tickets().end - 1,
            look: self.looks + 1 + u64::from(self.is_looking),
            timeout: Duration::from_micros(self.timeout.0 / 2),
        }
    }

    /// Returns whether the batch must still wait. That can change with each step.
    pub fn holds(&self, barrier: &Barrier) -> bool {
        let &Barrier { ref conflicts, client, arrived, ticket, look, .. } = barrier;
        // Two clients that both publish and then subscribe must not wait for each other.
        let own = (arrived, if self.changing.contains_key(&client) { client } else { u64::MAX });
        let follows_change = || {
            self.subscribers.open_tickets().start <= ticket
                || self.changing.iter().any(|(other, at)| (*at, *other) < own)
        };
        (conflicts.publishes && follows_change())
            || conflicts.appended.iter().any(|key| self.lacks_last_id(key, arrived))
            || conflicts
                .removed
                .iter()
                .any(|key| self.waiters.is_serving(key, arrived, self.looks >= look))
    }
}
