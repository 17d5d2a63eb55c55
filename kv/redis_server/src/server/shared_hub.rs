//! The node's hub, as its connections and its task share it.

use std::cell::RefCell;

use hub::Hub;
use states::Time;
use store::events::Events;
use tokio::sync::Notify;

pub const NO_HUB: &[u8] =
    b"-ERR this server does not get the events of its store, so nobody can wait or listen\r\n";

pub struct Listeners {
    pub hub: RefCell<Hub>,
    pub events: Events,
    /// Wakes the hub's task.
    pub work: Notify,
    /// Wakes those who wait for the outcome of any errand.
    pub progress: Notify,
    /// Wakes those who wait at a barrier.
    pub stepped: Notify,
}

impl Listeners {
    pub fn new(hub: Hub, events: Events) -> Listeners {
        Listeners {
            hub: RefCell::new(hub),
            events,
            work: Notify::new(),
            progress: Notify::new(),
            stepped: Notify::new(),
        }
    }

    /// Returns whether a waiter is about to be served.
    pub fn is_astir(&self, clock: fn() -> Time) -> bool {
        let mut hub = self.hub.borrow_mut();
        if hub.has_waiters() && !self.events.is_empty() {
            hub.take_events(clock());
            self.work.notify_one();
        }
        hub.is_astir()
    }

    /// Does something with the hub that gives its task work.
    pub fn tell<T>(&self, act: impl FnOnce(&mut Hub) -> T) -> T {
        self.work.notify_one();
        act(&mut self.hub.borrow_mut())
    }
}
