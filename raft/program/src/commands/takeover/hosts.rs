//! Finds the nodes of a cluster and of its successors, asks for their states, and sends them the
//! steps of a takeover.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use admin::client::dialer;
use admin::protocol::takeover::{COMMAND, EmptyState, State, arguments};
use admin::{Reply, Unanswered};
use client::cluster::Cluster;
use client::login;
use console::exit::{self, Failure};
use console::text;
use serde::Deserialize;
use servers::os::clock;
use states::WallTime;
use succession::Request;
use succession::command::{Goal, Host};

/// Timeout for a node's reply. Requests to the hosts of a lost site use up all of it.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for finding out whether a host that has given no usable reply accepts connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time for a step, which is synced to disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// A node's reply, with its address and the time when it was received.
pub struct Answer {
    pub address: String,
    node: Node,
    received: WallTime,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Node {
    Member(Box<State>),
    Empty(Box<EmptyState>),
}

/// The nodes that currently answer, starting with those at the given addresses.
#[derive(Default)]
pub struct Hosts {
    pub answers: Vec<Answer>,
    /// The other addresses that were asked, and why no node answers there.
    pub silent: Vec<(String, Unanswered)>,
}

fn ask(address: &str) -> Result<Answer, Unanswered> {
    let dialer = login::dialer();
    let why = match dialer.json(address, REPLY_TIMEOUT, COMMAND) {
        Ok(json) => match serde_json::from_slice(&json) {
            Ok(node) => {
                return Ok(Answer { address: address.to_owned(), node, received: clock::wall() });
            }
            Err(_) => "it is empty, and runs an older version".to_owned(),
        },
        Err(Unanswered::Silent(why)) if why.starts_with("ERR") => why,
        Err(unanswered) => return Err(unanswered),
    };
    match dialer.status(address, REPLY_TIMEOUT) {
        Err(outdated @ Unanswered::Outdated(_)) => Err(outdated),
        _ => Err(Unanswered::Silent(why)),
    }
}

impl Hosts {
    /// Asks the given addresses, and then all addresses named in their replies. If the goal
    /// overwrites every node, only replies from hosts that know the first node are followed, since
    /// another service may use the same names.
    pub fn find(at: Option<&str>, goal: Goal) -> Result<Hosts, Failure> {
        let mut next = Cluster::new(at)?.addresses_to_try();
        let (mut asked, mut hosts) = (BTreeSet::new(), Hosts::default());
        while !next.is_empty() {
            hosts.add(&next);
            asked.extend(next);
            let first = hosts.answers.first().map_or("", Answer::name);
            let is_followed = |answer: &&Answer| !goal.replaces_all() || answer.knows(first);
            let followed = hosts.answers.iter().filter(is_followed);
            let named = followed.flat_map(|answer| answer.addresses(goal));
            next = BTreeSet::from_iter(named).difference(&asked).cloned().collect();
        }
        for (_, why) in &hosts.silent {
            if let Unanswered::Outdated(outdated) = why {
                return Err(outdated.clone().into());
            }
        }
        if !hosts.answers.is_empty() {
            return Ok(hosts);
        }
        let reasons = hosts.silent.iter().map(|(address, why)| format!("{address}: {why}"));
        let text = format!("no node answers ({})", Vec::from_iter(reasons).join("; "));
        Err(Failure::new(exit::UNAVAILABLE, text))
    }

    /// Asks only these addresses, to avoid waiting for lost hosts again.
    pub fn at(addresses: &[String]) -> Hosts {
        let mut hosts = Hosts::default();
        hosts.add(addresses);
        hosts
    }

    fn add(&mut self, addresses: &[String]) {
        let answers = thread::scope(|scope| {
            let calls = Vec::from_iter(addresses.iter().map(|it| scope.spawn(|| ask(it))));
            Vec::from_iter(calls.into_iter().map(|call| call.join().expect("it does not panic")))
        });
        for (address, answer) in addresses.iter().zip(answers) {
            match answer {
                Ok(new) if self.answers.iter().any(|known| known.is_of_same_node(&new)) => {}
                Ok(new) => self.answers.push(new),
                Err(why) => self.silent.push((address.clone(), why)),
            }
        }
    }

