//! Asks all members at once, for `raft status`, `raft doctor` and `raft why-leader`. Must never drop
//! an error with which a node has answered.

use std::io::{self, ErrorKind};
use std::thread;
use std::time::Duration;

use admin::protocol::health::Health;
use admin::protocol::report::Kinds;
use admin::protocol::version;
use client::status::{ClusterStatus, MemberStatus, TroubleStatus};
use client::{Client, Reply, login};
use messages::Level;
use serde::de::DeserializeOwned;
use servers::net::dns;

use super::summary;

/// Maximum time to wait for a member, after which it counts as silent.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The kind of warning for a member that answers with an error.
pub const ERROR: &str = "error";
/// The kind of warning for a member whose name this host cannot resolve.
const UNRESOLVED: &str = "unresolved";
/// The kind of warning for a member that works, but that this host does not reach.
const OUT_OF_REACH: &str = "out-of-reach";
/// The kind of warning for a member that is too old to be understood.
const OUTDATED: &str = "outdated";

/// The replies of all members to a survey.
pub struct Survey<T> {
    /// The status of each member that answered, with its reply to the additional request.
    pub answers: Vec<(ClusterStatus, T)>,
    /// The errors of the other members, excluding those that are merely down or silent.
    pub failures: Vec<TroubleStatus>,
    /// The status of the leader of the newest term, if it has answered directly or through another
    /// node.
    pub leader: Option<ClusterStatus>,
    /// That leader's verdict on the cluster.
    pub health: Option<Health>,
    /// The kinds of the members.
    pub kinds: Kinds,
}

/// Asks each member listed in `first`, the status of the node at `address`, for its own status.
/// Then calls `more` on the same connection.
pub fn ask<T: Send>(
    first: &ClusterStatus,
    address: &str,
    more: fn(&mut Client) -> Result<T, NoAnswer>,
) -> Survey<T> {
    ask_within(TIMEOUT, first, address, more)
}

/// Like [`ask`], with another timeout for each reply.
pub fn ask_within<T: Send>(
    timeout: Duration,
    first: &ClusterStatus,
    address: &str,
    more: impl Fn(&mut Client) -> Result<T, NoAnswer> + Sync,
) -> Survey<T> {
    let status_at = |address: &str| status_at(address, timeout);
    let ask = |member: &MemberStatus| {
        // Try the original address first: through a tunnel or in protected mode, the node may
        // answer only there.
        let found = (member.name == first.node).then(|| status_at(address).ok()).flatten();
        let found = found.filter(|(status, ..)| status.node == member.name);
        let (status, mut client) = found.map_or_else(|| status_at(&member.address), Ok)?;
        if status.cluster != first.cluster {
            return Err(Some((
                ERROR,
                format!("{} belongs to another cluster, {}", member.address, status.cluster),
            )));
        }
        Ok((status, more(&mut client)?))
    };
    let (mut answers, mut failures, mut silent) = (Vec::new(), Vec::new(), Vec::new());
    thread::scope(|scope| {
        let known = first.members.iter().filter(|member| !member.address.is_empty());
        let asked = known.map(|member| (member, scope.spawn(|| ask(member))));
        for (member, thread) in Vec::from_iter(asked) {
            let result: Result<_, NoAnswer> = thread.join().expect("a panic ends the process");
            match result {
                Ok(answer) => answers.push(answer),
                Err(Some((kind, text))) => failures.push(failure(member, kind, text)),
                Err(None) => silent.push(member),
            }
        }
    });
    let newest = answers.iter().max_by_key(|(status, ..)| (status.term, status.role == "leader"));
    let kinds = newest.map(|(status, _)| status.kinds()).unwrap_or_default();
    let leaders = answers.iter().filter(|(it, ..)| it.role == "leader" && it.term >= first.term);
    let leader = leaders.map(|(status, _)| status).max_by_key(|status| status.term).cloned();
    let leader = leader.or_else(|| {
        // The first node, too, may be cut off from a leader that others follow.
        let address = first.leader.as_ref().map(|_| address).or_else(|| {
            let (follower, _) = answers.iter().find(|(it, _)| it.leader.is_some())?;
            first.members.iter().find(|it| it.name == follower.node).map(|it| &*it.address)
        })?;
        let forwarded = login::dialer().ask_for_leader(address, 2 * timeout).ok();
        forwarded.filter(|leader| leader.cluster == first.cluster && leader.term >= first.term)
    });
    // Blame this host's network only if just one node answered. If others answer too, silence more
    // likely means a failure that the leader has yet to notice.
    if let (Some(leader), [_]) = (&leader, &answers[..]) {
        let is_healthy = |member: &&MemberStatus| {
            leader.members.iter().any(|it| it.name == member.name && it.replicates == Some(true))
        };
        failures.extend(silent.into_iter().filter(is_healthy).map(|member| {
            failure(member, OUT_OF_REACH, format!("this host does not reach {}", member.address))
        }));
    }
    let health = leader.as_ref().and_then(health_of);
    Survey { answers, failures, leader, health, kinds }
}

