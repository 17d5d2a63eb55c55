//! Keeps a batch behind the subscriptions and blocked clients that reached this node before it. Must
//! not delay a batch that cannot affect them.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use hub::{Barrier, Conflicts};
use states::Time;
use store::categories::{PUBSUB, SCRIPTING, STREAM};
use store::events::Key;
use store::rows::Row;

use super::Connection;
use crate::backend::Backend;
use crate::server::shared_hub::Listeners;

fn removes(row: &Row) -> bool {
    row.keys.first.last() == Some(&"delete")
}

impl<B: Backend> Connection<B> {
    /// Tells the hub when the client's pending subscription change arrived. Other clients wait for
    /// that change, so `arrived` must be `None` whenever this connection is waiting for its client.
    #[inline]
    pub(super) fn expect_change(&mut self, arrived: Option<Time>) {
        self.listening.expect_change(&self.permit.server, &self.client_session.client, arrived);
    }

    /// Returns the barrier at which the batch must wait, and may shorten the batch.
    #[inline]
    pub(super) fn find_barrier(&mut self) -> Option<Box<Barrier>> {
        let listeners = self.permit.server.listeners.as_ref().filter(|it| {
            let hub = it.hub.borrow();
            (hub.has_waiters() || hub.is_changing()) && self.requests.for_the_hub().is_none()
        })?;
        let (_, arrived) = self.requests.last()?;
        let conflicts = self.conflicts(listeners, arrived);
        if conflicts == Conflicts::default() {
            return None;
        }
        if let Some(place) = self.removal_after_push(&conflicts.removed) {
            self.requests.cut(place);
            return self.find_barrier();
        }
        Some(Box::new(
            listeners.tell(|hub| hub.barrier(conflicts, self.client_session.client.id, arrived)),
        ))
    }

    fn conflicts(&self, listeners: &Listeners, arrived: Time) -> Conflicts {
        let (mut conflicts, hub) = (Conflicts::default(), listeners.hub.borrow());
        let (is_changing, is_notifying) = (hub.is_changing(), listeners.events.is_notifying());
        self.requests.stored().for_each(|stored| {
            let row = stored.row;
            conflicts.publishes |= is_changing
                && (row.stated.meets(PUBSUB.and(SCRIPTING)) || (is_notifying && row.is_write()));
            if removes(row) {
                conflicts
                    .removed
                    .extend(stored.keys().filter(|key| hub.is_contested(key, arrived)));
            } else if row.grows && row.stated.meets(STREAM.and(SCRIPTING)) {
                conflicts
                    .appended
                    .extend(stored.keys().filter(|key| hub.lacks_last_id(key, arrived)));
            }
        });
        conflicts
    }

    /// Returns the index of the first request that removes from one of these keys after an earlier
    /// request has added to it. Blocked clients must be served between the two.
    fn removal_after_push(&self, keys: &[Key]) -> Option<usize> {
        let mut pushes = BTreeMap::from_iter(keys.iter().map(|key| (key.clone(), usize::MAX)));
        for stored in self.requests.stored() {
            for key in stored.keys() {
                match pushes.get_mut(&key) {
                    Some(first) if removes(stored.row) && *first < stored.place => {
                        return Some(stored.place);
                    }
                    Some(first) if stored.row.grows && !removes(stored.row) => {
                        *first = stored.place.min(*first)
                    }
                    _ => {}
                }
            }
        }
        None
    }

    pub(super) async fn wait_at(&mut self, barrier: Box<Barrier>) -> io::Result<()> {
        let server = Rc::clone(&self.permit.server);
        let Some(listeners) = &server.listeners else { return Ok(()) };
        let holds = || listeners.hub.borrow().holds(&barrier);
        let passed = tokio::time::timeout(barrier.timeout, async {
            while holds() {
                listeners.stepped.notified().await;
            }
        });
        self.read_ahead_until(passed).await.map(drop)
    }
}
