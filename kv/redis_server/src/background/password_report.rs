//! Reports to the log whether this node has a `client.password`, so that the cluster requires one
//! once every member has had one. Must never add to the log while nothing changes.

use std::collections::BTreeSet;
use std::time::Duration;

use messages::{NodeId, Operation};
use servers::group::api::Batch;
use servers::os::lazy_timer;
use store::password_reports;

use super::user_sync;
use crate::backend::Backend;
use crate::server::RedisServer;

/// The polling interval starts at `INITIAL_INTERVAL` and doubles up to `MAX_INTERVAL`, so that a
/// new cluster is protected at once and an idle node seldom wakes.
const INITIAL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the log's record of this node's password up to date, and logs any warning about that
/// password. The users must have been fetched from the cluster first. Never returns.
pub async fn keep_password_reported(server: &RedisServer, backend: &impl Backend) {
    let (access_control, clock) = (&server.access_control, server.settings.clock);
    let (mut interval, mut logged) = (INITIAL_INTERVAL, None);
    // A node reports its password only once per incarnation. Otherwise the requirement would come
    // back as soon as the operator has lifted it.
    let mut was_recorded = false;
    loop {
        let (status, users) = (backend.status(), access_control.mirror.users());
        let holds_data = |node: &NodeId| server.kind_of(*node).holds_data();
        let members: BTreeSet<NodeId> = status.membership.all().filter(holds_data).collect();
        let recorded = users.node_passwords();
        let mut wanted = recorded.clone();
        was_recorded |= recorded.is_known_for(status.id);
        if !was_recorded || recorded.holders.contains(&status.id) {
            wanted.report(status.id, access_control.has_password(), &members);
        }
        let may_report = status.leader.is_some() && members.contains(&status.id);
        if may_report && wanted != *recorded {
            let report =
                password_reports::command(status.id, access_control.has_password(), &members);
            let operations = vec![Operation::Command(report.into())];
            // After a failure, the next check finds the same difference.
            backend.submit(Batch { arrived: clock(), operations, stale: None }).await;
            user_sync::fetch_if_leader_known(access_control, backend, clock()).await;
            was_recorded |= access_control.mirror.users().node_passwords().is_known_for(status.id);
        }
        let warning = access_control.warning();
        if let Some(new) = warning.as_ref().filter(|new| logged != Some(new.kind)) {
            log::warn!("{}", new.text);
        }
        logged = warning.map(|warning| warning.kind);
        lazy_timer::sleep(interval).await;
        interval = MAX_INTERVAL.min(2 * interval);
    }
}
