//! Fetches the ACL users from the cluster.

use std::time::Duration;

use states::Time;

use super::access_reports;
use crate::backend::Backend;
use crate::server::RedisServer;
use crate::server::access::AccessControl;

/// Interval at which a node checks whether it knows a leader to ask.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Fetches the users, but waits only as long as a leader is known. Returns whether it succeeded.
pub async fn fetch_if_leader_known(
    access_control: &AccessControl,
    backend: &impl Backend,
    now: Time,
) -> bool {
    let leaderless = async {
        while backend.status().leader.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = leaderless => false,
        outcome = async { backend.submit(access_control.users_query(now)).await } => {
            access_control.update_users(outcome).is_ok()
        }
    }
}

/// Fetches the users until that succeeds once, since a node may take long to receive them through
/// the log. Then goes on to report the node's settings.
pub async fn keep_users_synced(server: &RedisServer, backend: &impl Backend) {
    let (access_control, clock) = (&server.access_control, server.settings.clock);
    while access_control.has_never_fetched_users()
        && !fetch_if_leader_known(access_control, backend, clock()).await
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if access_control.is_mirrored {
        access_reports::keep_settings_reported(server, backend).await;
    }
}
