//! Requests that only the leader answers, for `raft transfer` and `raft member`. Must never send
//! one twice.

use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{CallError, Client, Reply};
use console::exit::{self, Failure};
use console::text;

/// Maximum time to wait for the leader. Its `client.timeout` is shorter, except in unusual
/// configurations.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the status of the cluster as its leader sees it.
pub fn status(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let mut status = status::ask(cluster)?;
    if status.leader.is_none() {
        // That node may be cut off, or be a member no more.
        let others = cluster.addresses().iter();
        let asked =
            others.filter_map(|other| status::ask(&mut Cluster::new(Some(other)).ok()?).ok());
        status = asked.into_iter().find(|other| other.leader.is_some()).unwrap_or(status);
    }
    let Some(leader) = status.leader_address.clone() else {
        let text = "no leader, so that nothing can be changed; see `raft status`";
        return Err(Failure::new(exit::UNAVAILABLE, text));
    };
    status::ask(&mut Cluster::new(Some(&leader))?)
}

/// Sends a request to the leader that this status names, and returns its reply if that is no error.
pub fn call<W: AsRef<[u8]>>(status: &ClusterStatus, words: &[W]) -> Result<String, Failure> {
    let leader = status.leader_address.as_deref().unwrap_or_default();
    let failed = |error: CallError| {
        let (code, text) = match error {
            CallError::NotSent(error) => {
                (exit::UNAVAILABLE, format!("the leader, at {leader}, does not answer: {error}"))
            }
            CallError::Unknown(error) => (
                exit::FAILED,
                format!("the leader, at {leader}, has not answered, and may still do it: {error}"),
            ),
        };
        Failure::new(code, text)
    };
    let connected = Client::connect(leader, TIMEOUT).map_err(CallError::NotSent);
    match connected.and_then(|mut client| client.call(words)).map_err(failed)? {
        Reply::Bulk(bytes) => Ok(text::plain(&String::from_utf8_lossy(&bytes))),
        Reply::Error(error) if error.starts_with("ERR unknown command") => {
            let text = "the leader runs an older version: start this one on all nodes first";
            Err(Failure::new(exit::FAILED, text))
        }
        reply @ Reply::Error(_) => {
            let unavailable = reply.is_unavailable();
            let Reply::Error(error) = reply else { unreachable!("an error") };
            let later = error.starts_with("TRYAGAIN") || unavailable;
            let code = if later { exit::UNAVAILABLE } else { exit::FAILED };
            Err(Failure::new(code, text::plain(&error)))
        }
        _ => Err(Failure::new(exit::FAILED, format!("{leader} is no node of raft"))),
    }
}
