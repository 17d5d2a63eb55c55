//! What each connection takes of the node's limits on clients and on their memory.

use std::cell::Cell;
use std::rc::Rc;

use tokio::task::AbortHandle;

use crate::server::RedisServer;
use crate::server::reserve::Reserved;

/// Bytes that a connection may hold without a look at the others.
pub const LITTLE: usize = 16 << 10;

impl RedisServer {
    /// Disconnects the clients that hold most, until all but one fit into their memory together. So
    /// a single client can have the longest request or reply.
    fn shed(&self) {
        let mut clients = self.roster.all();
        clients.sort_by_key(|client| (!client.no_evict.get(), client.holding.get().bytes()));
        let mut held: usize = clients.iter().map(|client| client.holding.get().bytes()).sum();
        while let Some(largest) = clients.pop() {
            let bytes = largest.holding.get().bytes();
            held -= bytes;
            if held <= self.memory.for_clients() {
                return;
            }
            log::warn!(
                "disconnected {}, which held {bytes} bytes: the clients' buffers are full",
                largest.address
            );
            self.count_refused();
            self.roster.remove(largest.id).inspect(AbortHandle::abort);
        }
    }

    /// Returns a place for one more client, or `None` if there are too many.
    pub(crate) fn admit(self: &Rc<Self>) -> Option<Place> {
        if self.connected.get() >= self.settings.max_clients {
            self.statistics.borrow_mut().rejected_connections += 1;
            return None;
        }
        self.statistics.borrow_mut().connections += 1;
        self.connected.set(self.connected.get() + 1);
        Some(self.place(None))
    }

    /// Returns a place for a client that was not admitted, and may be a member.
    pub(crate) fn admit_to_reserve(self: &Rc<Self>) -> Option<Place> {
        self.count_refused();
        Some(self.place(Some(self.reserve.take()?)))
    }

    fn place(self: &Rc<Self>, reserved: Option<Reserved>) -> Place {
        self.last_id.set(self.last_id.get() + 1);
        Place { server: Rc::clone(self), id: self.last_id.get(), held: Cell::new(0), reserved }
    }
}

/// One connection's place among `max_clients`, or in the reserve. Free again when dropped.
pub struct Place {
    pub server: Rc<RedisServer>,
    pub id: u64,
    held: Cell<usize>,
    reserved: Option<Reserved>,
}

impl Place {
    pub fn is_reserved(&self) -> bool {
        self.reserved.is_some()
    }

    /// Notes how many bytes of requests and replies the connection holds.
    pub fn hold(&self, bytes: usize) {
        let (server, before) = (&self.server, self.held.replace(bytes));
        server.held.update(|all| all + bytes - before);
        if bytes > before.max(LITTLE) && server.held.get() - bytes > server.memory.for_clients() {
            server.shed();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.hold(0);
        self.server.leave_hub(self.id);
        self.server.roster.remove(self.id);
        self.server.connected.update(|count| count - usize::from(!self.is_reserved()));
    }
}
