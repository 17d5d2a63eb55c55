//! Chooses the address at which this node dials each peer. The log and the configuration may both
//! be out of date: the configuration after `raft member move`, and the log after all hosts got new
//! addresses, or on a node that has missed a join. So the log's address is dialled first, then the
//! configured one, and then those that the peer has announced. A connection proves who answers.
//! Must never change the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{Contact, Membership, NodeId};

use crate::group::peers::HeardPeer;

/// Number of failures in a row after which even an address that has worked is given up. A node that
/// restarts is back sooner.
const MAX_FAILURES: u32 = 20;

/// Number of consecutive polls in which a node is heard but does not answer, after which it is
/// reconnected. Its connections may lead to a replaced host that still runs, which no failure would
/// show.
const MAX_UNANSWERED_POLLS: u32 = 6;

/// Once this many nodes are known, no further node is dialled only because it has announced its
/// address.
const MAX_DIALLED_NODES: usize = 256;

/// The addresses of a member in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredAddresses {
    /// Where other nodes reach the member, `host:port`.
    pub peer: String,
    /// Where clients reach the member, `host:port`.
    pub client: String,
}

/// The addresses of other nodes, from all sources.
#[derive(Debug, Default)]
pub struct Addresses {
    /// The configured addresses, by member name.
    configured: BTreeMap<String, ConfiguredAddresses>,
    nodes: BTreeMap<NodeId, Candidates>,
}

/// The candidate addresses of one node, and the results of dialling them.
#[derive(Debug, Default)]
struct Candidates {
    logged: Option<Contact>,
    configured: Option<ConfiguredAddresses>,
    announced: Vec<String>,
    /// The address that is currently dialled.
    called: String,
    /// The last connection was made at the configured address instead of the log's.
    is_overruled: bool,
    /// Number of further failures for which the current address is kept.
    failures_left: u32,
    /// Number of consecutive polls in which the node was heard, but had not answered.
    unanswered: u32,
}

impl Candidates {
    /// Returns the node's distinct addresses, in the order in which they are tried.
    fn addresses_to_try(&self) -> Vec<&String> {
        let logged = self.logged.iter().map(|it| &it.peer);
        let mut all = Vec::new();
        for address in
            logged.chain(self.configured.iter().map(|it| &it.peer)).chain(&self.announced)
        {
            if !all.contains(&address) {
                all.push(address);
            }
        }
        all
    }

    /// Returns the address to try after the present one, which may be the same.
    fn next(&self) -> Option<String> {
        let all = self.addresses_to_try();
        let next = all.iter().position(|it| **it == self.called).map_or(0, |place| place + 1);
        all.get(next).or(all.first()).map(|it| (*it).clone())
    }
}

impl Addresses {
    /// Begins with the configured addresses, by name, and the names that the data directory knows.
    pub fn of(
        configured: BTreeMap<String, ConfiguredAddresses>,
        names: &BTreeMap<NodeId, String>,
    ) -> Addresses {
        let callee = |(node, name): (&NodeId, &String)| {
            let listed = configured.get(name)?;
            let (called, configured) = (listed.peer.clone(), Some(listed.clone()));
            Some((*node, Candidates { configured, called, ..Candidates::default() }))
        };
        Addresses { nodes: names.iter().filter_map(callee).collect(), configured }
    }

    /// Returns the address at which a node is currently dialled.
    pub fn dialed_address(&self, node: NodeId) -> Option<&str> {
        self.nodes.get(&node).map(|callee| callee.called.as_str())
    }

    /// Records a node's addresses from the log. Returns whether they have changed, so that the node
    /// must be dialled.
    pub fn learn(&mut self, contact: &Contact) -> bool {
        let callee = self.nodes.entry(contact.node).or_default();
        let is_news = callee.logged.as_ref() != Some(contact);
        if is_news {
            *callee = Candidates {
                logged: Some(contact.clone()),
                configured: self.configured.get(&contact.name).cloned(),
                called: contact.peer.clone(),
                ..Candidates::default()
            };
        }
        is_news
    }

