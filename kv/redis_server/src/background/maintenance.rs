//! Periodic maintenance tasks: closing idle connections, sampling rates, auditing script flushes,
//! and taking the snapshots of `BGSAVE`.

use std::time::Duration;

use admin::server::audit::{Actor, Change, User};
use servers::os::lazy_timer;
use states::Micros;
use store::events::script_flushes::ScriptFlush;
use tokio::task::AbortHandle;

use crate::backend::Backend;
use crate::server::RedisServer;
use crate::server::runtime_config::IDLE_TIMEOUT;

/// Interval of the maintenance tasks. Redis measures both idle times and rates in seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Closes the connections whose password was revoked, or that were idle for longer than `timeout`.
/// Never returns.
pub async fn close_stale_connections(server: &RedisServer) {
    loop {
        lazy_timer::sleep(POLL_INTERVAL).await;
        server.close_revoked_connections();
        let (seconds @ 1.., now) =
            (server.runtime_config.get(IDLE_TIMEOUT), (server.settings.clock)())
        else {
            continue;
        };
        for client in server.clients.all() {
            if client.snapshot.get().has_unanswered_request
                || client.inbox.is_subscribed()
                || client.is_monitor.get()
                || client.is_replica()
                || client.is_internal_client()
            {
                // The client may stay busy until the next check, so its idle time starts then.
                client.idle_since.set(now + Micros::from(POLL_INTERVAL));
            } else if now > client.idle_since.get() + Micros(1_000_000 * seconds.unsigned_abs()) {
                server.clients.remove(client.id).inspect(AbortHandle::abort);
            }
        }
    }
}

/// Samples the rates of commands and traffic. Never returns.
pub async fn sample_rates(server: &RedisServer) {
    loop {
        let now = (server.settings.clock)();
        server.statistics.borrow_mut().sample(now);
        server.sample_traffic(now);
        lazy_timer::sleep(POLL_INTERVAL).await;
    }
}

/// Adds script flushes to the audit trail. Skips the log entries that the node had before it
/// started, since it only replays those. Never returns.
pub async fn log_script_flushes(server: &RedisServer, backend: &impl Backend) {
    let replayed = backend.status().last.index;
    loop {
        lazy_timer::sleep(POLL_INTERVAL).await;
        let flushes = server.shared_hub.iter().flat_map(|it| it.events.script_flushes().take());
        for ScriptFlush { index, user, databases } in flushes.filter(|it| it.index > replayed) {
            let actor = Actor { user: user.map_or(User::Secret, User::Named), address: None };
            let databases = Vec::from_iter(databases.iter().map(u8::to_string));
            Change::new(actor, "script-flush", databases.iter().map(String::as_bytes))
                .done(Some(index));
        }
    }
}

/// Takes a snapshot whenever `BGSAVE` requests one, and records the time of every snapshot for
/// `LASTSAVE`. Never returns.
pub async fn run_background_saves(server: &RedisServer, backend: &impl Backend) {
    let (bgsave_state, mut newest) = (&server.bgsave_state, backend.status().snapshot);
    loop {
        let is_wanted = tokio::select! {
            biased;
            () = bgsave_state.wanted.notified() => true,
            () = lazy_timer::sleep(POLL_INTERVAL) => false,
        };
        let mut is_saved = false;
        if is_wanted {
            let taken = backend.snapshot().await;
            is_saved = taken.inspect_err(|why| log::warn!("BGSAVE has failed: {why}")).is_ok();
            bgsave_state.is_running.set(false);
            bgsave_state.has_failed.set(!is_saved);
        }
        let before = std::mem::replace(&mut newest, backend.status().snapshot);
        if is_saved || before != newest {
            bgsave_state.last.set(server.unix_seconds());
        }
    }
}
