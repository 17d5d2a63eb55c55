//! Finds the nodes of a cluster and of its successor, and gives them the steps of a takeover.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use admin::Reply;
use admin::takeover::{COMMAND, State};
use client::cluster::Cluster;
use client::login;
use console::exit::{self, Failure};
use console::{print, text};
use messages::NodeKind;

use crate::options::Takeover;

/// Maximum time for an answer. The hosts of a lost site take all of it.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time for a step, which is synced to disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time between two lines about a node that takes long.
const TOLD: Duration = Duration::from_secs(10);

/// A node that has answered.
#[derive(Clone)]
pub struct Host {
    pub address: String,
    pub state: State,
}

/// All nodes that have answered, those at the given addresses first.
pub struct Hosts {
    /// The id of the cluster that is being replaced.
    pub old: String,
    all: Vec<Host>,
}

impl Host {
    fn ask(address: &str) -> Result<Host, String> {
        let json =
            login::dialer().json(address, TIMEOUT, COMMAND).map_err(|why| why.to_string())?;
        let state = serde_json::from_slice(&json).map_err(|_| "it has no cluster yet")?;
        Ok(Host { address: address.to_owned(), state })
    }

    pub fn name(&self) -> &str {
        &self.state.status.node
    }

    /// Returns whether this node is at the site whose nodes vote in the successor.
    pub fn is_beside(&self, successor: &Host) -> bool {
        let mut voters = successor.state.status.members.iter().filter(|member| member.voter);
        voters.any(|voter| self.state.heirs.contains(&voter.name))
    }

    /// Returns whether this node is a standby, or a voter with data.
    pub fn is_of_a_site(&self) -> bool {
        let status = &self.state.status;
        let votes = status.members.iter().any(|member| member.name == status.node && member.voter);
        !self.state.heirs.is_empty()
            || (votes && NodeKind::of_reported_role(&status.role).holds_data())
    }

    pub fn part_in(&self, successor: &Host) -> &'static str {
        if self.is_beside(successor) { "voter" } else { "standby" }
    }

    /// Has the node take a step.
    pub fn order(&self, step: &[&str]) -> Result<(), Failure> {
        let words = [&[COMMAND], step].concat();
        let why = match login::dialer().call(&self.address, STEP_TIMEOUT, &words) {
            Ok(Reply::Error(error)) => text::plain(&error),
            Ok(_) => return Ok(()),
            Err(error) => error.to_string(),
        };
        let text = format!("node {}: {why}. Repeat the command to continue", self.name());
        Err(Failure::new(exit::UNAVAILABLE, text))
    }

    /// Waits until the node's state fits. It does not answer while it loads or writes its data.
    pub fn when(&self, fits: impl Fn(&State) -> bool) -> anyhow::Result<Host> {
        let mut told = Instant::now();
        loop {
            let why = match Host::ask(&self.address) {
                Ok(host) if fits(&host.state) => return Ok(host),
                Ok(_) => "it runs".to_owned(),
                Err(why) => why,
            };
            if told.elapsed() >= TOLD {
                told = Instant::now();
                print::line(format!("waiting for node {}: {why}", self.name()))?;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Hosts {
    /// Asks the given addresses, and all that their answers name.
    pub fn find(options: &Takeover) -> Result<Hosts, Failure> {
        let mut next = Cluster::new(options.change.at.as_deref())?.addresses().to_vec();
        let (mut asked, mut all, mut silence) = (BTreeSet::new(), Vec::<Host>::new(), Vec::new());
        while !next.is_empty() {
            asked.extend(next.iter().cloned());
            let answers = thread::scope(|scope| {
                let calls = Vec::from_iter(next.iter().map(|it| scope.spawn(|| Host::ask(it))));
                Vec::from_iter(
                    calls.into_iter().map(|call| call.join().expect("it does not panic")),
                )
            });
            for (address, answer) in next.iter().zip(answers) {
                match answer {
                    Ok(host) if all.iter().any(|known| is_same(known, &host)) => {}
                    Ok(host) => all.push(host),
                    Err(why) => silence.push(format!("{address}: {why}")),
                }
            }
            let named = BTreeSet::from_iter(all.iter().flat_map(addresses));
            next = named.difference(&asked).filter(|it| !it.is_empty()).cloned().collect();
        }
        let Some(State { status, heirs, marks, .. }) = all.first().map(|host| &host.state) else {
            let text = format!("no node answers ({})", silence.join("; "));
            return Err(Failure::new(exit::UNAVAILABLE, text));
        };
        // A node that has moved stands for its old cluster, unless its present one is replaced in turn.
        let is_superseded = all.iter().any(|host| host.state.superseded.contains(&status.cluster));
        let is_own =
            is_superseded || marks.stopped.is_some() || (!heirs.is_empty() && !options.rejoin);
        let moved = marks.succession.as_ref().filter(|_| !is_own);
        Ok(Hosts { old: moved.map_or(&status.cluster, |it| &it.from).clone(), all })
    }

    /// Returns the nodes of the old cluster.
    pub fn old(&self) -> impl Iterator<Item = &Host> {
        self.all.iter().filter(|host| host.state.status.cluster == self.old)
    }

    /// Returns the leader of the old cluster, if it has answered or a standby hears it. Other nodes
    /// may name a leader that is long gone.
    pub fn leader(&self) -> Option<&str> {
        let knows = |it: &&Host| it.state.status.role == "leader" || !it.state.heirs.is_empty();
        self.old().filter(knows).find_map(|host| host.state.status.leader.as_deref())
    }

    /// Returns the node of the successor that knows most, if one has answered.
    pub fn successor(&self) -> Option<&Host> {
        let all = self.all.iter().filter(|host| host.state.superseded.contains(&self.old));
        all.max_by_key(|host| host.state.last)
    }
}

fn is_same(one: &Host, other: &Host) -> bool {
    (&one.state.status.cluster, one.name()) == (&other.state.status.cluster, other.name())
}

fn addresses(host: &Host) -> impl Iterator<Item = String> {
    let recorded = host.state.marks.succession.iter().flat_map(|it| &it.hosts);
    host.state.status.members.iter().map(|member| &member.address).chain(recorded).cloned()
}
