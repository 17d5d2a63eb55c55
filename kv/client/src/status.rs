//! The status of a node and its peers, which is the reply to `RAFT.STATUS`.

pub use admin::protocol::status::{
    ClusterStatus, MemberStatus, Name, Names, Transfer, TroubleStatus,
};
use admin::protocol::version;
use console::exit::{self, Failure};

use crate::cluster::Cluster;
use crate::{Reply, login};

/// Asks a cluster for its status.
///
/// # Errors
/// If no address answers, or the server that answers is not a node, or is too old.
pub fn ask(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let reply = cluster.call(&["RAFT.STATUS"]).map_err(|error| error.failure())?;
    let answer = match &reply {
        Reply::Bulk(json) => {
            version::check(cluster.address(), json)?;
            serde_json::from_slice(json).ok()
        }
        Reply::Error(error) if !error.starts_with("ERR unknown command") => {
            let text = format!("{}: {}", cluster.address(), login::explained(error));
            let code = if reply.is_unavailable() { exit::UNAVAILABLE } else { exit::FAILED };
            return Err(Failure::new(code, text));
        }
        _ => None,
    };
    let wrong = || format!("{} returned no status; is it a Raft node?", cluster.address());
    answer.ok_or_else(|| Failure::new(exit::FAILED, wrong()))
}

/// Returns the status of a cluster as its leader sees it, with an address at which the leader
/// answers.
pub fn ask_leader(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let first = ask(cluster)?;
    login::dialer().find_leader(Some((cluster.address().to_owned(), first)), cluster.addresses())
}

/// Finds out whether a node has refused a command because it is too old.
///
/// # Errors
/// If it is.
pub fn check_version(cluster: &mut Cluster) -> Result<(), Failure> {
    match cluster.call(&["RAFT.STATUS"]) {
        Ok(Reply::Bulk(json)) => Ok(version::check(cluster.address(), &json)?),
        Ok(_) | Err(_) => Ok(()),
    }
}
