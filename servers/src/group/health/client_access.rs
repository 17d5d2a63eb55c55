//! Decides which nodes refuse clients that the cluster is meant to serve.
//!
//! Each node checks clients against its own settings, so one wrong setting can lock out every client
//! that looks for the leader. The nodes report these settings, and each judges all of them against
//! its own copy of the `default` user. Reporting the resulting logins instead would make the nodes
//! differ for a moment after each change of that user.
//!
//! A node that refuses clients still campaigns. It may have the longest log, or all nodes may refuse
//! clients, and an operator needs a leader to repair that.

use messages::health::{ClientAccess, PasswordFingerprint};
use messages::{NodeId, NodeKind};
use states::{Micros, Time};

use crate::group::view::ClusterView;

/// Maximum time until a comparison notices a change of the members.
const COMPARISON_INTERVAL: Micros = Micros(1_000_000);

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
    /// Returns whether this also occurs while a password is added or dropped. The other nodes must
    /// then be free to restart.
    pub fn is_transitional(self) -> bool {
        matches!(self, AccessMismatch::ExtraPassword | AccessMismatch::NoPassword)
    }
}

impl DefaultUser {
    /// Returns whether a node is unable to check the password that the cluster requires.
    pub fn lacks_password(&self, node: ClientAccess) -> bool {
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

/// Compares the members' settings with the `default` user.
#[derive(Debug, Default)]
pub(crate) struct AccessComparison {
    /// Whom this node's settings admit at its client port.
    own: ClientAccess,
    /// The `default` user, if this node has a client port and knows the users.
    default_user: Option<DefaultUser>,
    /// The members that refuse clients, as of the last comparison.
    refusing: Vec<(NodeId, AccessMismatch)>,
    next_comparison: Time,
}

impl AccessComparison {
    /// Returns whom this node's settings admit.
    pub fn own(&self) -> ClientAccess {
        self.own
    }

    pub fn set_own(&mut self, access: ClientAccess, user: Option<DefaultUser>) {
        (self.own, self.default_user) = (access, user);
        self.compare_soon();
    }

    pub fn compare_soon(&mut self) {
        self.next_comparison = Time(0);
    }

    /// Finds the members that refuse clients, after each report and otherwise once in a while.
    #[inline]
    pub fn compare_if_due(&mut self, view: ClusterView) {
        if view.now >= self.next_comparison {
            self.next_comparison = view.now + COMPARISON_INTERVAL;
            self.refusing = self.find_refusing_members(view);
        }
    }

    fn find_refusing_members(&self, view: ClusterView) -> Vec<(NodeId, AccessMismatch)> {
        let Some(user) = &self.default_user else { return Vec::new() };
        let access_of = |node| match node == view.replica().id {
            true => self.own,
            false => view.peers.client_access(node),
        };
        let voters = Vec::from_iter(view.roster().data_voters().map(access_of));
        let judge = |node| {
            // A standby serves the clients of another site.
            let peers = if view.kind_of(node) == NodeKind::Standby { &[] } else { &voters[..] };
            Some((node, user.mismatch(access_of(node), peers)?))
        };
        view.replica().membership().all().filter_map(judge).collect()
    }

    /// Returns the members that refuse clients, as far as this node knows.
    pub fn refusing_members(&self) -> &[(NodeId, AccessMismatch)] {
        &self.refusing
    }

    pub fn refuses_clients(&self, node: NodeId) -> bool {
        self.refusing.iter().any(|(refusing, _)| *refusing == node)
    }
}
