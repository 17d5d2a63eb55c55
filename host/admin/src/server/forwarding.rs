//! Forwards admin requests to the leader, for callers that reach only this node, as through a tunnel
//! or a load balancer. The leader sees this node's credentials, so the caller's permission must have
//! been checked, and this node must never let in a caller whom the leader would keep out.

use std::time::Duration;

use console::text;

use crate::client::dialer::TIMEOUT;
use crate::client::leader::{LeaderSearch, VERIFY_TIMEOUT};
use crate::protocol::protection::{Locks, PASSWORD, USERS};
use crate::protocol::resp::{CallError, Reply, reason};
use crate::protocol::status::ClusterStatus;
use crate::server::node::Admin;

const STOPPING: &str = "it is stopping";

/// How the caller of a request has logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// It has proved the cluster's secret.
    KnowsSecret,
    /// It has logged in as a user other than `default`. All nodes have the same users.
    NamedUser,
    /// It has passed only what this node's own settings require.
    DefaultUser,
}

/// Returns a kind of protection that the leader would demand of this caller, but this node has not.
fn missing_protection<'a>(own: &Locks, leader: &'a Locks, caller: Caller) -> Option<&'a str> {
    let is_on = |locks: &Locks, key: &str| locks.get(key) == Some(&true);
    let is_missing = |key: &&str| match (*key, caller) {
        (_, Caller::KnowsSecret) | (USERS, _) | (PASSWORD, Caller::NamedUser) => false,
        (PASSWORD, _) if is_on(leader, USERS) => false,
        _ => is_on(leader, key) && !is_on(own, key),
    };
    leader.keys().map(String::as_str).find(is_missing)
}

impl Admin {
    /// Returns where this node looks for its leader: at the addresses in the log, and at the configured
    /// ones, which differ after a move.
    pub(crate) fn leader_search(&self) -> LeaderSearch {
        let ClusterStatus { cluster, leader_address, members, .. } = self.cluster();
        let logged = leader_address.into_iter().chain(members.into_iter().map(|it| it.address));
        let configured = self.settings.names.members.iter().map(|member| member.client.clone());
        let addresses = logged.chain(configured).collect();
        LeaderSearch { cluster: Some(cluster), addresses, ..LeaderSearch::default() }
    }

    /// Returns the leader's status, or the reply that says why this caller cannot be served.
    async fn leader_for(&self, caller: Caller) -> Result<ClusterStatus, Reply> {
        let search = self.leader_search();
        let found = self.dial(move |dialer| dialer.find_leader(search)).await;
        let found = found.map_err(|_| unreachable_leader(STOPPING))?;
        let leader = found.map_err(|failure| unreachable_leader(&failure.to_string()))?;
        match missing_protection(&self.settings.locks, &leader.protection, caller) {
            None => Ok(leader),
            Some(key) => Err(Reply::Error(format!(
                "NOPERM this node does not require {key}, as the leader does, so it forwards only \
                 for those who know the cluster's secret"
            ))),
        }
    }

    /// Returns the reply to `RAFT.STATUS LEADER`.
    pub(crate) async fn leader_status(&self, caller: Caller) -> Reply {
        match self.leader_for(caller).await {
            Ok(leader) => Reply::Bulk(serde_json::to_vec(&leader).expect("texts and numbers")),
            Err(refusal) => refusal,
        }
    }

    /// Sends a request to the leader, and returns its reply. Returns `None` if this node knows of no
    /// leader, and finds none.
    pub(crate) async fn forward(&self, words: Vec<Vec<u8>>, caller: Caller) -> Option<Reply> {
        let address = match self.leader_for(caller).await {
            Ok(leader) => leader.leader_address?,
            Err(refusal) => return self.mailbox.published().status().leader.map(|_| refusal),
        };
        let timeout = timeout_of(&words);
        let sent = self.dial(move |dialer| dialer.call(&address, timeout, &words));
        Some(match sent.await {
            Ok(Ok(reply)) => reply,
            Ok(Err(CallError::NotSent(error))) => unreachable_leader(&reason(&error)),
            Ok(Err(CallError::Unknown(error))) => Reply::Error(format!(
                "UNCERTAIN the leader has not answered, and may still do it: {}",
                reason(&error)
            )),
            Err(_) => unreachable_leader(STOPPING),
        })
    }
}

fn timeout_of(words: &[Vec<u8>]) -> Duration {
    let verifies = words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"raft.verify"));
    if verifies { VERIFY_TIMEOUT } else { TIMEOUT }
}

fn unreachable_leader(why: &str) -> Reply {
    Reply::Error(format!("TRYAGAIN this node cannot forward to a leader: {}", text::plain(why)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::protection::TLS_CLIENTS;

    fn locks(keys: &[&str]) -> Locks {
        keys.iter().map(|key| ((*key).to_owned(), true)).collect()
    }

    #[test]
    fn a_node_forwards_only_for_callers_whom_the_leader_would_let_in() {
        let missing = |own: &[&str], leader: &[&str], caller| {
            missing_protection(&locks(own), &locks(leader), caller).map(str::to_owned)
        };
        assert_eq!(missing(&[], &[PASSWORD], Caller::DefaultUser).as_deref(), Some(PASSWORD));
        assert_eq!(missing(&[], &[TLS_CLIENTS], Caller::NamedUser).as_deref(), Some(TLS_CLIENTS));
        assert_eq!(missing(&[PASSWORD], &[PASSWORD], Caller::DefaultUser), None);
        assert_eq!(missing(&[PASSWORD], &[], Caller::DefaultUser), None);
        assert_eq!(missing(&[], &[PASSWORD, USERS], Caller::DefaultUser), None);
        assert_eq!(missing(&[], &[PASSWORD], Caller::NamedUser), None);
        assert_eq!(missing(&[], &[PASSWORD, TLS_CLIENTS], Caller::KnowsSecret), None);
    }
}
