//! Asks all members at once, for `raft status`, `raft doctor` and `raft why-leader`. Must never drop
//! an error with which a node has answered.

use std::io::{self, ErrorKind};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use admin::protocol::health::Health;
use admin::protocol::report::Kinds;
use admin::protocol::version;
use client::cluster::Cluster;
use client::status::{self, ClusterStatus, MemberStatus, TroubleStatus};
use client::{Client, Reply, login};
use console::exit::Failure;
use messages::Level;
use serde::de::DeserializeOwned;
use servers::net::dns;

use super::summary;

/// Maximum time to wait for a member, after which it counts as silent.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to wait for each address in the first pass of [`first_status`].
const FIRST_PASS_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval at which the members that have answered are asked whether the others are alive.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the leader must not have heard from a member before a survey stops waiting for it.
const HANG_MILLIS: u64 = 2_000;
/// The kind of warning for a member that answers with an error.
pub const ERROR: &str = "error";
/// The kind of warning for a member whose name this host cannot resolve.
const UNRESOLVED: &str = "unresolved";
/// The kind of warning for a member that works, but that this host does not reach.
const OUT_OF_REACH: &str = "out-of-reach";
/// The kind of warning for a member that is too old to be understood.
const OUTDATED: &str = "outdated";

/// How long a survey waits for each reply.
#[derive(Clone, Copy)]
pub enum Wait {
    UpTo(Duration),
    /// Ends sooner for a member that the cluster does not hear either.
    WhileHeard(Duration),
}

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

/// Returns the status with which a survey begins. Prefers an address that answers at once, since
/// most of the nodes may hang.
pub fn first_status(cluster: &mut Cluster) -> Result<ClusterStatus, Failure> {
    let mut quick = cluster.new_client().with_timeout(FIRST_PASS_TIMEOUT);
    match status::ask(&mut quick) {
        Ok(status) => {
            *cluster = quick;
            Ok(status)
        }
        Err(_) => status::ask(cluster),
    }
}

/// Asks each member listed in `first`, the status of the node at `address`, for its own status.
/// Then calls `more` on the same connection.
pub fn ask<T: Send + 'static>(
    first: &ClusterStatus,
    address: &str,
    more: fn(&mut Client) -> Result<T, NoAnswer>,
) -> Survey<T> {
    ask_within(Wait::UpTo(TIMEOUT), first, address, more)
}

/// A member's status, its reply to the additional request, and the connection to it.
type Answer<T> = (ClusterStatus, T, Client);

/// Asks one member. `first_address` is the address that was given, if it led to this member.
fn ask_member<T>(
    timeout: Duration,
    cluster: &str,
    (member, first_address): (&MemberStatus, Option<&str>),
    more: impl Fn(&mut Client) -> Result<T, NoAnswer>,
) -> Result<Answer<T>, NoAnswer> {
    // Try the original address first: through a tunnel or in protected mode, the node may answer
    // only there.
    let found = first_address.and_then(|address| status_at(address, timeout).ok());
    let found = found.filter(|(status, _)| status.node == member.name);
    let (status, mut client) = found.map_or_else(|| status_at(&member.address, timeout), Ok)?;
    if status.cluster != cluster {
        let text = format!("{} belongs to another cluster, {}", member.address, status.cluster);
        return Err(Some((ERROR, text)));
    }
    Ok((status, more(&mut client)?, client))
}

/// The outcome of asking each member, or `None` while it has not answered.
type Results<T> = Vec<Option<Result<Answer<T>, NoAnswer>>>;

/// Waits for the members' results.
fn collect<T>(
    members: &[&MemberStatus],
    received: &mpsc::Receiver<(usize, Result<Answer<T>, NoAnswer>)>,
    wait: Wait,
) -> Results<T> {
    let (began, mut results) = (Instant::now(), Vec::from_iter(members.iter().map(|_| None)));
    loop {
        match received.recv_timeout(POLL_INTERVAL) {
            Ok((place, result)) => results[place] = Some(result),
            Err(RecvTimeoutError::Disconnected) => return results,
            Err(RecvTimeoutError::Timeout) => {
                let checks = matches!(wait, Wait::WhileHeard(_)) && began.elapsed() >= TIMEOUT;
                if checks && give_up_on_hung(members, &mut results) {
                    return results;
                }
            }
        }
    }
}

