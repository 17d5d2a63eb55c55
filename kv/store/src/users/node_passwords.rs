//! What the cluster records about `client.password` from level 14 on, until it has an
//! [access policy](super::access_policy). Each node checks only its own password then, and the log
//! says whether nodes must have one, and whether it still counts.

use std::collections::BTreeSet;

use messages::NodeId;

use crate::protocol::arguments::{self, Arguments};

/// The word that a server appends to an `ACL SETUSER default` that removes the node's password.
pub const REVOKE: &[u8] = b"revoke-node-passwords";
/// The word that a server appends to an `ACL SETUSER default` that leaves the user without any
/// password.
pub const FORGET: &[u8] = b"forget-node-passwords";

/// The rule with which an `ACL SETUSER default` leaves the nodes' password as it is.
pub const KEEP: &[u8] = b"keepnodepass";

/// The replicated state about the passwords in the nodes' settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodePasswords {
    /// The members that have reported a password. Empty once one is required.
    pub holders: BTreeSet<NodeId>,
    /// Whether a node without a password must refuse clients that have not logged in.
    pub is_required: bool,
    /// Whether an ACL rule has removed these passwords, so that only those of the user count.
    pub are_revoked: bool,
}

impl NodePasswords {
    /// Returns whether anything is recorded.
    pub fn are_in_use(&self) -> bool {
        *self != NodePasswords::default()
    }

    /// Records a node's report. A password becomes required once all `members` have one.
    pub fn report(&mut self, node: NodeId, has_password: bool, members: &BTreeSet<NodeId>) {
        if self.is_required {
            return;
        }
        self.holders.retain(|holder| *holder != node && members.contains(holder));
        self.holders.extend(has_password.then_some(node));
        if has_password && self.holders.is_superset(members) {
            (self.is_required, self.holders) = (true, BTreeSet::new());
        }
    }

    /// Applies [`REVOKE`] or [`FORGET`]. Returns `false` for any other word.
    pub(crate) fn change(&mut self, word: &[u8]) -> bool {
        match word {
            REVOKE => self.are_revoked = true,
            FORGET => *self = NodePasswords::default(),
            _ => return false,
        }
        true
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let flags = [self.is_required.into(), self.are_revoked.into()];
        arguments::encode([&flags[..], &encode_nodes(&self.holders)])
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<NodePasswords> {
        let mut words = Arguments::decode(bytes)?;
        let &[is_required, are_revoked] = words.next()? else { return None };
        let holders = decode_nodes(words.next()?)?;
        Some(NodePasswords {
            holders,
            is_required: is_required != 0,
            are_revoked: are_revoked != 0,
        })
    }
}

pub(crate) fn encode_nodes(nodes: &BTreeSet<NodeId>) -> Vec<u8> {
    nodes.iter().flat_map(|node| node.0.to_le_bytes()).collect()
}

pub(crate) fn decode_nodes(bytes: &[u8]) -> Option<BTreeSet<NodeId>> {
    let (ids, rest) = bytes.as_chunks();
    rest.is_empty().then(|| ids.iter().map(|id| NodeId(u64::from_le_bytes(*id))).collect())
}
