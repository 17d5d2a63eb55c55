//! Asks the cluster for its users.

use std::time::Duration;

use servers::os::lazy_timer;
use states::Time;

use super::password_report;
use crate::backend::Backend;
use crate::server::RedisServer;
use crate::server::access::Guard;

/// Interval at which a node looks whether it knows a leader to ask.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Interval at which a witness asks.
const WITNESS_INTERVAL: Duration = Duration::from_secs(1);

/// Asks for the users, but waits only as long as a leader is known. Returns whether they were told.
pub async fn ask_if_led(guard: &Guard, backend: &impl Backend, now: Time) -> bool {
    let leaderless = async {
        while backend.status().leader.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = leaderless => false,
        outcome = async { backend.submit(guard.question(now)).await } => guard.learn(outcome).is_ok(),
    }
}

/// Asks for the users until they were told once. A node may take long to get them with the log.
/// A witness never gets them that way, and keeps asking. Any other node goes on to report its
/// password.
pub async fn keep_current(server: &RedisServer, backend: &impl Backend) {
    let (guard, clock) = (&server.guard, server.settings.clock);
    while guard.is_unsure() && !ask_if_led(guard, backend, clock()).await {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    while !server.kind().holds_data() {
        lazy_timer::sleep(WITNESS_INTERVAL).await;
        ask_if_led(guard, backend, clock()).await;
    }
    if guard.is_mirrored {
        password_report::keep_current(server, backend).await;
    }
}
