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
use crate::server::shared_hub::SharedHub;

fn may_remove_data(row: &Row) -> bool {
    row.keys.first.last() == Some(&"delete")
}

impl<B: Backend> Connection<B> {
    /// Tells the hub when the client's pending subscription change arrived. Other clients wait for
    /// that change, so `arrived` must be `None` whenever this connection is waiting for its client.
    #[inline]
    pub(super) fn expect_change(&mut self, arrived: Option<Time>) {
        self.hub_accounting.expect_change(
            &self.permit.server,
            &self.client_session.client,
            arrived,
        );
    }

    /// Returns the barrier at which the batch must wait, and may shorten the batch.
    #[inline]
    pub(super) fn find_barrier(&mut self) -> Option<Box<Barrier>> {
        let shared_hub = self.permit.server.shared_hub.as_ref().filter(|it| {
            let hub = it.hub.borrow();
            (hub.has_waiters() || hub.has_pending_subscription_change())
                && self.requests.hub_request().is_none()
        })?;
        let (_, arrived) = self.requests.last()?;
        let conflicts = self.conflicts(shared_hub, arrived);
        if conflicts == Conflicts::default() {
            return None;
        }
        if let Some(index) = self.removal_after_push(&conflicts.removed) {
            self.requests.truncate_batch(index);
            return self.find_barrier();
        }
        Some(Box::new(
            shared_hub
                .with_hub(|hub| hub.barrier(conflicts, self.client_session.client.id, arrived)),
        ))
    }

    /// Finds the effects of the batch that must wait for earlier work of the hub.
    fn conflicts(&self, shared_hub: &SharedHub, arrived: Time) -> Conflicts {
        let (mut conflicts, hub) = (Conflicts::default(), shared_hub.hub.borrow());
        let (has_pending_subscription_change, is_notifying) =
            (hub.has_pending_subscription_change(), shared_hub.events.is_notifying());
        self.requests.store_commands().for_each(|stored| {
            let row = stored.row;
            conflicts.publishes |= has_pending_subscription_change
                && (row.listed_categories.intersects(PUBSUB.union(SCRIPTING))
                    || (is_notifying && row.is_write()));
            if may_remove_data(row) {
                conflicts
                    .removed
                    .extend(stored.keys().filter(|key| hub.has_waiter_with_claim(key, arrived)));
            } else if row.grows && row.listed_categories.intersects(STREAM.union(SCRIPTING)) {
                conflicts
                    .appended
                    .extend(stored.keys().filter(|key| hub.has_unresolved_last_id(key, arrived)));
            }
        });
        conflicts
    }

    /// Returns the index of the first request that removes from one of these keys after an earlier
    /// request has added to it. Blocked clients must be served between the two.
    fn removal_after_push(&self, keys: &[Key]) -> Option<usize> {
        let mut pushes = BTreeMap::from_iter(keys.iter().map(|key| (key.clone(), usize::MAX)));
        for stored in self.requests.store_commands() {
            for key in stored.keys() {
                match pushes.get_mut(&key) {
                    Some(first_push)
                        if may_remove_data(stored.row) && *first_push < stored.index =>
                    {
                        return Some(stored.index);
                    }
                    Some(first_push) if stored.row.grows && !may_remove_data(stored.row) => {
                        *first_push = stored.index.min(*first_push)
                    }
                    _ => {}
                }
            }
        }
        None
    }

    pub(super) async fn wait_at_barrier(&mut self, barrier: Box<Barrier>) -> io::Result<()> {
        let server = Rc::clone(&self.permit.server);
        let Some(shared_hub) = &server.shared_hub else { return Ok(()) };
        let holds = || shared_hub.hub.borrow().must_wait_at(&barrier);
        let passed = tokio::time::timeout(barrier.timeout, async {
            while holds() {
                shared_hub.stepped.notified().await;
            }
        });
        self.read_ahead_until(passed).await.map(drop)
    }
}
