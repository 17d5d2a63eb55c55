//! Requests that only the leader answers, such as those of `raft transfer` and `raft member`. Must
//! never send one twice.

use std::time::Duration;

use client::cluster::Cluster;
use client::status::{self, ClusterStatus};
use client::{CallError, Client, Reply, probe};
use console::exit::{self, Failure};
use console::text;

/// Maximum time to wait for the leader. Its `client.timeout` is shorter, except in unusual
/// configurations.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time to find out whether the leader is at the address that it states.
const CONNECTING: Duration = Duration::from_secs(2);

/// Returns the status of the cluster as its leader sees it, with an address at which the leader
/// answers.
pub fn status(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let first = status::ask(cluster)?;
    let first = (cluster.address().to_owned(), first);
    let ask = |address: &str| status::ask(&mut Cluster::new(Some(address))?);
    // That node may be cut off, or be a member no more; and the leader may have moved.
    let others = cluster.addresses().iter();
    let others = others.filter_map(|other| Some((other.clone(), ask(other).ok()?)));
    let mut failure = None;
    for (address, status) in std::iter::once(first).chain(others) {
        let Some(leader) = &status.leader_address else { continue };
        if status.role == "leader" {
            return Ok(reached_at(status, address));
        }
        match ask(leader) {
            Ok(its) if its.cluster == status.cluster => return Ok(its),
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    }
    let text = "no leader, so nothing can be changed; see `raft status`";
    Err(failure.unwrap_or_else(|| Failure::new(exit::UNAVAILABLE, text)))
}

/// Returns a leader's status with the address at which it was asked, if it is not found at the one
/// that it states. That one is preferred, since a proxy may lead to another node next time.
fn reached_at(status: ClusterStatus, address: String) -> ClusterStatus {
    let answers = |stated: &str| {
        let json = probe::status(stated, CONNECTING).unwrap_or_default();
        serde_json::from_slice(&json)
            .is_ok_and(|there: ClusterStatus| there.cluster == status.cluster)
    };
    // A standalone node states a loopback address, at which this host may run another server.
    let is_found =
        |stated: &String| *stated == address || (status.members.len() > 1 && answers(stated));
    match status.leader_address.as_ref().is_some_and(is_found) {
        true => status,
        false => ClusterStatus { leader_address: Some(address), ..status },
    }
}

/// Sends a request to the leader that this status names, and returns its reply if that is no error.
pub fn call<W: AsRef<[u8]>>(status: &ClusterStatus, words: &[W]) -> Result<String, Failure> {
    lines(status, words, TIMEOUT).map(|lines| lines.join(" "))
}

/// Like [`call`], for a reply of several lines that may take up to `timeout`.
pub fn lines<W: AsRef<[u8]>>(
    status: &ClusterStatus,
    words: &[W],
    timeout: Duration,
) -> Result<Vec<String>, Failure> {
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
    let connected = Client::connect(leader, timeout).map_err(CallError::NotSent);
    match connected.and_then(|mut client| client.call(words)).map_err(failed)? {
        Reply::Bulk(bytes) => {
            Ok(String::from_utf8_lossy(&bytes).lines().map(text::plain).collect())
        }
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
        _ => Err(Failure::new(exit::FAILED, format!("{leader} is not a Raft node"))),
    }
}
