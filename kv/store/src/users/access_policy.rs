//! Whom the cluster admits, from level 15 on: the nodes' password, protected mode and the TLS floor.
//! See "The access policy" in `docs/internals/design.md`.

mod adoption;
mod encoding;
pub(crate) mod revocation;

use std::collections::{BTreeMap, BTreeSet};

use messages::NodeId;

use crate::users::rule::PasswordHash;

/// Maximum number of former passwords that are remembered.
const MAX_FORMER_PASSWORDS: usize = 1024;

/// A [`PasswordHash`] that is salted for one cluster.
pub type SaltedHash = [u8; 32];

/// How much TLS clients get, or must use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsFloor {
    /// None.
    #[default]
    Off,
    /// Clients may use it.
    Offered,
    /// Clients must use it.
    Required,
    /// Clients must also show a certificate.
    ClientCertificates,
}

impl TlsFloor {
    /// All values in ascending order, with their names.
    pub const ALL: [(TlsFloor, &str); 4] = [
        (TlsFloor::Off, "off"),
        (TlsFloor::Offered, "offered"),
        (TlsFloor::Required, "required"),
        (TlsFloor::ClientCertificates, "certificates"),
    ];

    /// Returns its name in `CONFIG GET tls-floor`.
    pub fn name(self) -> &'static str {
        TlsFloor::ALL[self as usize].1
    }
}

/// The settings that decide whom a client port admits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessSettings {
    /// `client.password`.
    pub password: Option<SaltedHash>,
    /// `client.protected`.
    pub is_protected: bool,
    /// `tls.clients` and `tls.client_certificates`.
    pub tls: TlsFloor,
}

/// A part of [`AccessSettings`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The password.
    Password,
    /// Protected mode.
    Protected,
    /// TLS.
    Tls,
}

impl Key {
    const ALL: [Key; 3] = [Key::Password, Key::Protected, Key::Tls];

    fn is_same(self, one: &AccessSettings, other: &AccessSettings) -> bool {
        match self {
            Key::Password => one.password == other.password,
            Key::Protected => one.is_protected == other.is_protected,
            Key::Tls => one.tls == other.tls,
        }
    }
}

impl AccessSettings {
    /// Returns the first key whose value makes these settings admit other clients than `other`.
    pub fn difference(&self, other: &AccessSettings) -> Option<Key> {
        let has_login = self.password.is_some() || self.tls == TlsFloor::ClientCertificates;
        let matters = |key: &Key| *key != Key::Protected || !has_login;
        [Key::Password, Key::Tls, Key::Protected]
            .into_iter()
            .find(|key| matters(key) && !key.is_same(self, other))
    }
}

/// What a data node tells the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The sender.
    pub node: NodeId,
    /// The salt of the password. That of the first report becomes the cluster's.
    pub salt: u64,
    /// The sender's settings.
    pub settings: AccessSettings,
    /// Whether the sender serves by the rules of level 14 until the hosts agree.
    pub predates_policy: bool,
    /// All members.
    pub members: BTreeSet<NodeId>,
    /// The voters that hold data.
    pub voters: BTreeSet<NodeId>,
    /// The voters that the first agreement does not wait for, because they are down.
    pub absent: BTreeSet<NodeId>,
}

/// A node's last report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reported {
    settings: AccessSettings,
    /// For each [`Key`], whether the node has changed it since the cluster last did.
    is_edited: [bool; 3],
}

/// The replicated policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessPolicy {
    salt: u64,
    /// How many versions of the users have changed only the policy.
    pub(crate) changes: u64,
    /// Whether the hosts have agreed once. Until then, `adopted` is empty or comes from a backup.
    is_agreed: bool,
    /// Whether the cluster has served at level 14, and so goes on until the hosts agree.
    was_serving: bool,
    adopted: AccessSettings,
    /// Whether an ACL rule has removed the adopted password. A login is still required then.
    is_password_revoked: bool,
    /// Whether `nopass` allows the settings to drop the password.
    may_drop_password: bool,
    reports: BTreeMap<NodeId, Reported>,
    /// Earlier passwords of `default`, oldest first, and whether each was revoked or only replaced.
    former: Vec<(SaltedHash, bool)>,
}

