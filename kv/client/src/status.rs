//! The status of a node and its peers, which is the reply to `RAFT.STATUS`.

use std::thread;
use std::time::{Duration, Instant};

use admin::client::leader::LeaderSearch;
pub use admin::protocol::status::{
    ClusterStatus, MemberStatus, Name, Names, Transfer, TroubleStatus,
};
use admin::protocol::version;
use console::exit::{self, Failure};

use crate::cluster::Cluster;
use crate::{Reply, login};

/// How long a command waits for a leader, long enough to outlast an ordinary election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Asks a cluster for its status.
///
/// # Errors
/// If no address answers, or the server that answers is not a node, or is too old.
pub fn ask(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let reply = cluster.call_status().map_err(|error| error.failure())?;
    let answer = match &reply {
        Reply::Bulk(json) => {
            version::check(cluster.address(), json)?;
            serde_json::from_slice(json).ok()
        }
        Reply::Error(error) if !error.starts_with("ERR unknown command") => {
            let text = format!("{}: {}", cluster.address(), login::with_advice(error));
            let code = if reply.is_unavailable() { exit::UNAVAILABLE } else { exit::FAILED };
            return Err(Failure::new(code, text));
        }
        _ => None,
    };
    let wrong = || format!("{} returned no status; is it a Raft node?", cluster.address());
    let status = answer.ok_or_else(|| Failure::new(exit::FAILED, wrong()))?;
    let checked = cluster.verify_cluster_of(&status);
    checked.map_err(|why| Failure::new(exit::FAILED, format!("{}: {why}", cluster.address())))?;
    Ok(status)
}

/// Returns the status of a cluster as its leader sees it, with the address for requests to the leader.
/// Any one reachable node is enough. Waits for an election to end.
pub fn ask_leader(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let begun = Instant::now();
    loop {
        let first = ask(cluster)?;
        let search = LeaderSearch {
            cluster: None,
            first: Some((cluster.address().to_owned(), first)),
            addresses: cluster.addresses_to_try(),
            through_followers: true,
        };
        match login::dialer().find_leader(search) {
            Err(it) if it.code() == exit::UNAVAILABLE && begun.elapsed() < ELECTION_TIMEOUT => {
                thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

/// Calls `request` with the leader's status, and once more if it has had no effect because another node
/// has become the leader meanwhile.
pub fn at_leader<T>(
    cluster: &mut Cluster,
    request: impl Fn(&ClusterStatus) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let before = ask_leader(cluster)?;
    request(&before).or_else(|failure| {
        let now = (failure.code() == exit::UNAVAILABLE).then(|| ask_leader(cluster).ok()).flatten();
        match now {
            Some(now) if now.cluster == before.cluster && now.term > before.term => request(&now),
            _ => Err(failure),
        }
    })
}

/// Checks whether a node is too old for this program, which may be why it refused a command.
///
/// # Errors
/// If the node is too old.
pub fn check_version(cluster: &mut Cluster) -> Result<(), Failure> {
    match cluster.call(&["RAFT.STATUS"]) {
        Ok(Reply::Bulk(json)) => Ok(version::check(cluster.address(), &json)?),
        Ok(_) | Err(_) => Ok(()),
    }
}
