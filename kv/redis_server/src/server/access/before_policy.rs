//! Finds a mistake in this node's settings while its cluster serves without an access policy, as it
//! does during an upgrade from level 14. The log holds no settings then, so they are compared with
//! those in the voters' health reports.

use messages::ClusterId;
use messages::health::{ClientAccess, PasswordFingerprint, PortSettings};
use store::users::UserId;
use store::users::access_policy::{Key, TlsFloor, salted};
use store::users::rule::PasswordHash;

use super::{Access, AccessControl, hash_password};

fn admitting(password: &PasswordHash, cluster: ClusterId) -> ClientAccess {
    let salted = salted(password, cluster.0);
    let fingerprint = u64::from_le_bytes(std::array::from_fn(|at| salted[at]));
    ClientAccess::Password(PasswordFingerprint(fingerprint))
}

impl Access {
    /// Returns these settings as a node of `cluster` reports them to the other members.
    pub fn port_settings(&self, cluster: ClusterId) -> PortSettings {
        let access = match &self.password {
            _ if self.is_witness => ClientAccess::Unknown,
            Some(password) => admitting(&hash_password(password.expose()), cluster),
            None if self.protected => ClientAccess::Loopback,
            None => ClientAccess::Everyone,
        };
        PortSettings { access, requires_tls: self.tls >= TlsFloor::Required }
    }
}

impl AccessControl {
    /// Records the setting, if any, in which this node differs from the `voters` of `cluster`.
    pub fn compare_with(&self, cluster: ClusterId, own: ClientAccess, voters: &[PortSettings]) {
        let users = self.mirror.users();
        let key = if users.agreed_policy().is_some() || self.is_witness {
            None
        } else if self.tls == TlsFloor::Off
            && 2 * voters.iter().filter(|it| it.requires_tls).count() > voters.len()
        {
            // On purpose, TLS is first made optional on all nodes.
            Some(Key::Tls)
        } else {
            let default = users.get(UserId::DEFAULT).filter(|user| user.is_on);
            let listed = default.iter().flat_map(|user| &user.passwords);
            let listed = Vec::from_iter(listed.map(|it| admitting(it, cluster)));
            let is_locked = self.in_force().is_locked_by_users;
            let is_refused = |other: &ClientAccess| match other {
                ClientAccess::Unknown => false,
                ClientAccess::Password(_) => {
                    default.is_some()
                        && !users.node_passwords().are_revoked
                        && !listed.contains(other)
                }
                ClientAccess::Everyone | ClientAccess::Loopback => !is_locked,
            };
            let holders = |access| voters.iter().filter(|it| it.access == access).count();
            let mut others = voters.iter().map(|it| it.access).filter(|it| *it != own);
            // A node that has a password of `default` is ahead of the others in a rotation.
            let rival = others.find(|it| is_refused(it) && holders(*it) >= holders(own));
            rival.filter(|_| !listed.contains(&own)).map(|rival| match (own, rival) {
                (ClientAccess::Password(_), _) | (_, ClientAccess::Password(_)) => Key::Password,
                _ => Key::Protected,
            })
        };
        if self.deviation.replace(key) != key {
            self.in_force.take();
        }
    }
}
