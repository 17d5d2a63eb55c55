//! Which address this node calls where the log and the configuration differ. Either may be out of
//! date: a file after `raft member move`, the log after all hosts got new addresses. So the log's
//! address is called first, and the configured one when that fails. A connection proves who
//! answers. Must never change the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use messages::{Contact, Membership, NodeId};

/// Number of failures in a row after which an address that has worked is doubted, too. A node that
/// restarts is back sooner.
#[doc(hidden)]
pub const TRUST: u32 = 20;

/// The addresses of a member in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configured {
    /// Where other nodes reach the member, `host:port`.
    pub peer: String,
    /// Where clients reach the member, `host:port`.
    pub client: String,
}

/// The addresses of the members, from both sources.
#[derive(Debug, Default)]
pub struct Addresses {
    /// By the members' names.
    configured: BTreeMap<String, Configured>,
    stated: BTreeMap<NodeId, Stated>,
}

/// What the log states of a node, and what came of calling it.
#[derive(Debug)]
struct Stated {
    contact: Contact,
    calls_configured: bool,
    /// The last connection was made at the configured address.
    is_overruled: bool,
    /// Number of failures for which the present address is kept.
    trust: u32,
}

impl Addresses {
    /// Begins with the configured addresses, by the members' names.
    pub fn of(configured: BTreeMap<String, Configured>) -> Addresses {
        Addresses { configured, stated: BTreeMap::new() }
    }

    /// Learns what the log states of a node. Returns whether that is news, and to be called.
    pub fn learn(&mut self, contact: &Contact) -> bool {
        let is_news = self.stated.get(&contact.node).is_none_or(|known| known.contact != *contact);
        if is_news {
            let contact = contact.clone();
            let stated = Stated { contact, calls_configured: false, is_overruled: false, trust: 0 };
            self.stated.insert(stated.contact.node, stated);
        }
        is_news
    }

    /// Notes that a connection to a node was made.
    pub fn note_reached(&mut self, node: NodeId) {
        if let Some(stated) = self.stated.get_mut(&node) {
            (stated.is_overruled, stated.trust) = (stated.calls_configured, TRUST);
        }
    }

    /// Notes that a node is not reached. Returns the address to call instead, if it is time for
    /// another.
    pub fn note_failure(&mut self, node: NodeId) -> Option<&str> {
        let stated = self.stated.get_mut(&node)?;
        let configured = self.configured.get(&stated.contact.name)?;
        stated.trust = stated.trust.saturating_sub(1);
        if stated.trust > 0 || configured.peer == stated.contact.peer {
            return None;
        }
        stated.calls_configured = !stated.calls_configured;
        Some(if stated.calls_configured { &configured.peer } else { &stated.contact.peer })
    }

    /// Returns what the log and the configuration say of a node, if they differ.
    pub fn difference(&self, node: NodeId) -> Option<(&Contact, &Configured)> {
        let stated = &self.stated.get(&node)?.contact;
        let configured = self.configured.get(&stated.name)?;
        let is_same = (&stated.peer, &stated.client) == (&configured.peer, &configured.client);
        (!is_same).then_some((stated, configured))
    }

    /// Returns whether a member was found at its configured address instead of the log's.
    pub fn overrule(&self, members: &Membership) -> bool {
        members.contacts.iter().any(|contact| self.is_overruled(contact.node))
    }

    #[doc(hidden)]
    pub fn is_overruled(&self, node: NodeId) -> bool {
        self.stated.get(&node).is_some_and(|stated| stated.is_overruled)
    }

    /// Gives the members the addresses at which they were found, so that clients are sent there. A
    /// node does not call itself: if its configuration is right about another node, the
    /// configuration is believed about the node itself.
    pub fn correct(&self, members: &mut Arc<Membership>, own: NodeId) {
        if !self.overrule(members) {
            return;
        }
        let corrected = |contact: &Contact| match self.difference(contact.node) {
            Some((_, configured)) if contact.node == own || self.is_overruled(contact.node) => {
                let Configured { peer, client } = configured.clone();
                Contact { peer, client, ..contact.clone() }
            }
            _ => contact.clone(),
        };
        let contacts = members.contacts.iter().map(corrected).collect();
        Arc::make_mut(members).contacts = contacts;
    }
}
