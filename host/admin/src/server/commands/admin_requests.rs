//! Admin requests to the leader: `RAFT.TRANSFER` lets another node lead, `RAFT.MEMBER` changes
//! the members, `RAFT.SET` what is stated with them. Must never decide whether a change is safe:
//! the rules do.

use std::collections::BTreeSet;

use messages::{Contact, Learner, MAX_LEASE_MICROS, MemberRoles, Membership, NodeId, NodeKind};
use servers::group::admin::requests::Order;

use super::{View, not_caught_up};
use crate::protocol::resp::Reply;
use crate::protocol::standby;
use crate::protocol::status::Name;

fn parse<'a>(
    name: &str,
    arguments: impl Iterator<Item = &'a [u8]>,
    view: &View,
    roles: &MemberRoles,
) -> Result<Order, String> {
    let words: Result<Vec<_>, _> = arguments.map(str::from_utf8).collect();
    let words = words.map_err(|_| "ERR expected text".to_owned())?;
    if name == "raft.transfer" {
        let to = words.first().map(|name| view.id_of(name)).transpose()?;
        return Ok(Order::HandOver(to));
    }
    if name == "raft.set" {
        return Ok(Order::Change(Membership { lease: lease(&words)?, ..view.complete() }.into()));
    }
    let [version, words @ ..] = &words[..] else { return Err("ERR a version is missing".into()) };
    let mut wanted = view.complete();
    wanted.version = version.parse().map_err(|_| "ERR the version is not a number".to_owned())?;
    match (name, words) {
        ("raft.member|add", [id, name, peer, client, joins, replaced @ ..]) => {
            let node = u64::from_str_radix(id, 16).map(NodeId);
            let node = node.map_err(|_| format!("ERR '{id}' is not a node id"))?;
            let replaces =
                replaced.iter().map(|name| view.id_of(name)).collect::<Result<_, _>>()?;
            let [name, peer, client] = [name, peer, client].map(|word| (*word).to_owned());
            let contact = Contact { node, name, peer, client };
            view.refuse_taken(&wanted, &contact, &replaces)?;
            wanted.contacts.retain(|known| known.node != node);
            wanted.contacts.insert(contact);
            wanted.learners.retain(|learner| learner.node != node);
            wanted.learners.insert(match *joins {
                how if how == NodeKind::Standby.name() => Learner::new_standby_placeholder(node),
                _ => Learner { node, joins: *joins == "votes", replaces },
            });
        }
        ("raft.member|swap", []) => {
            if wanted.learners.iter().any(|learner| learner.joins) {
                return Err(format!("ERR {}", standby::HAS_JOINING));
            }
            wanted = roles.swap_voters_and_standbys(&wanted);
            if !roles.witnesses.is_empty() {
                return Err(format!("ERR {}", standby::HAS_WITNESS));
            }
            if wanted.voters.is_empty() {
                return Err(format!("ERR {}", standby::HAS_NONE));
            }
        }
        ("raft.member|remove", names) if !names.is_empty() => {
            for name in names {
                let node = view.id_of(name)?;
                wanted.voters.remove(&node);
                wanted.learners.retain(|learner| learner.node != node);
            }
        }
        ("raft.member|promote", [name]) => {
            let node = view.id_of(name)?;
            if roles.is_standby(&wanted, node) {
                return Err(format!("ERR node {name} is a standby; see `raft takeover --help`"));
            }
            let learner = wanted.learners.iter().find(|learner| learner.node == node).cloned();
            let learner = learner.ok_or_else(|| format!("ERR node {name} votes already"))?;
            wanted.learners.remove(&learner);
            wanted.learners.insert(Learner { joins: true, ..learner });
        }
        ("raft.member|move", [name, peer, client]) => {
            let node = view.id_of(name)?;
            let [name, peer, client] = [name, peer, client].map(|word| (*word).to_owned());
            wanted.contacts.retain(|known| known.node != node);
            let contact = Contact { node, name, peer, client };
            view.refuse_taken(&wanted, &contact, &BTreeSet::new())?;
            wanted.contacts.insert(contact);
        }
        _ => return Err("ERR wrong number of arguments".to_owned()),
    }
    Ok(Order::Change(wanted.into()))
}

/// Returns the lease that a request sets, in microseconds.
fn lease(words: &[&str]) -> Result<u64, String> {
    let [setting, value] = words else { return Err("ERR wrong number of arguments".to_owned()) };
    if !setting.eq_ignore_ascii_case("lease") {
        return Err(format!("ERR there is no setting '{setting}'; expected lease"));
    }
    let micros = value.parse().ok().and_then(|millis: u64| millis.checked_mul(1_000));
    micros.filter(|micros| *micros <= MAX_LEASE_MICROS).ok_or_else(|| {
        let most = MAX_LEASE_MICROS / 1_000;
        format!("ERR '{value}' is not a valid lease; expected 0 to {most} milliseconds")
    })
}

impl View {
    /// Returns the admin request that a command such as `raft.member|add` gives, or its error.
    pub(super) fn parse_admin_request<'a>(
        &self,
        name: &str,
        arguments: impl Iterator<Item = &'a [u8]>,
        roles: &MemberRoles,
    ) -> Result<Order, Reply> {
        parse(name, arguments, self, roles).map_err(|error| {
            Reply::Error(if self.has_data { error } else { not_caught_up(self.unavailable) })
        })
    }

    /// Returns the present members with all known names and addresses, so that a node which joins
    /// finds the others.
    fn complete(&self) -> Membership {
        let mut members = Membership::clone(&self.status.membership);
        let all: Vec<NodeId> = members.all().collect();
        for node in all {
            if members.contact(node).is_none()
                && let Some(member) = self.member(node).filter(Name::has_address)
            {
                let (name, peer, client) = (member.name, member.peer, member.client);
                members.contacts.insert(Contact { node, name, peer, client });
            }
        }
        members
    }

    fn id_of(&self, name: &str) -> Result<NodeId, String> {
        let mut all = self.status.membership.all();
        let is_it = |node: &NodeId| self.member(*node).is_some_and(|member| member.name == name);
        all.find(is_it).ok_or_else(|| format!("ERR there is no member called {name}"))
    }

    /// Fails if a member that stays has this id, name or one of these addresses.
    fn refuse_taken(
        &self,
        members: &Membership,
        new: &Contact,
        replaced: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        if members.is_voter(new.node) && members.contact(new.node).is_some() {
            return Err(format!("ERR node {} is a member already", new.name));
        }
        let stays = |node: &NodeId| *node != new.node && !replaced.contains(node);
        for known in members.all().filter(stays).filter_map(|node| self.member(node)) {
            let taken = [&known.peer, &known.client];
            if known.name == new.name {
                let place = if known.has_address() { &known.client } else { "an unknown address" };
                return Err(format!(
                    "ERR the name {} is taken, by the node at {place}; create the new node again \
                     under another name",
                    new.name
                ));
            }
            if let Some(address) =
                [&new.peer, &new.client].into_iter().find(|one| taken.contains(one))
            {
                return Err(format!("ERR node {} has the address {address}", known.name));
            }
        }
        Ok(())
    }
}
