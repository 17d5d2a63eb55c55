//! Requests that only the leader answers, such as those of `raft transfer` and `raft member`. Must
//! never send one twice.

use std::time::Duration;

use console::exit::{self, Failure};
use console::text;

use crate::client::dialer::{Dialer, SET_UP, TIMEOUT};
use crate::client::members;
use crate::protocol::resp::{CallError, Reply};
use crate::protocol::status::ClusterStatus;

impl Dialer {
    /// Returns the status of the cluster as its leader sees it, with an address at which the leader
    /// answers. `first` is the address and the status of a node that has answered already.
    pub fn find_leader(
        &self,
        first: Option<(String, ClusterStatus)>,
        others: &[String],
    ) -> Result<ClusterStatus, Failure> {
        // That node may be cut off, or be a member no more; and the leader may have moved.
        let others = others.iter().map(|other| Ok((other.clone(), self.ask(other)?)));
        let (mut failure, mut silence, mut is_answered) = (None, None, false);
        for answer in first.map(Ok).into_iter().chain(others) {
            let Ok((address, status)) = answer else {
                silence = answer.err();
                continue;
            };
            is_answered = true;
            let Some(leader) = &status.leader_address else { continue };
            if status.role == "leader" {
                return Ok(self.reached_at(status, address));
            }
            match self.ask(leader) {
                Ok(its) if its.cluster == status.cluster => return Ok(its),
                Ok(_) => {}
                Err(error) => failure = Some(error),
            }
        }
        let text = "no leader, so nothing can be changed; see `raft status`";
        let failure = if is_answered { failure } else { silence };
        Err(failure.unwrap_or_else(|| Failure::new(exit::UNAVAILABLE, text)))
    }

    /// Returns a leader's status with the address at which it was asked, if it is not found at the one
    /// that it states. That one is preferred, since a proxy may lead to another node next time.
    fn reached_at(&self, status: ClusterStatus, address: String) -> ClusterStatus {
        let answers = |stated: &str| {
            let json = self.status(stated, SET_UP).unwrap_or_default();
            serde_json::from_slice(&json)
                .is_ok_and(|there: ClusterStatus| there.cluster == status.cluster)
        };
        // A standalone node states a loopback address, at which this host may run another server.
        let is_found =
            |stated: &String| *stated == address || (status.members.len() > 1 && answers(stated));
        match status.leader_address.as_ref().is_some_and(is_found) {
            true => status,
            false => ClusterStatus { leader_address: Some(address), ..status },
        }
    }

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
