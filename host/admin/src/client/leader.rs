//! Requests that only the leader answers, such as those of `raft transfer` and `raft member`. Must
//! never send one twice.

mod search;

use std::time::Duration;

use console::exit::{self, Failure};
use console::text;

pub use self::search::LeaderSearch;
use crate::client::dialer::{Dialer, TIMEOUT};
use crate::client::members;
use crate::protocol::resp::{CallError, Reply};
use crate::protocol::status::ClusterStatus;

/// Maximum time to wait for the reply to `RAFT.VERIFY`. Large files are read slowly.
pub const VERIFY_TIMEOUT: Duration = Duration::from_secs(86_400);

impl Dialer {
    /// Sends a request to the leader that this status names, and returns its reply if that is no error.
    pub fn administer<W: AsRef<[u8]>>(
        &self,
        status: &ClusterStatus,
        words: &[W],
    ) -> Result<String, Failure> {
        self.lines(status, words, TIMEOUT).map(|lines| lines.join(" "))
    }

    /// Like [`administer`](Dialer::administer), for a reply of several lines that may take up to
    /// `timeout`.
    pub fn lines<W: AsRef<[u8]>>(
        &self,
        status: &ClusterStatus,
        words: &[W],
        timeout: Duration,
    ) -> Result<Vec<String>, Failure> {
        let leader = status.leader_address.as_deref().unwrap_or_default();
        let failed = |error: CallError| {
            let (code, text) = match error {
                CallError::NotSent(error) => (
                    exit::UNAVAILABLE,
                    format!("the leader, at {leader}, does not answer: {error}"),
                ),
                CallError::Unknown(error) => (
                    exit::FAILED,
                    format!(
                        "the leader, at {leader}, has not answered, and may still do it: {error}"
                    ),
                ),
            };
            Failure::new(code, text)
        };
        match self.call(leader, timeout, words).map_err(failed)? {
            Reply::Bulk(bytes) => {
                Ok(String::from_utf8_lossy(&bytes).lines().map(text::plain).collect())
            }
            Reply::Integer(number) => Ok(vec![number.to_string()]),
            reply @ Reply::Error(_) => {
                let unavailable = reply.is_unavailable();
                let Reply::Error(error) = reply else { unreachable!("an error") };
                // The node led when the status was read, and has stepped down since.
                let is_deposed = error.starts_with("ERR ask the leader, ");
                let later = error.starts_with("TRYAGAIN") || unavailable || is_deposed;
                let code = if later { exit::UNAVAILABLE } else { exit::FAILED };
                Err(Failure::new(code, text::plain(&error)))
            }
            _ => Err(Failure::new(exit::FAILED, format!("{leader} is not a Raft node"))),
        }
    }

    /// Lets this member lead, or any other than the present leader. Returns the name of the one that
    /// leads then.
    pub fn transfer(&self, status: &ClusterStatus, to: Option<&str>) -> Result<String, Failure> {
        let to = to.map(|to| members::named(status, to).map_or(to, |member| &member.name));
        if let Some(leader) = status.leader.as_deref().filter(|leader| Some(*leader) == to) {
            return Ok(leader.to_owned());
        }
        let leader =
            self.administer(status, &Vec::from_iter(["RAFT.TRANSFER"].into_iter().chain(to)))?;
        if let Some(wanted) = to.filter(|wanted| *wanted != leader) {
            let text = format!("node {wanted} did not take over; node {leader} leads now");
            return Err(Failure::new(exit::UNAVAILABLE, text));
        }
        Ok(leader)
    }
}
