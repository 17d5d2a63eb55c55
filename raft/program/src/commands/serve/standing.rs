//! What the other members know of this node before it takes part: whether it runs already, and
//! where the present members are. Must never wait long: where no other node runs yet, this one must
//! start.

use std::collections::BTreeMap;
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
    /// For each that is of another cluster, its id.
    pub foreign: Vec<String>,
}

impl Others {
    /// Returns whether one of them knows a later start of this node than `last`, the last one that
    /// its folder knows.
    pub fn know_later(&self, node: NodeId, last: Boot) -> bool {
        let rows = self.heard.iter().filter_map(|status| row(status, node));
        rows.filter_map(start).any(|start| start > last)
    }

    /// Notes what the nodes at these addresses answer in time.
    fn hear(&mut self, config: &Config, at: impl IntoIterator<Item = String>, limit: Duration) {
        let answers = all_at_once(at, limit, move |address| {
            let cluster = Cluster::new(Some(address));
            let status = cluster.and_then(|cluster| status::ask(&mut cluster.with_timeout(limit)));
            status.map_err(|failure| failure.to_string())
        });
        let id = format!("{:016x}", config.cluster.0);
        for status in answers.into_values() {
            match status {
                Ok(status) if status.cluster == id => self.heard.push(status),
                Ok(status) => self.foreign.push(status.cluster),
                Err(why) if login::is_about_password(&why) => {
                    let cure = "for this node, or give all nodes a cluster.secret: they need no \
                                password then";
                    self.denial = Some(format!("{why} {cure}"));
                }
                Err(why) if login::is_denial(&why) => self.denial = Some(why),
                Err(_) => {}
            }
        }
    }
}

/// Asks the other members of the configuration, all at once.
pub fn ask(config: &Config) -> Others {
    ask_within(config, LIMIT)
}

/// Like [`ask`], for a node that cannot start without an answer.
pub fn ask_within(config: &Config, limit: Duration) -> Others {
    let listed = config.members.iter().filter(|member| member.name != config.name);
    let mut others = Others::default();
    others.hear(config, listed.map(|member| member.client.clone()), limit);
    let newest = others.heard.iter().max_by_key(|status| (status.leader.is_some(), status.term));
    let is_leader = |status: &&ClusterStatus| status.role == "leader";
    others.leader = newest.cloned().and_then(|newest| {
        if is_leader(&&newest) {
            return Some(newest);
        }
        // It may have joined since the configuration was written.
        let before = others.heard.len();
        others.hear(config, newest.leader_address, limit);
        others.heard[before..].iter().find(is_leader).cloned()
    });
    if let Some(denial) = &others.denial {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| log::warn!("cannot ask another member about this node: {denial}"));
    }
    others
}

/// Returns by address what `ask` returns within the limit.
pub fn all_at_once<T: Send + 'static>(
    addresses: impl IntoIterator<Item = String>,
    limit: Duration,
    ask: impl Fn(&str) -> T + Copy + Send + 'static,
) -> BTreeMap<String, T> {
    let (answers, answer) = mpsc::channel();
    for address in addresses {
        let answers = answers.clone();
        // Ends by itself; an answer that comes too late is not read.
        thread::spawn(move || drop(answers.send((address.clone(), ask(&address)))));
    }
    drop(answers);
    let until = Instant::now() + limit;
    let next = || answer.recv_timeout(until.saturating_duration_since(Instant::now())).ok();
    std::iter::from_fn(next).collect()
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
