//! The node's hub, shared between the connections and the task that drives it.

use std::cell::RefCell;

use hub::Hub;
use states::Time;
use store::events::Events;
use tokio::sync::Notify;

pub const NO_HUB: &[u8] =
    b"-ERR this server does not get the events of its store, so nobody can wait or listen\r\n";

/// The hub, the store's events that feed it, and the signals between its task and the connections.
pub struct SharedHub {
    pub hub: RefCell<Hub>,
    pub events: Events,
    /// Wakes the hub's task.
    pub work: Notify,
    /// Notified whenever one of the hub's requests to the node completes.
    pub progress: Notify,
    /// Notified after each step of the hub, for batches that wait at a barrier.
    pub stepped: Notify,
}

impl SharedHub {
    pub fn new(hub: Hub, events: Events) -> SharedHub {
        SharedHub {
            hub: RefCell::new(hub),
            events,
            work: Notify::new(),
            progress: Notify::new(),
            stepped: Notify::new(),
        }
    }

    /// Returns whether a waiter is about to be served.
    pub fn is_serving_waiters(&self, clock: fn() -> Time) -> bool {
        let mut hub = self.hub.borrow_mut();
        if hub.has_waiters() && !self.events.is_empty() {
            hub.take_events(clock());
            self.work.notify_one();
        }
        hub.is_serving_waiters()
    }

    /// Calls `act` on the hub, and wakes the hub's task to handle the resulting work.
    pub fn with_hub<T>(&self, act: impl FnOnce(&mut Hub) -> T) -> T {
        self.work.notify_one();
        act(&mut self.hub.borrow_mut())
    }
}
