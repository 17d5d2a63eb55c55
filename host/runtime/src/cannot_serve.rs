//! Finds out that an embedded node can never serve, so that its application need not wait for it.
//! Must never trust the node's own log for that: a node that joins passes memberships without itself.

use std::sync::Arc;
use std::time::Duration;

use admin::protocol::report;
use admin::protocol::status::ClusterStatus;
use admin::{Admin, Dialer};
use messages::{ClusterId, NodeId, Term};
use servers::lifecycle::ServiceState;
use servers::storage::WalError;
use tokio::sync::watch;

use crate::{Embedded, Error, ErrorKind};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum time for the answer of a listed host.
const TIMEOUT: Duration = Duration::from_secs(2);

const REMOVED: &str = "this node was removed from the cluster; delete its data directory";

/// Resolves when the node was removed, or is too old to join.
pub(crate) async fn wait(embedded: &Embedded, admin: watch::Receiver<Option<Arc<Admin>>>) -> Error {
    let mut was_found = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let present = admin.borrow().clone();
        let found = match present {
            Some(admin) => find(embedded, admin).await,
            None => None,
        };
        // A leader shows a removal before it is committed.
        match found {
            Some(error) if was_found => return error,
            _ => was_found = found.is_some(),
        }
    }
}

async fn find(embedded: &Embedded, admin: Arc<Admin>) -> Option<Error> {
    let (own, pool) = (admin.mailbox.published().status(), admin.settings.pool.clone());
    if own.membership.voters.is_empty() {
        let hosts = Vec::from_iter(embedded.config.members.iter().map(|it| it.client.clone()));
        let cluster = admin.settings.names.cluster;
        let asked = admin.dial(move |dialer| cluster_version(dialer, cluster, &hosts));
        let needed = asked.await.ok()?.filter(|needed| {
            *needed > embedded.program.version && embedded.config.kind().holds_data()
        })?;
        let why = WalError::outdated(embedded.program.version, needed);
        return Some(Error::of_kind(ErrorKind::Outdated, why));
    }
    // A node that was removed while it was down can be added again with its data.
    let has_missed_removal = admin.lifecycle_status.borrow().service == ServiceState::Removed;
    if own.membership.is_member(own.id) && (!has_missed_removal || embedded.waits_to_be_added) {
        return None;
    }
    let leader = pool.run(move || admin.leader()).await.ok()?.ok()?;
    has_removed(&leader, own.id, (own.term, own.membership.version))
        .then(|| Error::of_kind(ErrorKind::Removed, REMOVED))
}

/// Returns the highest version of the application that one of these hosts has applied in a cluster.
fn cluster_version(dialer: &Dialer, cluster: ClusterId, hosts: &[String]) -> Option<u32> {
    let version = |host: &String| {
        let status = serde_json::from_slice(&dialer.status(host, TIMEOUT).ok()?).ok()?;
        report::of(&status).filter(|report| report.cluster == cluster)?;
        Some(status.embedded?.cluster_version)
    };
    hosts.iter().filter_map(version).max()
}

/// Returns whether a leader lacks a node, although it is not behind that node's term and membership.
fn has_removed(leader: &ClusterStatus, node: NodeId, (term, version): (Term, u64)) -> bool {
    let id = format!("{:016x}", node.0);
    leader.term >= term.0
        && leader.members_version >= Some(version)
        && leader.members.iter().all(|member| member.id != id)
}
