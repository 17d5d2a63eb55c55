//! Charges a connection for the memory of its subscriptions and blocking commands, and tells the
//! hub which user it is logged in as.

use states::Time;
use store::arguments::Arguments;
use store::blocking_queries::{BlockingRequest, probe_size};
use store::scope::Scope;

use super::Connection;
use crate::backend::Backend;
use crate::client_quota::NO_MEMORY;
use crate::server::RedisServer;
use crate::server::client_list::Client;
use crate::server::tracking::Tracking;

/// The hub's overhead for each key or channel, in bytes.
const NAME_OVERHEAD_BYTES: usize = 640;
/// Number of copies that the hub keeps of each key or channel name.
const COPIES_PER_NAME: usize = 3;

/// Maximum size of the query for one waiter's keys, in bytes. A follower may have to forward it.
const MAX_PROBE_BYTES: usize = 16 << 20;
const TOO_MANY_KEYS: &str = "ERR the keys of one blocking command would exceed 16 MiB";

fn memory_of_names(count: usize, bytes: usize) -> usize {
    count * NAME_OVERHEAD_BYTES + COPIES_PER_NAME * bytes
}

/// A connection's accounting of the state that the hub keeps for it.
#[derive(Default)]
pub struct HubAccounting {
    /// Memory charged to the client for its names, subscriptions, tracking prefixes and the keys
    /// that it is blocked on, in bytes.
    pub memory_bytes: usize,
    /// Whether the hub was told that the client has a subscribe or unsubscribe request pending.
    /// Later batches of other clients may wait for that request.
    is_change_expected: bool,
}

impl HubAccounting {
    /// Tells the hub when the client's pending subscription change arrived, or that none is pending
    /// any more.
    #[inline]
    pub fn expect_change(&mut self, server: &RedisServer, client: &Client, arrived: Option<Time>) {
        let was_expected = std::mem::replace(&mut self.is_change_expected, arrived.is_some());
        if (was_expected || arrived.is_some())
            && let Some(shared_hub) = &server.shared_hub
        {
            shared_hub.with_hub(|hub| hub.expect_change(client.id, arrived));
        }
    }

    fn recount_memory(&mut self, client: &Client) {
        let names = client.library.iter().chain([&client.name]).map(|name| name.borrow().len());
        self.memory_bytes = memory_of_names(
            client.inbox.subscriptions().iter().sum(),
            client.inbox.subscribed_name_bytes(),
        ) + client.tracking.borrow().as_deref().map_or(0, Tracking::memory)
            + names.sum::<usize>();
    }
}

impl<B: Backend> Connection<B> {
    /// Returns the memory that subscribing to `names` (if `adds`) or unsubscribing from them needs,
    /// in bytes, or an error reply if the server cannot spare it.
    pub(super) fn check_subscription_memory(
        &self,
        names: &[Arguments],
        adds: bool,
    ) -> Result<usize, &'static str> {
        let bytes = names.iter().map(|it| memory_of_names(it.len(), it.size())).sum();
        if adds {
            self.check_memory(self.hub_accounting.memory_bytes, bytes)
        } else {
            self.check_memory(0, bytes.saturating_sub(self.hub_accounting.memory_bytes))
        }
    }

    /// Parses a blocking command, and returns it with its memory cost in bytes, or the error that
    /// refuses it.
    pub(super) fn parse_and_check_wait(
        &self,
        scope: Scope,
        request: Arguments,
    ) -> Option<Result<(BlockingRequest, usize), &'static str>> {
        // Parsing can stop at this many keys, since they alone exceed the memory budget.
        let most = self.permit.server.memory.client_budget() / NAME_OVERHEAD_BYTES + 1;
        let wait = BlockingRequest::within(most, scope, request.clone())?;
        let probe_bytes = wait.queues.iter().map(probe_size).sum();
        if MAX_PROBE_BYTES < probe_bytes {
            return Some(Err(TOO_MANY_KEYS));
        }
        let bytes = memory_of_names(wait.queues.len(), probe_bytes) + request.size();
        Some(self.check_memory(0, bytes).map(|bytes| (wait, bytes)))
    }

    fn check_memory(&self, has: usize, bytes: usize) -> Result<usize, &'static str> {
        self.permit.server.has_room_for(has, bytes).then_some(bytes).ok_or(NO_MEMORY)
    }

    /// Recounts the memory that the node keeps for the client, and tells the hub its user. A request
    /// may have changed both.
    pub(super) fn refresh_memory_and_login(&mut self) {
        let (server, client) = (&self.permit.server, &self.client_session.client);
        let inbox = &client.inbox;
        self.hub_accounting.recount_memory(client);
        if let Some(shared_hub) = &server.shared_hub {
            let (user, users) = (client.login.user_id(), server.access_control.mirror.users());
            if !inbox.has_login(user, users.version()) {
                shared_hub.with_hub(|hub| hub.set_user(inbox, user, &users));
            }
        }
    }
}
