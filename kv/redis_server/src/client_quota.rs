//! What each connection takes of the node's limits on clients and on their memory.

use std::cell::Cell;
use std::rc::Rc;

use states::Micros;
use tokio::task::AbortHandle;

use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::reserved_connections::Reserved;

/// Bytes that a connection may hold without a look at the others, and before it has logged in.
const LITTLE: usize = 16 << 10;
const VERY_LITTLE: usize = 4 << 10;

/// Bytes that one client without a login may hold, and all of them, if each has more than very little.
const OF_STRANGER: usize = 256 << 10;
const OF_STRANGERS: usize = 4 << 20;

/// Bytes of subscriptions, prefixes and keys to wait for that are never refused to a client.
const MODEST: usize = 256 << 10;
pub const NO_MEMORY: &str =
    "OOM this node has no memory left for so many keys, channels or prefixes";

/// Under pressure, the time for which even the largest client is spared after its request.
const GRACE: Micros = Micros(1_000_000);

impl RedisServer {
    /// Disconnects the clients that hold most, until all but one fit into their memory together. So
    /// a single client can have the longest request or reply. Under pressure, replicas count too.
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

    /// Returns whether the node may keep `more` bytes for a client, besides those that it `has`.
    pub(crate) fn has_room_for(&self, has: usize, more: usize) -> bool {
        has + more <= MODEST || self.held.get() + more <= self.memory.for_clients()
    }

    /// Returns a place for one more client, or `None` if there are too many.
    pub(crate) fn admit(self: &Rc<Self>) -> Option<ClientPermit> {
        if self.connected.get() >= self.max_clients().min(self.memory.pressure.max_clients()) {
            self.statistics.borrow_mut().rejected_connections += 1;
            return None;
        }
        self.statistics.borrow_mut().connections += 1;
        self.connected.set(self.connected.get() + 1);
        Some(self.place(None))
    }

    /// Returns a place for a client that was not admitted, and may be a member.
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

/// One connection's place among `max_clients`, or in the reserve. Free again when dropped.
pub struct ClientPermit {
    pub server: Rc<RedisServer>,
    pub id: u64,
    /// Its bytes, and those of them that count as a stranger's.
    held: Cell<(usize, usize)>,
    reserved: Option<Reserved>,
}

impl ClientPermit {
    pub fn is_reserved(&self) -> bool {
        self.reserved.is_some()
    }

    /// Notes how many bytes the connection holds. Returns whether it may stay. A client without a
    /// login never displaces another.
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
        // Those that were disconnected free their memory only when their tasks run next.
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
