//! Membership changes, as `raft member`, the library and a joining node ask for them.

mod plan;

use config::{Address, Member};
use console::exit::{self, Failure};
use console::text;
use messages::{Level, NodeKind, site_votes};
use servers::storage::Identity;

pub use self::plan::{Plan, describe_voters};
use crate::client::dialer::{Dialer, SET_UP};
use crate::client::leader::LeaderSearch;
use crate::protocol::report;
use crate::protocol::status::{ClusterStatus, MemberStatus, Name};

/// Returns the members that a data directory names: the listed ones, and then the others.
pub fn known(identity: &Identity, listed: &[Member]) -> Vec<Name> {
    let with_id = |member: &Member| {
        let Member { name, client, peer } = member.clone();
        Some(Name { id: identity.member(&name)?, name, client, peer })
    };
    let unlisted =
        identity.members.iter().filter(|(_, name)| listed.iter().all(|it| it.name != **name));
    let unlisted = unlisted.map(|(id, name)| Name::unlisted(*id, name.clone()));
    listed.iter().filter_map(with_id).chain(unlisted).collect()
}

/// Returns the member with this name, or else the only one at this host or address.
pub fn named<'a>(status: &'a ClusterStatus, name: &str) -> Result<&'a MemberStatus, Failure> {
    let is_there = |member: &&MemberStatus| {
        Address::read(&member.address).is_ok_and(|own| {
            Address::read_at(name, own.port()).is_ok_and(|given| given.is_same(&own))
        })
    };
    let mut there = status.members.iter().filter(is_there);
    let only_there = there.next().filter(|_| there.next().is_none());
    status.members.iter().find(|member| member.name == name).or(only_there).ok_or_else(|| {
        Failure::new(exit::FAILED, format!("there is no member called {}", text::plain(name)))
    })
}

impl Dialer {
    /// Asks the cluster at these addresses to add the node at `own`, unless that is a member.
    pub fn join(&self, cluster: &[String], own: &str) -> Result<(), Failure> {
        let search = LeaderSearch { addresses: cluster.to_vec(), ..LeaderSearch::default() };
        let status = self.find_leader(search)?;
        let new = Newcomer::new(self.ask(own)?, own, || Ok(status.clone()))?;
        if !status.members.iter().any(|member| member.id == new.member.id) {
            self.check_program(own, &status)?;
            self.administer(&status, Plan::add(&status, &new, true, None)?.command())?;
        }
        Ok(())
    }

