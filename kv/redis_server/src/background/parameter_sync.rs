//! Keeps the cluster's parameters up to date on a witness, which has no store to read them from.

use std::time::Duration;

use messages::Operation;
use servers::group::api::{Batch, Outcome};
use servers::os::lazy_timer;
use store::memory_commands::{GAUGE_QUERY, Gauge};

use crate::backend::Backend;
use crate::server::RedisServer;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// On a witness, polls the leader for the cluster's parameters forever. Returns at once on a node
/// that holds data.
pub async fn sync_on_witness(server: &RedisServer, backend: &impl Backend) {
    if !server.settings.access.is_witness {
        return;
    }
    loop {
        lazy_timer::sleep(POLL_INTERVAL).await;
        let operations = vec![Operation::Query(GAUGE_QUERY.into())];
        let batch = Batch { arrived: (server.settings.clock)(), operations, stale: None };
        if server.is_leader_known()
            && let Outcome::Done { replies, .. } = backend.ask_leader(batch).await
            && let Some(gauge) = replies.first().and_then(|it| Gauge::decode(it))
        {
            server.apply_cluster_parameters(&gauge.parameters);
        }
    }
}
