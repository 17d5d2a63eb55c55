//! What the other members know of this node before it takes part: whether it runs already, and
//! where the present members are. Must never wait long: where no other node runs yet, this one must
//! start.

use std::sync::{Once, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use client::cluster::Cluster;
use client::login;
use client::status::{self, ClusterStatus, MemberStatus};
use config::Config;
use console::exit::{self, Failure};
use messages::{Boot, NodeId};

/// Maximum time to wait for the answers of all others.
const LIMIT: Duration = Duration::from_millis(300);
/// Number of heartbeats after which a node that runs was heard again.
const HEARTBEATS: u32 = 3;
/// Number of times in a row that another process must have been heard.
const LOOKS: usize = 2;
/// Time for which it must be heard if nobody answers at this node's address. On a slow network, the
/// frames of a process that has ended arrive for seconds.
const BACKLOG: Duration = Duration::from_secs(20);

/// What the other members answer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Others {
    /// All that answer in time.
    pub heard: Vec<ClusterStatus>,
    /// The leader, if one is among them.
    pub leader: Option<ClusterStatus>,
    /// Why one of them has kept this node out, and what to do.
    pub denial: Option<String>,
}

impl Others {
    /// Returns whether one of them knows a later start of this node than `last`, the last one that
    /// its folder knows.
    pub fn know_later(&self, node: NodeId, last: Boot) -> bool {
        let rows = self.heard.iter().filter_map(|status| row(status, node));
        rows.filter_map(start).any(|start| start > last)
    }
}

/// Asks the other members of the configuration, all at once.
pub fn ask(config: &Config) -> Others {
    ask_within(config, LIMIT)
}

/// Like [`ask`], for a node that cannot start without an answer.
pub fn ask_within(config: &Config, limit: Duration) -> Others {
    let others = config.members.iter().filter(|member| member.name != config.name);
    let mut denial = None;
    let mut heard =
        statuses(config, others.map(|member| member.client.clone()).collect(), limit, &mut denial);
    let newest = heard.iter().max_by_key(|status| (status.leader.is_some(), status.term)).cloned();
    let is_leader = |status: &ClusterStatus| status.role == "leader";
    let leader = newest.and_then(|newest| {
        if is_leader(&newest) {
            return Some(newest);
        }
        // It may have joined since the configuration was written.
        let found =
            statuses(config, newest.leader_address.into_iter().collect(), limit, &mut denial);
        heard.extend(found.clone());
        found.into_iter().find(is_leader)
    });
    if let Some(denial) = &denial {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| log::warn!("cannot ask another member about this node: {denial}"));
    }
    Others { heard, leader, denial }
}

/// Returns what the nodes of this cluster at these addresses answer in time, and notes a denial.
fn statuses(
    config: &Config,
    addresses: Vec<String>,
    limit: Duration,
    denial: &mut Option<String>,
) -> Vec<ClusterStatus> {
    let (answers, answer) = mpsc::channel();
    for address in addresses {
        let answers = answers.clone();
        // Ends by itself; an answer that comes too late is not read.
        thread::spawn(move || {
            let cluster = Cluster::new(Some(&address));
            let status = cluster.and_then(|cluster| status::ask(&mut cluster.with_timeout(limit)));
            let _ = answers.send(status.map_err(|failure| failure.to_string()));
        });
    }
    drop(answers);
    let (until, id) = (Instant::now() + limit, format!("{:016x}", config.cluster.0));
    let mut heard = Vec::new();
    while let Ok(status) = answer.recv_timeout(until.saturating_duration_since(Instant::now())) {
        match status {
            Ok(status) => heard.extend((status.cluster == id).then_some(status)),
            Err(why) if login::is_about_password(&why) => {
                let cure =
                    "for this node, or give all nodes a cluster.secret: they need no password then";
                *denial = Some(format!("{why} {cure}"));
            }
            Err(why) if login::is_denial(&why) => *denial = Some(why),
            Err(_) => {}
        }
    }
    heard
}

/// Returns what a node says of the one with this id.
pub fn row(status: &ClusterStatus, node: NodeId) -> Option<&MemberStatus> {
    let id = format!("{:016x}", node.0);
    status.members.iter().find(|member| member.id == id)
}

/// Returns the newest known start of a member.
pub fn start(member: &MemberStatus) -> Option<Boot> {
    u64::from_str_radix(member.boot.as_ref()?, 16).ok().map(Boot)
}

/// Fails if another process runs as this node: the folder is a copy. The other one would be shut
/// out.
pub fn refuse_twin(config: &Config, node: NodeId, leader: &ClusterStatus) -> Result<(), Failure> {
    let (mut seen, begun) = (leader.clone(), Instant::now());
    let at = row(leader, node).map(|member| member.address.clone()).unwrap_or_default();
    let is_certain = || begun.elapsed() >= BACKLOG || client::Client::connect(&at, LIMIT).is_ok();
    // Frames of a process that ended just now may still arrive, so they must go on.
    for _ in (0..).take_while(|looks| *looks < LOOKS || !is_certain()) {
        let pause = HEARTBEATS * config.heartbeat;
        match row(&seen, node) {
            Some(member) if leads(&seen, member) => break,
            Some(member)
                if member.lag_ms.is_some_and(|ago| Duration::from_millis(ago) <= pause) =>
            {
                thread::sleep(pause);
                let Some(next) = ask(config).leader else { return Ok(()) };
                let is_same = (&next.node, next.term) == (&seen.node, seen.term);
                let goes_on = row(&next, node).is_some_and(|now| now.frames > member.frames);
                if !is_same || !goes_on {
                    return Ok(());
                }
                seen = next;
            }
            Some(_) | None => return Ok(()),
        }
    }
    let text = format!(
        "node {} of this cluster runs already, and clients reach it at {at}: {} is a copy of its folder. \
         It runs on; make a new node for this host with `raft init --join`",
        config.name,
        config.data.display()
    );
    Err(Failure::new(exit::DATA, text))
}

/// Returns whether the node that answered is this member.
fn leads(leader: &ClusterStatus, member: &MemberStatus) -> bool {
    leader.node == member.name
}
