//! Finds the nodes of a cluster and of its successors, asks for their states, and sends them the
//! steps of a takeover.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use admin::protocol::takeover::{COMMAND, State, arguments};
use admin::{Reply, Unanswered};
use client::cluster::Cluster;
use client::login;
use console::exit::{self, Failure};
use console::text;
use servers::lifecycle::takeover::Request;
use servers::lifecycle::takeover::command::Host;
use servers::os::clock;
use states::WallTime;

/// Maximum time for an answer. The hosts of a lost site take all of it.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time for a step, which is synced to disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// What a node has answered, where, and when.
pub struct Answer {
    pub address: String,
    pub state: State,
    received: WallTime,
}

/// The nodes that answer now, those at the given addresses first.
#[derive(Default)]
pub struct Hosts {
    pub answers: Vec<Answer>,
    /// The other addresses that were asked, and why no node answers there.
    pub silent: Vec<(String, Unanswered)>,
}

fn ask(address: &str) -> Result<Answer, Unanswered> {
    let dialer = login::dialer();
    let why = match dialer.json(address, TIMEOUT, COMMAND) {
        Ok(json) => match serde_json::from_slice(&json) {
            Ok(state) => {
                return Ok(Answer { address: address.to_owned(), state, received: clock::wall() });
            }
            Err(_) => "it does not belong to a cluster yet".to_owned(),
        },
        Err(Unanswered::Silent(why)) if why.starts_with("ERR") => why,
        Err(unanswered) => return Err(unanswered),
    };
    match dialer.status(address, TIMEOUT) {
        Err(outdated @ Unanswered::Outdated(_)) => Err(outdated),
        _ => Err(Unanswered::Silent(why)),
    }
}

impl Hosts {
    /// Asks the given addresses, and all that their answers name.
    pub fn find(at: Option<&str>) -> Result<Hosts, Failure> {
        let mut next = Cluster::new(at)?.addresses().to_vec();
        let (mut asked, mut hosts) = (BTreeSet::new(), Hosts::default());
        while !next.is_empty() {
            hosts.add(&next);
            asked.extend(next);
            let named = hosts.answers.iter().flat_map(|answer| answer.state.addresses());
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

    /// Asks only these addresses, so that lost hosts cost no more time.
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

    /// Returns the nodes as the decisions see them.
    pub fn facts(&self) -> Vec<Host> {
        let level = self.answers.iter().filter_map(|it| it.state.status.level).max();
        self.answers
            .iter()
            .filter_map(|it| it.state.host(&it.address, it.received, level))
            .collect()
    }

    pub fn named(&self, name: &str) -> Option<&Answer> {
        self.answers.iter().find(|answer| answer.state.status.node == name)
    }

    /// Has a node take a step. The error is the reason why it has not.
    pub fn order(&self, name: &str, request: Request) -> Result<(), String> {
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
    fn is_of_same_node(&self, other: &Answer) -> bool {
        let (one, other) = (&self.state.status, &other.state.status);
        (&one.cluster, &one.node) == (&other.cluster, &other.node)
    }
}