/// Renews the statuses of the members that have answered, since the cluster may just be noticing that
/// others hang. Returns whether all those that are still awaited do, and then also drops the answers
/// of members that have begun to hang meanwhile.
fn give_up_on_hung<T>(members: &[&MemberStatus], results: &mut Results<T>) -> bool {
    let renew = |result: &mut Option<Result<Answer<T>, NoAnswer>>| {
        let (status, _, client) = result.as_mut()?.as_mut().ok()?;
        client.set_timeout(TIMEOUT).ok()?;
        // After a timeout, this may get the reply to the previous request, which is the same.
        *status = json(client, "RAFT.STATUS").ok()?;
        Some(status.clone())
    };
    let renewed = Vec::from_iter(results.iter_mut().filter_map(renew));
    let hangs = |member: &MemberStatus| {
        renewed.iter().all(|it| it.node != member.name) && !may_be_busy(&member.name, &renewed)
    };
    if members.iter().zip(&*results).any(|(member, result)| result.is_none() && !hangs(member)) {
        return false;
    }
    for (member, result) in members.iter().zip(results) {
        result.take_if(|it| it.is_ok() && hangs(member));
    }
    true
}

/// Returns whether a member that has yet to answer may be alive, judging by the statuses of the
/// others. A node that runs a long command still sends heartbeats, and one that hangs does not.
fn may_be_busy(name: &str, others: &[ClusterStatus]) -> bool {
    match others.iter().filter(|it| it.role == "leader").max_by_key(|it| it.term) {
        Some(leader) => {
            let row = leader.members.iter().find(|it| it.name == name);
            row.and_then(|it| it.lag_ms).is_some_and(|lag| lag < HANG_MILLIS)
        }
        None => others.is_empty() || others.iter().any(|it| it.leader.is_some()),
    }
}

/// Like [`ask`], with another timeout.
pub fn ask_within<T: Send + 'static>(
    wait: Wait,
    first: &ClusterStatus,
    address: &str,
    more: impl Fn(&mut Client) -> Result<T, NoAnswer> + Clone + Send + 'static,
) -> Survey<T> {
    let (Wait::UpTo(timeout) | Wait::WhileHeard(timeout)) = wait;
    let members = Vec::from_iter(first.members.iter().filter(|it| !it.address.is_empty()));
    let (sender, received) = mpsc::channel();
    for (place, &member) in members.iter().enumerate() {
        let first_address = (member.name == first.node).then(|| address.to_owned());
        let (sender, member, cluster) = (sender.clone(), member.clone(), first.cluster.clone());
        let more = more.clone();
        // The thread for a member that hangs outlives the survey, until its timeout.
        thread::spawn(move || {
            let result = ask_member(timeout, &cluster, (&member, first_address.as_deref()), more);
            drop(sender.send((place, result)));
        });
    }
    drop(sender);
    let (mut answers, mut failures, mut silent) = (Vec::new(), Vec::new(), Vec::new());
    for (&member, result) in members.iter().zip(collect(&members, &received, wait)) {
        match result {
            Some(Ok((status, more, _))) => answers.push((status, more)),
            Some(Err(Some((kind, text)))) => failures.push(failure(member, kind, text)),
            Some(Err(None)) | None => silent.push(member),
        }
    }
    let newest = answers.iter().max_by_key(|(status, ..)| (status.term, status.role == "leader"));
    let kinds = newest.map(|(status, _)| status.kinds()).unwrap_or_default();
    let leaders = answers.iter().filter(|(it, ..)| it.role == "leader" && it.term >= first.term);
    let leader = leaders.map(|(status, _)| status).max_by_key(|status| status.term).cloned();
    let leader = leader.or_else(|| {
        // The first node, too, may be cut off from a leader that others follow.
        let statuses = answers.iter().map(|(status, _)| status);
        let own = statuses.chain([first]).find(|it| it.node == first.node)?;
        let address = own.leader.as_ref().map(|_| address).or_else(|| {
            let (follower, _) = answers.iter().find(|(it, _)| it.leader.is_some())?;
            first.members.iter().find(|it| it.name == follower.node).map(|it| &*it.address)
        })?;
        let forwarded = login::dialer().ask_for_leader(address, 2 * TIMEOUT).ok();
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
            // A proxy whose node is down ends a handshake just as a node with another secret does.
            let text = error.to_string();
            (!text.contains("cluster.secret") || is_served(address)).then_some((ERROR, text))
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

/// Returns whether a server replies at an address, if only to demand encryption.
fn is_served(address: &str) -> bool {
    let client = Client::open_with(address, TIMEOUT, |_, socket| Ok(socket.into()));
    client.is_ok_and(|mut client| client.call(&config::tls::PROBE).is_ok())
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
