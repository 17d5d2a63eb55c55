//! Finds mistakes in the members' settings while their cluster serves without an access policy, as it
//! does during an upgrade from level 14. The log holds no settings then, so those in the
//! health reports are compared.

use std::collections::BTreeMap;

use messages::health::{ClientAccess, PasswordFingerprint, PortSettings, RefusedClients};
use messages::{ClusterId, Membership, NodeId, NodeKind};
use servers::monitoring::failure_detector::{MemberState, Presence};
use store::users::UserId;
use store::users::access_policy::{Key, TlsFloor, salted};
use store::users::rule::PasswordHash;

use super::mismatch::{AccessMismatch, DefaultUser};
use super::{Access, AccessControl, hash_password};

fn fingerprint(password: &PasswordHash, cluster: ClusterId) -> PasswordFingerprint {
    let salted = salted(password, cluster.0);
    PasswordFingerprint(u64::from_le_bytes(std::array::from_fn(|at| salted[at])))
}

impl Access {
    /// Returns these settings as a node of `cluster` reports them to the other members.
    pub fn port_settings(&self, cluster: ClusterId) -> PortSettings {
        let access = match &self.password {
            _ if self.is_witness => ClientAccess::Unknown,
            Some(password) => {
                ClientAccess::Password(fingerprint(&hash_password(password.expose()), cluster))
            }
            None if self.protected => ClientAccess::Loopback,
            None => ClientAccess::Everyone,
        };
        PortSettings { access, requires_tls: self.tls >= TlsFloor::Required }
    }
}

impl AccessControl {
    /// Returns the members that refuse clients which the voters admit, and records in which setting
    /// this node does.
    pub fn compare_members(
        &self,
        cluster: ClusterId,
        membership: &Membership,
        presence: &Presence,
    ) -> BTreeMap<NodeId, RefusedClients> {
        let has_policy = self.mirror.users().agreed_policy().is_some();
        let voters = presence.iter().filter(|(node, _)| membership.is_voter(**node));
        let voters = Vec::from_iter(voters.map(|(_, seen)| seen));
        let mut mismatches = BTreeMap::new();
        if !has_policy && !self.has_never_fetched_users() {
            let data_voters = voters.iter().filter(|it| it.kind.holds_data());
            let accesses = Vec::from_iter(data_voters.map(|it| it.port_settings.access));
            let user = self.default_user(cluster);
            let judge = |(node, seen): (&NodeId, &MemberState)| {
                // A standby serves the clients of another site.
                let peers = if seen.kind == NodeKind::Standby { &[] } else { &accesses[..] };
                Some((*node, user.mismatch(seen.port_settings.access, peers)?))
            };
            mismatches.extend(presence.iter().filter_map(judge));
        }
        // An operator who disables TLS first makes it optional on all nodes, so this is a mistake.
        let lacks_tls = self.tls == TlsFloor::Off
            && 2 * voters.iter().filter(|it| it.port_settings.requires_tls).count() > voters.len();
        let key = match mismatches.get(&self.node) {
            _ if lacks_tls && !has_policy && !self.is_witness => Some(Key::Tls),
            Some(AccessMismatch::Protected) => Some(Key::Protected),
            other => other.map(|_| Key::Password),
        };
        if self.deviation.replace(key) != key {
            self.in_force.take();
        }
        mismatches.into_iter().map(|(node, mismatch)| (node, mismatch.refused())).collect()
    }

    fn default_user(&self, cluster: ClusterId) -> DefaultUser {
        let users = self.mirror.users();
        let enabled = users.get(UserId::DEFAULT).filter(|user| user.is_on);
        let passwords = enabled.into_iter().flat_map(|user| &user.passwords);
        let is_locked = self.in_force().is_locked_by_users;
        DefaultUser {
            passwords: is_locked.then(|| passwords.map(|it| fingerprint(it, cluster)).collect()),
            requires_node_password: users.requires_node_password(),
            ignores_node_passwords: enabled.is_none() || users.node_passwords().are_revoked,
        }
    }
}