    /// Returns the hosts that give a sign of life but no state, with the reasons. One that no node
    /// knows by name is called by its address.
    pub fn unreadable(&self) -> BTreeMap<String, String> {
        // A failed handshake and an overloaded node look like silence, but accept the connection.
        let is_running = |(address, why): &(String, Unanswered)| match why {
            Unanswered::Down => false,
            Unanswered::Silent(_) => dialer::connect(address, CONNECT_TIMEOUT).is_ok(),
            _ => true,
        };
        let running = thread::scope(|scope| {
            let spawn = |host| scope.spawn(move || is_running(host).then_some(host));
            let calls = Vec::from_iter(self.silent.iter().map(spawn));
            Vec::from_iter(calls.into_iter().filter_map(|it| it.join().expect("it does not panic")))
        });
        let describe = |(address, why): &(String, Unanswered)| {
            let mut known = self.answers.iter().flat_map(Answer::neighbours);
            let name = known.find(|(_, its)| *its == address).map_or(address, |(name, _)| name);
            (name.clone(), format!("{address}: {why}"))
        };
        running.into_iter().map(describe).collect()
    }

    /// Returns the facts about each node on which the takeover logic bases its decisions.
    pub fn facts(&self) -> Vec<Host> {
        let level = self.states().filter_map(|state| state.status.level).max();
        self.answers.iter().filter_map(|answer| answer.host(level)).collect()
    }

    /// Returns the states of the nodes that belong to a cluster.
    pub fn states(&self) -> impl Iterator<Item = &State> {
        self.answers.iter().filter_map(Answer::state)
    }

    pub fn named(&self, name: &str) -> Option<&Answer> {
        self.answers.iter().find(|answer| answer.name() == name)
    }

    /// Sends a takeover request to the named node. The error says why the node did not carry it
    /// out.
    pub fn send_request(&self, name: &str, request: Request) -> Result<(), String> {
        let address = &self.named(name).ok_or("it does not answer")?.address;
        let words = [vec![COMMAND.to_owned()], arguments::write(request)].concat();
        match login::dialer().call(address, STEP_TIMEOUT, &words) {
            Ok(Reply::Error(error)) => Err(text::plain(&error)),
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Answer {
    pub fn name(&self) -> &str {
        match &self.node {
            Node::Member(state) => &state.status.node,
            Node::Empty(state) => &state.name,
        }
    }

    /// Returns the node's state, unless it is empty.
    pub fn state(&self) -> Option<&State> {
        match &self.node {
            Node::Member(state) => Some(state),
            Node::Empty(_) => None,
        }
    }

    /// Returns the size of the largest upload request that the node takes, in bytes.
    pub fn max_request(&self) -> u64 {
        let uploads = match &self.node {
            Node::Member(state) => state.uploads(),
            Node::Empty(state) => state.uploads.as_ref(),
        };
        uploads.map_or(0, |uploads| uploads.max_request)
    }

    /// Returns the facts about the node. `level` is that of its cluster, if known.
    pub fn host(&self, level: Option<u64>) -> Option<Host> {
        match &self.node {
            Node::Member(state) => state.host(&self.address, self.received, level),
            Node::Empty(state) => Some(state.host(&self.address, self.received)),
        }
    }

    fn knows(&self, name: &str) -> bool {
        self.host(None).is_some_and(|it| it.listed.contains(name) || it.members.contains_key(name))
    }

    /// Returns the names and addresses of the hosts that the node knows.
    fn neighbours(&self) -> Vec<(&String, &String)> {
        match &self.node {
            Node::Member(state) => state.neighbours().collect(),
            Node::Empty(state) => state.listed.iter().collect(),
        }
    }

    fn addresses(&self, goal: Goal) -> Vec<String> {
        match &self.node {
            Node::Member(state) if !goal.replaces_all() => state.addresses(),
            _ => self.neighbours().into_iter().map(|(_, address)| address.clone()).collect(),
        }
    }

    fn is_of_same_node(&self, other: &Answer) -> bool {
        let cluster = |answer: &Answer| answer.host(None).map(|host| host.cluster);
        self.name() == other.name() && cluster(self) == cluster(other)
    }
}
