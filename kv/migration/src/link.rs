//! The client of `RAFT.LINK`. It gives its orders through fail-overs, and finds out what became of
//! one whose reply was lost.

mod backlog;
mod feeder;

use std::fmt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use client::cluster::{Cluster, ClusterError};
use client::{Reply, login};
use console::exit::{self, Failure};
pub use feeder::Feeder;
use store::link::MOVED_ON;
pub use store::link::{Phase, Status};

/// For how long a cluster is tried that has answered before.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time to wait for one reply, before another node is tried.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum time to wait for a reply while clients' writes are paused.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(500);
/// Time between two tries.
const PAUSE: Duration = Duration::from_millis(20);

/// Part of the error for a command that needs `raft upgrade` first.
pub(crate) const BELOW_LEVEL: &str = "at this cluster's level";

/// The reason why an order or an item has not taken effect.
#[derive(Debug)]
pub enum Error {
    /// No node has served it in time, so it may still take effect. A later try may succeed.
    Unavailable(String),
    /// A node has refused it. The link is as it was.
    Refused(String),
    /// A fed command has failed, for this reason.
    Broken(String),
    /// The link was ended, or somebody else has taken it over.
    Superseded(Status),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Unavailable(text) | Error::Refused(text) => f.write_str(text),
            Error::Broken(reason) => write!(f, "the cluster cannot execute {reason}"),
            Error::Superseded(Status {
                phase: Phase::None | Phase::Ended | Phase::Fenced, ..
            }) => f.write_str("the cluster's link was ended"),
            Error::Superseded(Status { source, .. }) => {
                write!(f, "another process has taken over the cluster's link, for {source}")
            }
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = match error {
            Error::Unavailable(_) => exit::UNAVAILABLE,
            Error::Broken(_) => exit::DATA,
            Error::Refused(_) | Error::Superseded(_) => exit::FAILED,
        };
        Failure::new(code, error.to_string())
    }
}

/// The link of a cluster.
#[derive(Debug)]
pub struct Link {
    cluster: Cluster,
    timeout: Duration,
    /// Until a node has answered, an address at which nobody listens is taken for a mistake.
    has_answered: bool,
    /// The token of the `raft switch` under whose claim the link is fenced and ended.
    switch: Option<String>,
}

/// Returns whether an error of a node says nothing of the request itself.
pub fn is_passing(reply: &Reply) -> bool {
    let is_one = |text: &str| matches!(text.split(' ').next(), Some("TRYAGAIN" | "UNCERTAIN"));
    reply.is_unavailable() || matches!(reply, Reply::Error(text) if is_one(text))
}

fn refusal(error: &str) -> Error {
    Error::Refused(match error.strip_prefix("ERR ") {
        Some(text) if text.starts_with("unknown command") && !text.contains(BELOW_LEVEL) => {
            "the server at --at does not support RAFT.LINK; is it a Raft node?".to_owned()
        }
        text => login::explained(text.unwrap_or(error)),
    })
}

impl Link {
    /// Does not connect yet.
    pub fn new(cluster: Cluster) -> Link {
        Link {
            cluster: cluster.with_timeout(TIMEOUT),
            timeout: CLUSTER_TIMEOUT,
            has_answered: false,
            switch: None,
        }
    }

    /// Returns a link that tries each order once, and hardly waits for the reply.
    pub(crate) fn impatient(cluster: Cluster) -> Link {
        let mut link = Link::new(cluster).with_timeout(Duration::ZERO);
        link.cluster.set_timeout(BRIEF_TIMEOUT);
        link
    }

    /// Lets [`fence`](Link::fence) and [`end`](Link::end) take effect only under this claim.
    pub(crate) fn of_switch(self, token: Option<String>) -> Link {
        Link { switch: token, ..self }
    }

    /// Sets for how long the cluster is tried, by this and by its feeders.
    pub fn with_timeout(self, timeout: Duration) -> Link {
        Link { timeout, ..self }
    }

    /// Sends a request until a node serves it. Also returns whether that took several tries, of
    /// which an earlier one may have had an effect.
    fn call(&mut self, words: &[&str]) -> Result<(Reply, bool), Error> {
        let (begin, mut is_repeated) = (Instant::now(), false);
        loop {
            let problem = match self.cluster.call(&[&["RAFT.LINK"], words].concat()) {
                Ok(reply) => {
                    self.has_answered = true;
                    let (Reply::Error(text), true) = (&reply, is_passing(&reply)) else {
                        return Ok((reply, is_repeated));
                    };
                    let problem = format!("{}: {}", self.cluster.address(), login::explained(text));
                    self.cluster.leave_node();
                    problem
                }
                Err(error) if error.is_denial() => return Err(Error::Refused(error.to_string())),
                Err(error @ ClusterError::Unreachable(_)) if !self.has_answered => {
                    return Err(Error::Unavailable(error.to_string()));
                }
                Err(error) => error.to_string(),
            };
            if begin.elapsed() >= self.timeout {
                return Err(Error::Unavailable(problem));
            }
            is_repeated = true;
            sleep(PAUSE);
        }
    }