/// Returns the hash that the log and backups hold of a node's password.
pub fn salted(hash: &PasswordHash, salt: u64) -> SaltedHash {
    hmac_sha256::HMAC::mac(hash, salt.to_le_bytes())
}

impl AccessPolicy {
    /// Returns the salt of the passwords.
    pub fn salt(&self) -> u64 {
        self.salt
    }

    /// Returns whether the hosts have agreed on a first policy.
    pub fn is_agreed(&self) -> bool {
        self.is_agreed
    }

    /// Returns whether the cluster serves by the rules of level 14 until the hosts agree.
    pub fn was_serving(&self) -> bool {
        self.was_serving
    }

    /// Returns the settings that count for all nodes.
    pub fn adopted(&self) -> &AccessSettings {
        &self.adopted
    }

    /// Returns the settings that a node has last reported.
    pub fn reported_by(&self, node: NodeId) -> Option<&AccessSettings> {
        self.reports.get(&node).map(|it| &it.settings)
    }

    /// Returns the adopted password, unless it was revoked.
    pub fn valid_password(&self) -> Option<&SaltedHash> {
        self.adopted.password.as_ref().filter(|_| !self.is_password_revoked)
    }

    /// Returns whether an ACL rule has removed this password.
    pub fn is_revoked(&self, password: &SaltedHash) -> bool {
        match self.adopted.password == Some(*password) {
            true => self.is_password_revoked,
            false => self.former.contains(&(*password, true)),
        }
    }

    /// Returns how many passwords were revoked.
    pub fn revocations(&self) -> usize {
        self.former.iter().filter(|it| it.1).count() + usize::from(self.is_password_revoked)
    }

    /// Returns two of these voters that prevent the first agreement, and a key in which they differ.
    pub fn conflict(&self, voters: &BTreeSet<NodeId>) -> Option<([NodeId; 2], Key)> {
        let mut reports = self.reports.iter().filter(|(node, _)| voters.contains(node));
        let (first, one) = reports.next().filter(|_| !self.is_agreed)?;
        reports
            .find_map(|(node, it)| Some(([*first, *node], one.settings.difference(&it.settings)?)))
    }

    /// Returns whether most `voters` were edited to a node's new value of `key`, perhaps while they
    /// were standbys, or the node is a voter and all have it.
    fn has_support(
        &self,
        key: Key,
        (node, settings): (NodeId, &AccessSettings),
        voters: &BTreeSet<NodeId>,
    ) -> bool {
        let reports = voters.iter().filter_map(|voter| self.reports.get(voter));
        let same = reports.filter(|it| key.is_same(&it.settings, settings));
        let edited = same.clone().filter(|it| it.is_edited[key as usize]).count();
        2 * edited > voters.len() || (voters.contains(&node) && same.count() == voters.len())
    }

    fn clear_edits(&mut self, key: Key) {
        self.reports.values_mut().for_each(|it| it.is_edited[key as usize] = false);
    }

    /// Remembers a password that no longer works.
    fn retire(&mut self, password: SaltedHash, is_revoked: bool) {
        self.former.retain(|it| it.0 != password);
        self.former.push((password, is_revoked));
        if self.former.len() > MAX_FORMER_PASSWORDS {
            self.former.remove(0);
        }
    }

    fn replace_password(&mut self, new: Option<SaltedHash>) {
        if let Some(old) = std::mem::replace(&mut self.adopted.password, new) {
            self.retire(old, self.is_password_revoked);
        }
        self.former.retain(|it| Some(it.0) != new);
        (self.is_password_revoked, self.may_drop_password) = (false, false);
        self.clear_edits(Key::Password);
    }
}
