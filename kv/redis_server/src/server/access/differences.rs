//! What it means for clients and operators if this node's settings differ from the access policy.

use std::collections::BTreeSet;

use messages::NodeId;
use messages::health::RefusedClients;
use store::users::access_policy::{AccessSettings, Key, TlsFloor};
use store::users::{DEFAULT_NAME, UserId};

use super::{AccessControl, PASSWORD_IS_MISSING};

fn name_of(key: Key) -> &'static str {
    match key {
        Key::Password => "client.password",
        Key::Protected => "client.protected",
        Key::Tls => "tls.clients or tls.client_certificates",
    }
}

impl AccessControl {
    /// Returns which clients this node refuses although its cluster admits them.
    pub fn refused_clients(&self) -> RefusedClients {
        let (users, in_force) = (self.mirror.users(), self.in_force());
        let is_closed = self.floor_met(self.tls > TlsFloor::Off) < in_force.tls;
        let differs = |adopted: &AccessSettings| {
            let is_stricter =
                in_force.needs_node_password || (in_force.is_protected && !adopted.is_protected);
            (is_stricter && !self.is_locked_by_log())
                || self.tls > adopted.tls.max(TlsFloor::Offered)
                || (self.tls == TlsFloor::Off && adopted.tls == TlsFloor::Offered)
        };
        match users.agreed_policy() {
            _ if self.is_witness => RefusedClients::None,
            _ if is_closed || self.is_password_missing() => RefusedClients::All,
            Some(policy) if differs(policy.adopted()) => RefusedClients::Some,
            None if !self.is_settled.get() && self.warning.borrow().is_some() => {
                RefusedClients::All
            }
            _ => RefusedClients::None,
        }
    }

    /// Explains why these voters cannot agree on a first policy.
    pub fn conflict(
        &self,
        voters: &BTreeSet<NodeId>,
        name: impl Fn(NodeId) -> String,
    ) -> Option<String> {
        let (nodes, key) = self.mirror.users().policy()?.conflict(voters)?;
        let ([one, other], key) = (nodes.map(name), name_of(key));
        let effect = match self.predates_policy.get() {
            true => "each node decides by itself whom it admits",
            false => "the cluster admits no clients",
        };
        Some(format!("{effect} until nodes {one} and {other} have the same {key}"))
    }

    /// Explains how this node's settings differ from the policy, or from other nodes' until there is one.
    pub fn difference(&self) -> Option<String> {
        let users = self.mirror.users();
        if self.is_password_missing() {
            return Some(PASSWORD_IS_MISSING.to_owned());
        }
        let is_on = users.get(UserId::DEFAULT).is_some_and(|user| user.is_on);
        let is_valid = self.password.is_some_and(|own| self.verify(DEFAULT_NAME, &own).is_some());
        if is_on && !is_valid && self.password.is_some_and(|own| users.is_revoked(&own)) {
            return Some(
                "ACL SETUSER has revoked this node's client.password, or another one before the \
                 upgrade to 0.7.0. Set one that `default` has, or add this one to that user"
                    .to_owned(),
            );
        }
        let Some(policy) = users.agreed_policy() else {
            let key = name_of(self.deviation.get()?);
            return Some(format!(
                "this node's {key} differs from other nodes', so it refuses their clients"
            ));
        };
        let (mut own, adopted) = (self.settings(policy.salt()), policy.adopted());
        // A node that has another password of `default` is ahead of the others in a rotation.
        if is_valid && !self.in_force().has_own_password {
            own.password = adopted.password;
        }
        let key =
            own.difference(adopted).filter(|it| *it != Key::Protected || !self.is_locked())?;
        let effect = match key {
            Key::Password if self.in_force().has_own_password => "It asks for its own".to_owned(),
            Key::Password => "Clients need the cluster's".to_owned(),
            Key::Protected => "It runs in protected mode".to_owned(),
            Key::Tls => format!("The cluster's tls-floor is {}", adopted.tls.name()),
        };
        Some(format!("this node's {} differs from the cluster's. {effect}", name_of(key)))
    }
}
