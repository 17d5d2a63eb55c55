//! The client of `RAFT.LINK`. It retries its commands across failovers, and determines the outcome
//! of a command whose reply was lost.

mod backlog;
mod feeder;

use std::fmt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use client::cluster::{Cluster, ClusterError};
use client::{Reply, login};
use console::exit::{self, Failure};
pub use feeder::Feeder;
use store::link::STALE_LINK_ERROR;
pub use store::link::{Phase, Status};

/// How long a cluster that has answered before is retried.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time to wait for one reply, before another node is tried.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum time to wait for a reply while clients' writes are paused.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(500);
/// Time between two tries.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The reason why a link command or an item has not taken effect.
#[derive(Debug)]
pub enum Error {
    /// No node has served the request in time, so it may still take effect. A retry may succeed.
    Unavailable(String),
    /// A node has refused the request. The link is unchanged.
    Refused(String),
    /// A fed command has failed, for this reason.
    Broken(String),
    /// The link was ended, or another process has taken it over.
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

/// A client for a cluster's migration link.
#[derive(Debug)]
pub struct Link {
    cluster: Cluster,
    timeout: Duration,
    /// Whether any node has answered yet. Until then, an unreachable address is treated as a
    /// mistake, and is not retried.
    has_answered: bool,
    /// The token of the `raft switch` under whose claim the link is fenced and ended.
    switch: Option<String>,
}

/// Returns whether a node's error is temporary, and says nothing about the request itself.
pub fn is_transient(reply: &Reply) -> bool {
    // The refusal of a part of a pipeline has the code `ERR`.
    let is_one = |text: &str| {
        matches!(text.split(' ').next(), Some("TRYAGAIN" | "UNCERTAIN"))
            || text.contains("safe to repeat")
    };
    reply.is_unavailable() || matches!(reply, Reply::Error(text) if is_one(text))
}

/// Converts a node's error reply into [`Error::Refused`], with advice.
fn refusal(error: &str) -> Error {
    Error::Refused(match error.strip_prefix("ERR ") {
        Some(text) if text.starts_with("unknown command") => {
            "the server at --at does not support RAFT.LINK; is it a Raft node?".to_owned()
        }
        text => login::with_advice(text.unwrap_or(error)),
    })
}

impl Link {
    /// Creates the client, without connecting yet.
    pub fn new(cluster: Cluster) -> Link {
        Link {
            cluster: cluster.with_timeout(REPLY_TIMEOUT),
            timeout: CLUSTER_TIMEOUT,
            has_answered: false,
            switch: None,
        }
    }

    /// Returns a client that tries each command once, with a short timeout.
    pub(crate) fn without_retries(cluster: Cluster) -> Link {
        let mut link = Link::new(cluster).with_timeout(Duration::ZERO);
        link.cluster.set_timeout(BRIEF_TIMEOUT);
        link
    }

    /// Makes [`fence`](Link::fence) and [`end`](Link::end) take effect only while this token holds
    /// the claim.
    pub(crate) fn with_switch_token(self, token: String) -> Link {
        Link { switch: Some(token), ..self }
    }

