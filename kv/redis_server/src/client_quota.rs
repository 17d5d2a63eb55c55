//! Enforces the node's limits on the number of clients and on the memory that they use.

use std::cell::Cell;
use std::rc::Rc;

use states::Micros;
use tokio::task::AbortHandle;

use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::login::Login;
use crate::server::reserved_connections::ReservedSlot;

/// A connection that uses at most this many bytes never causes others to be evicted.
const EVICTION_THRESHOLD_BYTES: usize = 16 << 10;
/// A connection that uses at most this many bytes is never evicted, and does not count towards the
/// limits for unauthenticated clients.
const NEGLIGIBLE_BYTES: usize = 4 << 10;

/// Memory limit of one unauthenticated client, in bytes.
const MAX_UNAUTHENTICATED_BYTES: usize = 256 << 10;
/// Memory limit of all unauthenticated clients together, in bytes.
const MAX_UNAUTHENTICATED_TOTAL_BYTES: usize = 4 << 20;

/// Memory for subscriptions, tracking prefixes and blocking keys that a client is always granted,
/// in bytes.
const GUARANTEED_BYTES: usize = 256 << 10;
pub const NO_MEMORY: &str =
    "OOM this node has no memory left for so many keys, channels or prefixes";

/// Under memory pressure, how long after its last request the largest client is still spared.
const EVICTION_GRACE_PERIOD: Micros = Micros(1_000_000);

impl RedisServer {
    /// Disconnects the clients that use the most memory, until all but the largest fit into the
    /// budget for clients. The exception lets a single client have a request or reply of the
    /// maximum size. Under memory pressure, the backlog of Redis replicas counts too.
    pub(crate) fn evict_largest_clients(&self) {
        let (is_short, now) = (self.is_short_of_memory(), (self.settings.clock)());
        let charge = |it: &Client| {
            it.snapshot.get().bytes() + if is_short { it.unsent_changes() } else { 0 }
        };
        let mut clients = self.clients.all();
        clients.retain(|client| charge(client) > NEGLIGIBLE_BYTES);
        let mut held: usize = clients.iter().map(|client| charge(client)).sum();
        clients.sort_by_key(|client| (!client.no_evict.get(), charge(client)));
        while let Some(largest) = clients.pop() {
            let bytes = charge(&largest);
            let spared = if !is_short || now < largest.last_request_at.get() + EVICTION_GRACE_PERIOD
            {
                bytes
            } else {
                0
            };
            if held - spared <= self.memory.client_budget() {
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
        self.clients.remove(client).inspect(AbortHandle::abort);
    }

    /// Closes the connections that have lost their access since the last call. One that sends a
    /// request finds that out itself, but subscribers, monitors and replicas send none.
    pub(crate) fn close_revoked_connections(&self) {
        let generation = self.access_control.mirror.generation();
        if self.swept_users_generation.replace(generation) != generation {
            let has_lost = |login: &Login| login.end_if_revoked() || login.refusal().is_some();
            for client in self.clients.all().iter().filter(|it| has_lost(&it.login)) {
                self.clients.remove(client.id).inspect(AbortHandle::abort);
            }
        }
    }

    /// Returns whether a client that already `has` that many bytes may use `more`.
    pub(crate) fn has_room_for(&self, has: usize, more: usize) -> bool {
        has + more <= GUARANTEED_BYTES
            || self.client_bytes.get() + more <= self.memory.client_budget()
    }

    /// Returns a permit for one more client, or `None` if the maximum is reached.
    pub(crate) fn admit(self: &Rc<Self>) -> Option<ClientPermit> {
        if !self.has_room_for_client() {
            self.statistics.borrow_mut().rejected_connections += 1;
            return None;
        }
        self.statistics.borrow_mut().connections += 1;
        self.connected.set(self.connected.get() + 1);
        Some(self.new_permit(None))
    }

    /// Returns a permit for a reserved connection, if one is free. This is for a client that was
    /// not admitted, but may be a cluster member.
    pub(crate) fn admit_to_reserved_slot(self: &Rc<Self>) -> Option<ClientPermit> {
        self.count_refused();
        Some(self.new_permit(Some(self.reserved_slots.take()?)))
    }

    fn new_permit(self: &Rc<Self>, reserved: Option<ReservedSlot>) -> ClientPermit {
        self.last_client_id.set(self.last_client_id.get() + 1);
        ClientPermit {
            server: Rc::clone(self),
            id: self.last_client_id.get(),
            charged_bytes: Cell::default(),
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
    charged_bytes: Cell<(usize, usize)>,
    reserved: Option<ReservedSlot>,
}

impl ClientPermit {
    pub fn is_reserved(&self) -> bool {
        self.reserved.is_some()
    }

    /// Records how many bytes the connection uses, and returns whether it may stay open. An
    /// unauthenticated client never causes another to be evicted.
    #[must_use]
    pub fn charge_memory(&self, bytes: usize, is_unauthenticated: impl FnOnce() -> bool) -> bool {
        let server = &self.server;
        let unauthenticated =
            if bytes > NEGLIGIBLE_BYTES && is_unauthenticated() { bytes } else { 0 };
        let (before, unauthenticated_before) = self.charged_bytes.replace((bytes, unauthenticated));
        server.client_bytes.update(|all| all + bytes - before);
        server
            .unauthenticated_client_bytes
            .update(|all| all + unauthenticated - unauthenticated_before);
        if unauthenticated > unauthenticated_before {
            return unauthenticated <= MAX_UNAUTHENTICATED_BYTES
                && server.unauthenticated_client_bytes.get() <= MAX_UNAUTHENTICATED_TOTAL_BYTES;
        }
        let of_others = server.client_bytes.get() - bytes;
        if bytes <= before.max(EVICTION_THRESHOLD_BYTES)
            || of_others <= server.memory.client_budget()
        {
            return true;
        }
        server.evict_largest_clients();
        // Evicted clients free their memory only when their tasks next run, so allow some excess.
        bytes <= GUARANTEED_BYTES || of_others / 3 <= server.memory.client_budget()
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        _ = self.charge_memory(0, || false);
        self.server.leave_hub(self.id);
        self.server.clients.remove(self.id);
        self.server.connected.update(|count| count - usize::from(!self.is_reserved()));
    }
}