    /// Asks where the link stands, after all that any node has acknowledged.
    pub fn status(&mut self) -> Result<Status, Error> {
        let status = match self.call(&["STATUS"])?.0 {
            Reply::Error(error) => return Err(refusal(&error)),
            Reply::Array(pairs) => {
                let values = pairs.iter().skip(1).step_by(2);
                Status::take(&mut values.map_while(|value| match value {
                    Reply::Bulk(bytes) => Some(&bytes[..]),
                    _ => None,
                }))
            }
            _ => None,
        };
        let foreign =
            || format!("{} reports no migration link; is it a Raft node?", self.cluster.address());
        status.ok_or_else(|| Error::Refused(foreign()))
    }

    /// Gives an order that makes the run after `before`. If that is there after a lost reply and
    /// `is_its`, it is taken for the result. Should it be another's, the serial keeps the two apart.
    fn next_run(
        &mut self,
        words: &[&str],
        before: u64,
        is_its: impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let (reply, is_repeated) = self.call(words)?;
        let status = self.status()?;
        let is_wanted = |run: u64| status.run == run && status.phase.is_open() && is_its(&status);
        match reply {
            Reply::Integer(run) if is_wanted(run as u64) => Ok(status),
            Reply::Error(_) if is_repeated && is_wanted(before + 1) => Ok(status),
            Reply::Error(error) if error != MOVED_ON => Err(refusal(&error)),
            _ => Err(Error::Superseded(status)),
        }
    }

    /// Opens a link for a full copy. With `replaces`, all keys and functions are removed, and an
    /// open link is taken over; without, there must be none of these.
    pub fn begin(&mut self, source: &str, replaces: bool) -> Result<Status, Error> {
        let (words, before) = (["BEGIN", source, "REPLACE"], self.status()?.run);
        self.next_run(&words[..2 + usize::from(replaces)], before, |status| {
            status.source == source && status.serial == 0
        })
    }

    /// Removes all keys and functions for the next full copy of an open link, also of a broken one.
    pub fn again(&mut self, run: u64) -> Result<Status, Error> {
        self.next_run(&["AGAIN", &run.to_string()], run, |status| status.serial == 0)
    }

    /// Takes an open link over as it is. The items of earlier feeders are refused from then on.
    pub fn resume(&mut self, run: u64) -> Result<Status, Error> {
        self.next_run(&["RESUME", &run.to_string()], run, |_| true)
    }

    fn send_command(&mut self, words: &[&str]) -> Result<(), Error> {
        match self.call(words)?.0 {
            Reply::Error(error) => Err(refusal(&error)),
            _ => Ok(()),
        }
    }

    /// Takes a step of the `raft switch` with this token.
    pub(crate) fn switch_step(&mut self, token: &str, step: &[&str]) -> Result<(), Error> {
        self.send_command(&[&["SWITCH", token], step].concat())
    }

    fn send_under_claim(&mut self, order: &str) -> Result<(), Error> {
        match self.switch.clone() {
            Some(token) => self.switch_step(&token, &[order]),
            None => self.send_command(&[order]),
        }
    }

    /// Opens the cluster for writes, unless its data are half loaded.
    pub fn end(&mut self) -> Result<(), Error> {
        self.send_under_claim("END")
    }

    /// Removes what an open link has brought, and ends it.
    pub fn discard(&mut self) -> Result<(), Error> {
        self.send_command(&["END", "DISCARD"])
    }

    /// Lets the data stand still until [`end`](Link::end).
    pub fn fence(&mut self) -> Result<(), Error> {
        self.send_under_claim("FENCE")
    }

    /// Returns a feeder that goes on where the link stands, with connections of its own.
    pub fn feeder(&mut self, from: &Status) -> Result<Feeder, Error> {
        if from.is_partial && from.serial != 0 {
            return Err(Error::Refused("a partially loaded copy must be restarted".into()));
        }
        // A user who may not ask gets the smallest size that is usual.
        let mut max_request = 1 << 20;
        if let Ok(Reply::Array(pair)) = self.cluster.call(&["CONFIG", "GET", "proto-max-bulk-len"])
            && let [_, Reply::Bulk(size)] = &pair[..]
        {
            max_request = String::from_utf8_lossy(size).parse().unwrap_or(max_request);
        }
        let cluster = self.cluster.another();
        let link = Link { has_answered: true, ..Link::new(cluster).with_timeout(self.timeout) };
        Ok(Feeder::new(link, from, max_request.min(store::MAX_UNSTAGED)))
    }
}