    /// Sets how long this client and its feeders retry the cluster.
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
                    let (Reply::Error(text), true) = (&reply, is_transient(&reply)) else {
                        return Ok((reply, is_repeated));
                    };
                    let problem =
                        format!("{}: {}", self.cluster.address(), login::with_advice(text));
                    self.cluster.switch_to_next_node();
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
            sleep(RETRY_DELAY);
        }
    }

    /// Reads the link's status linearizably.
    pub fn status(&mut self) -> Result<Status, Error> {
        let status = match self.call(&["STATUS"])?.0 {
            Reply::Error(error) => return Err(refusal(&error)),
            Reply::Array(pairs) => {
                let values = pairs.iter().skip(1).step_by(2);
                Status::parse(&mut values.map_while(|value| match value {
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

    /// Sends a command that starts the run after `before`. If the reply was lost, but that run
    /// exists and `is_expected` accepts it, it is taken as the result. If it really belongs to
    /// another process, the serial keeps the two apart.
    fn start_next_run(
        &mut self,
        words: &[&str],
        before: u64,
        is_expected: impl Fn(&Status) -> bool,
    ) -> Result<Status, Error> {
        let (reply, is_repeated) = self.call(words)?;
        let status = self.status()?;
        let is_wanted =
            |run: u64| status.run == run && status.phase.is_open() && is_expected(&status);
        match reply {
            Reply::Integer(run) if is_wanted(run as u64) => Ok(status),
            Reply::Error(_) if is_repeated && is_wanted(before + 1) => Ok(status),
            Reply::Error(error) if error != STALE_LINK_ERROR => Err(refusal(&error)),
            _ => Err(Error::Superseded(status)),
        }
    }

    /// Opens a link for a full copy. With `replaces`, all keys and functions are removed, and an
    /// open link is taken over. Without it, the cluster must be empty and have no open link.
    pub fn begin(&mut self, source: &str, replaces: bool) -> Result<Status, Error> {
        let (words, before) = (["BEGIN", source, "REPLACE"], self.status()?.run);
        self.start_next_run(&words[..2 + usize::from(replaces)], before, |status| {
            status.source == source && status.serial == 0
        })
    }

    /// Removes all keys and functions to prepare an open link, even a broken one, for the next full
    /// copy.
    pub fn restart_full_copy(&mut self, run: u64) -> Result<Status, Error> {
        self.start_next_run(&["AGAIN", &run.to_string()], run, |status| status.serial == 0)
    }

    /// Takes over an open link at its current position. The items of earlier feeders are refused
    /// from then on.
    pub fn resume(&mut self, run: u64) -> Result<Status, Error> {
        self.start_next_run(&["RESUME", &run.to_string()], run, |_| true)
    }

    fn send_command(&mut self, words: &[&str]) -> Result<(), Error> {
        match self.call(words)?.0 {
            Reply::Error(error) => Err(refusal(&error)),
            _ => Ok(()),
        }
    }

    /// Sends a `RAFT.LINK SWITCH` command for the `raft switch` with this token.
    pub(crate) fn switch_step(&mut self, token: &str, step: &[&str]) -> Result<(), Error> {
        self.send_command(&[&["SWITCH", token], step].concat())
    }

    fn send_under_claim(&mut self, order: &str) -> Result<(), Error> {
        match self.switch.clone() {
            Some(token) => self.switch_step(&token, &[order]),
            None => self.send_command(&[order]),
        }
    }

    /// Ends the link and opens the cluster for writes, unless its data is only partly loaded.
    pub fn end(&mut self) -> Result<(), Error> {
        self.send_under_claim("END")
    }

    /// Removes the data that an open link has loaded, and ends the link.
    pub fn discard(&mut self) -> Result<(), Error> {
        self.send_command(&["END", "DISCARD"])
    }

    /// Makes the cluster refuse writes until [`end`](Link::end).
    pub fn fence(&mut self) -> Result<(), Error> {
        self.send_under_claim("FENCE")
    }

    /// Returns a feeder that continues from the link's position, with its own connections.
    pub fn feeder(&mut self, from: &Status) -> Result<Feeder, Error> {
        if from.is_partial && from.serial != 0 {
            return Err(Error::Refused("a partially loaded copy must be restarted".into()));
        }
        // If the user may not read the limit, assume the smallest usual value.
        let mut max_request = 1 << 20;
        if let Ok(Reply::Array(pair)) = self.cluster.call(&["CONFIG", "GET", "proto-max-bulk-len"])
            && let [_, Reply::Bulk(size)] = &pair[..]
        {
            max_request = String::from_utf8_lossy(size).parse().unwrap_or(max_request);
        }
        let cluster = self.cluster.new_client();
        let link = Link { has_answered: true, ..Link::new(cluster).with_timeout(self.timeout) };
        Ok(Feeder::new(link, from, max_request.min(store::MAX_UNSTAGED)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_part_of_a_pipeline_is_transient() {
        let error = |text: &str| Reply::Error(text.to_owned());
        assert!(is_transient(&error("ERR no leader for 2.5 s; not applied, safe to repeat")));
        assert!(!is_transient(&error("ERR DUMP payload version or checksum are wrong")));
    }
}
