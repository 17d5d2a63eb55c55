//! Finds a cluster's leader, for the subcommands and for nodes. Must never return a node that does
//! not lead, or the leader of another cluster.

use std::collections::{BTreeSet, VecDeque};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use console::exit::{self, Failure};
use servers::os::threads::named;

use crate::client::dialer::{Dialer, SET_UP, STATUS_TIMEOUT, TIMEOUT};
use crate::protocol::resp::Reply;
use crate::protocol::status::{ClusterStatus, LEADER_STATUS};

/// Time after which a follower is asked for the leader's status, if the leader has not answered.
const HEAD_START: Duration = Duration::from_secs(1);

type Answer = Result<ClusterStatus, Failure>;

/// Where to look for a leader.
#[derive(Clone, Debug, Default)]
pub struct LeaderSearch {
    /// The cluster's ID. Without it, the first node that answers decides.
    pub cluster: Option<String>,
    /// The address and the status of a node that has answered already.
    pub first: Option<(String, ClusterStatus)>,
    /// The addresses to ask next. The members that the answers name come last.
    pub addresses: Vec<String>,
    /// Whether a follower may stand in for a leader that is out of reach. Nodes must not allow that,
    /// or they would pass a request around for ever.
    pub through_followers: bool,
}

impl Dialer {
    /// Returns the status of the cluster as its leader sees it. Its `leader_address` is where requests
    /// for the leader have to be sent, which may be a follower that forwards them.
    pub fn find_leader(&self, search: LeaderSearch) -> Answer {
        let LeaderSearch { mut cluster, mut first, addresses, through_followers } = search;
        let first_address = first.iter().map(|(address, _)| address.clone());
        let mut waiting = VecDeque::from_iter(first_address.chain(addresses));
        let (mut asked, mut stated_leaders) = (BTreeSet::new(), BTreeSet::new());
        let (mut failure, mut silence, mut is_answered) = (None, None, false);
        while let Some(address) = waiting.pop_front() {
            if address.is_empty() || !asked.insert(address.clone()) {
                continue;
            }
            let known = first.take().map(|(_, status)| Ok(status));
            let answer = known.unwrap_or_else(|| self.ask_within(&address, STATUS_TIMEOUT));
            let status = match answer.and_then(|it| of_cluster(it, &address, cluster.as_deref())) {
                Ok(status) => status,
                Err(error) => {
                    silence.get_or_insert(error);
                    continue;
                }
            };
            (cluster, is_answered) = (Some(status.cluster.clone()), true);
            if status.role == "leader" {
                return Ok(self.reached_at(status, address));
            }
            let stated = status.leader_address.clone();
            let stated = stated.filter(|stated| stated_leaders.insert(stated.clone()));
            asked.extend(stated.clone());
            match self.leader_of((&address, &status), stated, through_followers) {
                Ok(Some(leader)) => return Ok(leader),
                Ok(None) => {}
                Err(error) => failure = Some(error),
            }
            // This node may be cut off, or be a member no more; and the leader may have moved.
            waiting.extend(status.members.into_iter().map(|member| member.address));
        }
        let text = "no leader, so nothing can be changed; see `raft status`";
        let failure = if is_answered { failure } else { silence };
        Err(failure.unwrap_or_else(|| Failure::new(exit::UNAVAILABLE, text)))
    }

    /// Returns the status of a follower's leader: from the address that the follower has stated, or
    /// else through the follower.
    fn leader_of(
        &self,
        (address, follower): (&str, &ClusterStatus),
        stated: Option<String>,
        through_follower: bool,
    ) -> Result<Option<ClusterStatus>, Failure> {
        let if_leader = |status: ClusterStatus, address: &str| {
            let leads = status.cluster == follower.cluster && status.role == "leader";
            leads.then(|| ClusterStatus { leader_address: Some(address.to_owned()), ..status })
        };
        let direct = stated.map(|stated| (self.ask_in_background(&stated), stated));
        let mut answer = None;
        if let Some((receiver, stated)) = &direct {
            answer = receiver.recv_timeout(HEAD_START).ok();
            if let Some(leader) = answer.clone().and_then(|it| if_leader(it.ok()?, stated)) {
                return Ok(Some(leader));
            }
        }
        let forwarded = through_follower.then(|| self.ask_for_leader(address, TIMEOUT));
        let refusal = match forwarded {
            // A node that has lost touch with the leader finds it, but forwards only for some callers.
            Some(Ok(status)) if direct.is_none() && status.cluster == follower.cluster => {
                return Ok(Some(self.reached_at(status, address.to_owned())));
            }
            Some(Ok(status)) => return Ok(if_leader(status, address)),
            Some(Err(refusal)) => refusal,
            None => None,
        };
        let Some((receiver, stated)) = direct else { return Ok(None) };
        let Some(answer) = answer.or_else(|| receiver.recv().ok()) else { return Ok(None) };
        answer.map(|status| if_leader(status, &stated)).map_err(|error| {
            let leader = follower.leader.as_deref().unwrap_or_default();
            let refusal = refusal.map_or_else(String::new, |why| format!("; {why}"));
            let text = format!("cannot reach the leader, node {leader}: {error}{refusal}");
            Failure::new(error.code(), console::text::plain(&text))
        })
    }

    /// Asks a node for its leader's status. The error says why it has not told it, if it has answered.
    pub fn ask_for_leader(
        &self,
        address: &str,
        timeout: Duration,
    ) -> Result<ClusterStatus, Option<String>> {
        match self.call(address, timeout, &LEADER_STATUS) {
            Ok(Reply::Bulk(json)) => serde_json::from_slice(&json).or(Err(None)),
            Ok(Reply::Error(error)) => Err(Some(format!("the node at {address} says: {error}"))),
            Ok(_) | Err(_) => Err(None),
        }
    }

    /// Asks on another thread, since resolving a name that this host does not know can take long.
    /// If the system refuses a thread, this one asks.
    fn ask_in_background(&self, address: &str) -> Receiver<Answer> {
        let (dialer, address, (sender, receiver)) =
            (self.clone(), address.to_owned(), mpsc::channel());
        let ask = move || drop(sender.send(dialer.ask_within(&address, STATUS_TIMEOUT)));
        self.threads.spawn_or_run(named("call"), ask);
        receiver
    }

    /// Returns a leader's status with the address at which it was asked, unless it is also found at the
    /// one that it states. That one is preferred, since a proxy may lead to another node next time.
    fn reached_at(&self, status: ClusterStatus, address: String) -> ClusterStatus {
        let answers = |stated: &str| {
            let there = self.ask_in_background(stated).recv_timeout(SET_UP);
            matches!(there, Ok(Ok(it)) if (&it.cluster, &it.node) == (&status.cluster, &status.node))
        };
        // A standalone node states a loopback address, at which this host may run another server.
        let is_found =
            |stated: &String| *stated == address || (status.members.len() > 1 && answers(stated));
        match status.leader_address.as_ref().is_some_and(is_found) {
            true => status,
            false => ClusterStatus { leader_address: Some(address), ..status },
        }
    }
}

fn of_cluster(status: ClusterStatus, address: &str, cluster: Option<&str>) -> Answer {
    if cluster.is_none_or(|cluster| cluster == status.cluster) {
        return Ok(status);
    }
    let text = format!("{address} leads to another cluster, {}", status.cluster);
    Err(Failure::new(exit::FAILED, console::text::plain(&text)))
}