/// Returns a leader's verdict, without relying on voters that refuse clients at the cluster's level.
fn health_of(leader: &ClusterStatus) -> Option<Health> {
    let mut health = leader.health.clone()?;
    if summary::level_problem(leader).is_some() && health.survives > 0 {
        let refuses = |it: &&MemberStatus| {
            it.voter && it.replicates == Some(true) && it.level > Some(Level::OLDEST_SERVED.0)
        };
        let refusing = leader.members.iter().filter(refuses).count();
        health.survives = (health.survives - refusing as i64).max(0);
    }
    Some(health)
}

fn failure(member: &MemberStatus, kind: &str, text: String) -> TroubleStatus {
    TroubleStatus {
        node: member.name.clone(),
        kind: kind.to_owned(),
        about: None,
        lasts_ms: 0,
        text,
    }
}

/// Returns whether a warning is one of the [failures](Survey::failures).
pub fn is_failure(warning: &TroubleStatus) -> bool {
    [ERROR, UNRESOLVED, OUT_OF_REACH, OUTDATED].contains(&&*warning.kind)
}

/// Formats a warning, or one of the [failures](Survey::failures).
pub fn line(warning: &TroubleStatus) -> String {
    let verb = match &*warning.kind {
        UNRESOLVED | OUT_OF_REACH | OUTDATED => "was not asked",
        _ => "says",
    };
    console::text::plain(&format!("node {} {verb}: {}", warning.node, warning.text))
}

/// Why a node gave no usable answer: the kind and text of a warning, or `None` if it was merely
/// silent.
pub type NoAnswer = Option<(&'static str, String)>;

/// Returns a node's status and the open connection.
fn status_at(address: &str, timeout: Duration) -> Result<(ClusterStatus, Client), NoAnswer> {
    let explain = |error: io::Error| match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ResourceBusy if error.raw_os_error().is_none() => {
            Some((ERROR, error.to_string()))
        }
        _ => {
            let error = dns::resolve_within(address, TIMEOUT).err()?;
            Some((UNRESOLVED, format!("this host cannot resolve {address}: {error}")))
        }
    };
    let mut client = Client::connect(address, timeout).map_err(explain)?;
    let json = bulk(&mut client, "RAFT.STATUS")?;
    version::check(address, &json).map_err(|outdated| Some((OUTDATED, outdated.to_string())))?;
    Ok((serde_json::from_slice(&json).or(Err(None))?, client))
}

/// Sends a command whose reply is JSON. Spaces separate its words.
pub fn json<T: DeserializeOwned>(client: &mut Client, command: &str) -> Result<T, NoAnswer> {
    serde_json::from_slice(&bulk(client, command)?).or(Err(None))
}

fn bulk(client: &mut Client, command: &str) -> Result<Vec<u8>, NoAnswer> {
    // Ignore send errors: a node that refuses a connection sends its error and closes it before it
    // is asked.
    let _ = client.send(&Vec::from_iter(command.split(' ')));
    match client.receive() {
        Ok(Reply::Bulk(bytes)) => Ok(bytes),
        Ok(Reply::Error(error)) => Err(Some((ERROR, login::with_advice(&error)))),
        _ => Err(None),
    }
}