    /// Handles a node whose frames arrive. Returns the address at which to reconnect, if the node
    /// had none so far, or has not answered for long.
    pub fn on_peer_heard(
        &mut self,
        HeardPeer { node, addresses, is_needed, is_deaf }: HeardPeer,
    ) -> Option<&str> {
        if !self.nodes.contains_key(&node)
            && (addresses.is_empty() || self.nodes.len() >= MAX_DIALLED_NODES)
        {
            return None;
        }
        let callee = self.nodes.entry(node).or_default();
        let is_unknown = callee.logged.is_none() && callee.configured.is_none();
        callee.announced = if is_needed || is_unknown { addresses.to_vec() } else { Vec::new() };
        callee.unanswered = if is_deaf { callee.unanswered + 1 } else { 0 };
        if !callee.called.is_empty() && callee.unanswered < MAX_UNANSWERED_POLLS {
            return None;
        }
        (callee.called, callee.unanswered) = (callee.next()?, 0);
        Some(&callee.called)
    }

    /// Forgets the announced addresses, which are valid only while their node is heard.
    pub(super) fn forget_announced(&mut self) {
        self.nodes.values_mut().for_each(|callee| callee.announced.clear());
    }

    /// Notes that a connection to a node was made. Only now can the node be expected to answer.
    pub fn note_reached(&mut self, node: NodeId) {
        if let Some(callee) = self.nodes.get_mut(&node) {
            (callee.failures_left, callee.unanswered) = (MAX_FAILURES, 0);
            callee.is_overruled = callee.logged.as_ref().is_some_and(|it| it.peer != callee.called)
                && callee.configured.as_ref().is_some_and(|it| it.peer == callee.called);
        }
    }

    /// Notes that a node is not reached. Returns the address to call instead, if it is time for
    /// another.
    pub fn note_failure(&mut self, node: NodeId) -> Option<&str> {
        let callee = self.nodes.get_mut(&node)?;
        callee.failures_left = callee.failures_left.saturating_sub(1);
        callee.called =
            callee.next().filter(|next| callee.failures_left == 0 && *next != callee.called)?;
        Some(&callee.called)
    }

    /// Returns what the log and the configuration say of a node, if they differ.
    pub fn difference(&self, node: NodeId) -> Option<(&Contact, &ConfiguredAddresses)> {
        let callee = self.nodes.get(&node)?;
        let (logged, configured) = (callee.logged.as_ref()?, callee.configured.as_ref()?);
        let is_same = (&logged.peer, &logged.client) == (&configured.peer, &configured.client);
        (!is_same).then_some((logged, configured))
    }

    /// Returns whether a member was found at its configured address instead of the log's.
    pub fn overrule(&self, members: &Membership) -> bool {
        members.contacts.iter().any(|contact| self.is_overruled(contact.node))
    }

    /// Returns whether `node` was last reached at its configured address instead of the log's.
    pub fn is_overruled(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|callee| callee.is_overruled)
    }

    /// Gives the members the addresses at which they were found, so that clients are sent there. A
    /// node does not call itself: if its configuration is right about another node, the
    /// configuration is believed about the node itself.
    pub fn correct_members(&self, members: &mut Arc<Membership>, own: NodeId) {
        if !self.overrule(members) {
            return;
        }
        let corrected = |contact: &Contact| match self.difference(contact.node) {
            Some((_, configured)) if contact.node == own || self.is_overruled(contact.node) => {
                let ConfiguredAddresses { peer, client } = configured.clone();
                Contact { peer, client, ..contact.clone() }
            }
            _ => contact.clone(),
        };
        let contacts = members.contacts.iter().map(corrected).collect();
        Arc::make_mut(members).contacts = contacts;
    }
}
