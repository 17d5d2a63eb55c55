//! Enforces the node's limits on the number of clients and on the memory that they use.

use std::cell::Cell;
use std::rc::Rc;

use states::Micros;
use tokio::task::AbortHandle;

use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::reserved_connections::Reserved;

/// A connection that uses at most this many bytes never causes others to be evicted.
const LITTLE: usize = 16 << 10;
const VERY_LITTLE: usize = 4 << 10;

/// Memory limit of one unauthenticated client, in bytes.
const OF_STRANGER: usize = 256 << 10;
const OF_STRANGERS: usize = 4 << 20;

/// Memory for subscriptions, tracking prefixes and blocking keys that a client is always granted,
/// in bytes.
const MODEST: usize = 256 << 10;
pub const NO_MEMORY: &str =
    "OOM this node has no memory left for so many keys, channels or prefixes";

/// Under memory pressure, how long after its last request the largest client is still spared.
const GRACE: Micros = Micros(1_000_000);

impl RedisServer {
    /// Disconnects the clients that use the most memory, until all but the largest fit into the
    /// budget for clients. The exception lets a single client have a request or reply of the
    /// maximum size. Under memory pressure, the backlog of Redis replicas counts too.
    pub(crate) fn shed(&self) {
        let (is_short, now) = (self.is_short_of_memory(), (self.settings.clock)());
        let charge =
            |it: &Client| it.holding.get().bytes() + if is_short { it.unsent_changes() } else { 0 };
        let mut clients = self.roster.all();
        clients.retain(|client| charge(client) > VERY_LITTLE);
        let mut held: usize = clients.iter().map(|client| charge(client)).sum();
        clients.sort_by_key(|client| (!client.no_evict.get(), charge(client)));
        while let Some(largest) = clients.pop() {
            let bytes = charge(&largest);
            let spared = if !is_short || now < largest.active.get() + GRACE { bytes } else { 0 };
            if held - spared <= self.memory.for_clients() {
                return;
            }
            held -= bytes;
            log::warn!(
                "disconnected {}, which was using {bytes} bytes: the memory limit for client \
                 buffers was reached",
                largest.address
            );
            self.disconnect(largest.id);
        }
    }

    pub(crate) fn disconnect(&self, client: u64) {
        self.count_refused();
        self.roster.remove(client).inspect(AbortHandle::abort);
    }

    /// Returns whether a client that already `has` that many bytes may use `more`.
    pub(crate) fn has_room_for(&self, has: usize, more: usize) -> bool {
        has + more <= MODEST || self.held.get() + more <= self.memory.for_clients()
    }

    /// Returns a permit for one more client, or `None` if the maximum is reached.
    pub(crate) fn admit(self: &Rc<Self>) -> Option<ClientPermit> {
        if self.connected.get() >= self.max_clients().min(self.memory.pressure.max_clients()) {
            self.statistics.borrow_mut().rejected_connections += 1;
            return None;
        }
        self.statistics.borrow_mut().connections += 1;
        self.connected.set(self.connected.get() + 1);
        Some(self.place(None))
    }

    /// Returns a permit for a reserved connection, if one is free. This is for a client that was
    /// not admitted, but may be a cluster member.
    pub(crate) fn admit_to_reserve(self: &Rc<Self>) -> Option<ClientPermit> {
        self.count_refused();
        Some(self.place(Some(self.reserve.take()?)))
    }

    fn place(self: &Rc<Self>, reserved: Option<Reserved>) -> ClientPermit {
        self.last_id.set(self.last_id.get() + 1);
        ClientPermit {
            server: Rc::clone(self),
            id: self.last_id.get(),
            held: Cell::default(),
            reserved,
        }
    }
}

/// A connection's slot among `max_clients`, or among the reserved connections. Released when
/// dropped.
pub struct ClientPermit {
    pub server: Rc<RedisServer>,
    pub id: u64,
    /// The bytes charged to this connection, and how many of them count as unauthenticated.
    held: Cell<(usize, usize)>,
    reserved: Option<Reserved>,
}

impl ClientPermit {
    pub fn is_reserved(&self) -> bool {
        self.reserved.is_some()
    }

    /// Records how many bytes the connection uses, and returns whether it may stay open. An
    /// unauthenticated client never causes another to be evicted.
    #[must_use]
    pub fn hold(&self, bytes: usize, is_stranger: impl FnOnce() -> bool) -> bool {
        let server = &self.server;
        let strange = if bytes > VERY_LITTLE && is_stranger() { bytes } else { 0 };
        let (before, strange_before) = self.held.replace((bytes, strange));
        server.held.update(|all| all + bytes - before);
        server.held_by_strangers.update(|all| all + strange - strange_before);
        if strange > strange_before {
            return strange <= OF_STRANGER && server.held_by_strangers.get() <= OF_STRANGERS;
        }
        let of_others = server.held.get() - bytes;
        if bytes <= before.max(LITTLE) || of_others <= server.memory.for_clients() {
            return true;
        }
        server.shed();
        // Evicted clients free their memory only when their tasks next run, so allow some excess.
        bytes <= MODEST || of_others / 3 <= server.memory.for_clients()
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        _ = self.hold(0, || false);
        self.server.leave_hub(self.id);
        self.server.roster.remove(self.id);
        self.server.connected.update(|count| count - usize::from(!self.is_reserved()));
    }
}