    /// Fails if the embedded node at this address is known to run a program that is too old for the
    /// cluster. As a member it would stop, and hold back the next version.
    pub fn check_program(&self, address: &str, cluster: &ClusterStatus) -> Result<(), Failure> {
        let ask = |address| {
            serde_json::from_slice::<ClusterStatus>(&self.status(address, SET_UP).ok()?).ok()
        };
        let Some(own) = ask(address) else { return Ok(()) };
        let (Some(new), Some(leader)) = (&own.embedded, &cluster.leader_address) else {
            return Ok(());
        };
        let needed = ask(leader).and_then(|it| it.embedded).map_or(0, |it| it.cluster_version);
        // A node without a row of its own seems to support only the first level.
        let supported = report::of(&own).map(|it| it.supported).filter(|it| *it > Level::FIRST);
        let why = match (new.application_version, supported, cluster.level) {
            (own, ..) if own < needed => {
                format!(
                    "runs version {own} of the application, and the cluster has moved to version {needed}"
                )
            }
            (_, Some(Level(own)), Some(level)) if own < level => {
                format!("supports level {own}, and the cluster has moved to level {level}")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(exit::FAILED, format!("the node at {address} {why}; upgrade it first")))
    }
}

/// Returns the role of a host that a takeover or a restore has left behind: the one that its site has
/// now, whatever its own setting says.
fn kind_at_site(leader: &ClusterStatus, name: &str) -> Option<NodeKind> {
    let is_voter = |host: &str| leader.members.iter().any(|it| it.name == host && it.voter);
    let votes = site_votes(&report::of(leader)?.sites, name, is_voter)?;
    Some(if votes { NodeKind::Data } else { NodeKind::Standby })
}

/// Returns the role of a new host. `node.standby` says at which site it is, so it has the opposite
/// meaning while the standbys' site votes.
fn kind_by_setting(leader: &ClusterStatus, configured: NodeKind, replaces: bool) -> NodeKind {
    let are_swapped = report::of(leader).is_some_and(|it| it.takeover.is_at_standby_site);
    match configured {
        NodeKind::Standby if are_swapped => NodeKind::Data,
        NodeKind::Data if are_swapped && !replaces => NodeKind::Standby,
        kind => kind,
    }
}

/// A node that is to be added.
pub struct Newcomer {
    /// Where it has answered.
    pub address: String,
    cluster: String,
    /// What it says of itself.
    pub member: MemberStatus,
}

impl Newcomer {
    /// Takes the status of the node at an address. `present` asks the leader for its own.
    pub fn new(
        status: ClusterStatus,
        address: &str,
        present: impl Fn() -> Result<ClusterStatus, Failure>,
    ) -> Result<Newcomer, Failure> {
        let (address, cluster) = (address.to_owned(), status.cluster);
        let is_own = |member: &MemberStatus| member.name == status.node;
        let text = match status.members.into_iter().find(is_own) {
            Some(member) => return Ok(Newcomer { address, cluster, member }),
            // On its way through the log, a new member passes the members before it.
            None if present()?.members.iter().any(is_own) => {
                format!("the node at {address} is being added or removed; see `raft member list`")
            }
            None => format!(
                "the node at {address} runs on the directory of a node that was removed: stop \
                 it, and start it with an empty data directory. If `raft init` created it, \
                 delete its file and directory, and use `raft init --join`"
            ),
        };
        Err(Failure::new(exit::FAILED, text))
    }
}

impl Plan {
    /// Plans to add a node, perhaps in the place of another.
    pub fn add(
        status: &ClusterStatus,
        new: &Newcomer,
        votes: bool,
        old: Option<&str>,
    ) -> Result<Plan, Failure> {
        let old = old.map(|old| named(status, old)).transpose()?.map(|member| &*member.name);
        if new.cluster != status.cluster {
            let text = format!(
                "the node at {} belongs to cluster {}, not to {}; see \"Add a node\" in \
                 docs/members.md",
                new.address,
                text::plain(&new.cluster),
                status.cluster
            );
            return Err(Failure::new(exit::FAILED, text));
        }
        let MemberStatus { id, name, address, peer, role, .. } = &new.member;
        // A listed host joins by itself, and may be promoted before the operator gets here.
        if let Some(old) = old.filter(|old| old != name)
            && status.members.iter().any(|member| member.id == *id && member.voter)
        {
            let removal = Plan::remove(status, &[old.to_owned()])?;
            let Some(weakening) = removal.weakening(status) else { return Ok(removal) };
            let text = format!(
                "node {name} is a member already, so nothing would replace node {old}, and \
                 {weakening}. Give the address of the new node, or use `raft member remove {old}`"
            );
            return Err(Failure::new(exit::FAILED, text::plain(&text)));
        }
        let configured = NodeKind::of_reported_role(role.as_deref().unwrap_or_default());
        let kind = kind_at_site(status, name).filter(|_| configured.holds_data() && old.is_none());
        let kind = kind.unwrap_or_else(|| kind_by_setting(status, configured, old.is_some()));
        if kind == NodeKind::Standby && old.is_some() {
            let text = format!("node {name} is a standby, which cannot replace a member");
            return Err(Failure::new(exit::FAILED, text));
        }
        let (peer, votes) = (peer.as_deref().unwrap_or_default(), votes && kind.can_vote());
        let how = match kind {
            NodeKind::Standby => kind.name(),
            NodeKind::Data | NodeKind::Witness if votes => "votes",
            NodeKind::Data | NodeKind::Witness => "learns",
        };
        let words = Vec::from_iter([&**id, name, peer, address, how].into_iter().chain(old));
        Plan::new(status, "ADD", &words, |voters| {
            voters.retain(|voter| Some(voter.as_str()) != old);
            voters.extend(votes.then(|| name.clone()));
        })
    }

    /// Plans to let a learner vote.
    pub fn promote(status: &ClusterStatus, node: &str) -> Result<Plan, Failure> {
        let node = &named(status, node)?.name;
        Plan::new(status, "PROMOTE", &[node], |voters| voters.push(node.clone()))
    }

    /// Plans to give the member with this name other addresses.
    pub fn relocate(
        status: &ClusterStatus,
        name: &str,
        peer: &Address,
        client: &Address,
    ) -> Result<Plan, Failure> {
        Plan::new(status, "MOVE", &[name, &peer.to_string(), &client.to_string()], |_| {})
    }

    /// Plans to remove members.
    pub fn remove(status: &ClusterStatus, nodes: &[String]) -> Result<Plan, Failure> {
        let names = nodes.iter().map(|node| named(status, node).map(|member| &*member.name));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        Plan::new(status, "REMOVE", &names, |voters| voters.retain(|it| !names.contains(&&**it)))
    }
}
