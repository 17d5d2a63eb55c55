//! Decides which nodes refuse clients that a cluster without an access policy is meant to serve.
//! Nodes of version 0.6.0 decide that by the same rule, or the leadership would go back and forth.
//!
//! Each node checks clients against its own settings, so one wrong setting can lock out every client
//! that looks for the leader. The nodes report these settings, and each judges all of them against
//! its own copy of the `default` user. Reporting the resulting logins instead would make the nodes
//! differ for a moment after each change of that user.

use messages::health::{ClientAccess, PasswordFingerprint, RefusedClients};

/// What the replicated state says about logging in as the `default` user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefaultUser {
    /// The passwords that all nodes accept, or `None` if the user needs none.
    pub passwords: Option<Vec<PasswordFingerprint>>,
    /// Whether a node without a password of its own must not let clients in without one.
    pub requires_node_password: bool,
    /// Whether the nodes' own passwords no longer log clients in.
    pub ignores_node_passwords: bool,
}

/// Why a node refuses clients that the cluster is meant to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessMismatch {
    /// It has no password, but the cluster requires one.
    MissingPassword,
    /// It has another password than other nodes.
    OtherPassword,
    /// It is in protected mode, but other nodes admit everyone.
    Protected,
    /// It has a password, but other nodes ask for none.
    ExtraPassword,
    /// It has no password, and refuses clients that send the password of other nodes.
    NoPassword,
}

/// A kind of client that logs in as the `default` user.
#[derive(Clone, Copy)]
struct Client {
    is_remote: bool,
    password: Option<PasswordFingerprint>,
}

impl AccessMismatch {
    /// Returns which clients such a node refuses.
    pub fn refused(self) -> RefusedClients {
        match self {
            AccessMismatch::MissingPassword => RefusedClients::All,
            AccessMismatch::OtherPassword | AccessMismatch::Protected => RefusedClients::Most,
            AccessMismatch::ExtraPassword | AccessMismatch::NoPassword => RefusedClients::Some,
        }
    }
}

impl DefaultUser {
    /// Returns whether a node is unable to check the password that the cluster requires.
    fn lacks_password(&self, node: ClientAccess) -> bool {
        self.requires_node_password
            && self.passwords.is_none()
            && matches!(node, ClientAccess::Everyone | ClientAccess::Loopback)
    }

    /// Returns why `node` refuses clients, given the settings of all data voters.
    ///
    /// The cluster is meant to serve the clients that at least half of those voters admit. If there
    /// are none, it is meant to serve those that the most voters admit. So in a tie, several nodes
    /// may refuse each other's clients.
    pub fn mismatch(&self, node: ClientAccess, voters: &[ClientAccess]) -> Option<AccessMismatch> {
        if self.lacks_password(node) {
            return Some(AccessMismatch::MissingPassword);
        }
        // A node that has one of the user's passwords is ahead of the others in a rotation.
        if node == ClientAccess::Unknown || self.has_password(node.password()) {
            return None;
        }
        let shared = self.passwords.iter().flatten().copied();
        let passwords = voters.iter().filter_map(|voter| voter.password()).chain(shared);
        let clients = passwords
            .map(Some)
            .chain([None])
            .flat_map(|password| [false, true].map(|is_remote| Client { is_remote, password }));
        let support = |client| voters.iter().filter(|it| self.admits(**it, client)).count();
        let mut needed = voters.len().div_ceil(2);
        // A voter whose settings are unknown may complete a majority.
        if !voters.contains(&ClientAccess::Unknown) {
            needed = needed.min(clients.clone().map(support).max().unwrap_or(0));
        }
        clients
            .filter(|client| !self.admits(node, *client) && support(*client) >= needed.max(1))
            .map(|client| match (node.password(), client.password) {
                (Some(_), Some(_)) => AccessMismatch::OtherPassword,
                (None, None) => AccessMismatch::Protected,
                (Some(_), None) => AccessMismatch::ExtraPassword,
                (None, Some(_)) => AccessMismatch::NoPassword,
            })
            .min()
    }

    fn has_password(&self, password: Option<PasswordFingerprint>) -> bool {
        self.passwords.iter().flatten().any(|known| Some(*known) == password)
    }

    fn admits(&self, node: ClientAccess, client: Client) -> bool {
        let is_open = self.passwords.is_none() && !self.requires_node_password;
        let is_admitted_by_settings = match node {
            ClientAccess::Unknown => return false,
            ClientAccess::Everyone => is_open,
            ClientAccess::Loopback => is_open && !client.is_remote,
            ClientAccess::Password(own) => {
                !self.ignores_node_passwords && client.password == Some(own)
            }
        };
        is_admitted_by_settings || self.has_password(client.password)
    }
}
