//! Whom the cluster admits, from level 15 on: the nodes' password, protected mode and the TLS floor.
//! Nodes report their settings, and the rules here decide which of them count ("The access policy"
//! in `docs/internals/design.md`). A missing setting must never weaken the policy, and no setting
//! must bring back a revoked password.

mod encoding;
mod revocation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::NodeId;

use crate::protocol::user_id::UserId;
use crate::users::node_passwords::NodePasswords;
use crate::users::registry::Users;
use crate::users::rule::PasswordHash;

pub(crate) use revocation::PasswordRules;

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

    /// Returns whether most `voters` were edited to these settings' value of `key`, or all have it.
    fn has_support(&self, key: Key, settings: &AccessSettings, voters: &BTreeSet<NodeId>) -> bool {
        let reports = voters.iter().filter_map(|voter| self.reports.get(voter));
        let same = reports.filter(|it| key.is_same(&it.settings, settings));
        let edited = same.clone().filter(|it| it.is_edited[key as usize]).count();
        2 * edited > voters.len() || (!voters.is_empty() && same.count() == voters.len())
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

impl Users {
    /// Returns the users after a node's report, or `None` if it changes nothing.
    pub fn after_report(&self, report: &Report) -> Option<Users> {
        let Report { node, salt, settings, members, voters, absent } = report;
        let mut users = self.clone();
        let mut policy =
            users.policy.take().unwrap_or(AccessPolicy { salt: *salt, ..AccessPolicy::default() });
        if policy.salt != *salt {
            return None;
        }
        policy.reports.retain(|node, _| members.contains(node));
        let before = policy.reports.get(node).copied();
        let is_changed = |key: &Key| before.is_none_or(|it| !key.is_same(&it.settings, settings));
        let is_edited = Key::ALL
            .map(|key| is_changed(&key) || before.is_some_and(|it| it.is_edited[key as usize]));
        policy.reports.insert(*node, Reported { settings: *settings, is_edited });
        let has_reported = |voter| policy.reports.contains_key(voter);
        if policy.is_agreed {
            // Only an edit changes the policy. A takeover, which changes the voters, must not.
            for key in Key::ALL.into_iter().filter(is_changed) {
                if policy.has_support(key, settings, voters) {
                    users.adopt(&mut policy, key, settings);
                }
            }
        } else if voters.contains(node)
            && voters.difference(absent).all(has_reported)
            && policy.conflict(voters).is_none()
        {
            users.agree(&mut policy, settings, voters);
        }
        self.with_policy_change(users, policy)
    }

    /// Returns the users with another TLS floor, or `None` if it has that value already.
    ///
    /// # Errors
    /// If there is no policy, or the floor would rise above the settings of a node.
    pub(crate) fn with_tls_floor(&self, floor: TlsFloor) -> Result<Option<Users>, &'static str> {
        let policy =
            self.agreed_policy().ok_or("ERR the nodes have not agreed on their settings")?;
        if floor > policy.adopted.tls && policy.reports.values().any(|it| it.settings.tls < floor) {
            return Err("ERR to raise tls-floor, change the nodes' settings and restart them");
        }
        let mut policy = policy.clone();
        policy.adopted.tls = floor;
        policy.clear_edits(Key::Tls);
        Ok(self.with_policy_change(self.clone(), policy))
    }

    /// Makes the hosts of a restored cluster agree anew. The password stays unless they have one.
    pub fn forget_hosts(&mut self) {
        if let Some(policy) = &mut self.policy {
            (policy.is_agreed, policy.reports) = (false, BTreeMap::new());
        }
    }

    fn with_policy_change(&self, mut users: Users, mut policy: AccessPolicy) -> Option<Users> {
        (self.policy.as_ref() != Some(&policy)).then(|| {
            policy.changes = policy.changes.saturating_add(1);
            users.version = users.version.saturating_add(1);
            users.reports = users.reports.saturating_add(1);
            Users { policy: Some(policy), ..users }
        })
    }

    fn agree(&mut self, policy: &mut AccessPolicy, of: &AccessSettings, voters: &BTreeSet<NodeId>) {
        let mut all = voters.iter().filter_map(|voter| policy.reported_by(*voter));
        policy.adopted.is_protected = all.any(|it| it.is_protected);
        (policy.adopted.tls, policy.is_agreed) = (of.tls, true);
        let were_revoked = std::mem::take(&mut self.node_passwords.are_revoked);
        self.adopt(policy, Key::Password, of);
        // Level 14 has revoked the settings whatever their value, unless `default` has it too.
        if were_revoked && let Some(password) = &of.password {
            policy.is_password_revoked = self.place_of(password, policy.salt).is_none();
        }
        Key::ALL.into_iter().for_each(|key| policy.clear_edits(key));
    }

    fn adopt(&mut self, policy: &mut AccessPolicy, key: Key, settings: &AccessSettings) {
        let floor = policy.adopted.tls;
        match (key, settings.password) {
            (Key::Protected, _) => policy.adopted.is_protected = settings.is_protected,
            (Key::Tls, _) if settings.tls >= floor || floor < TlsFloor::Required => {
                policy.adopted.tls = settings.tls;
            }
            (Key::Password, None) if policy.may_drop_password => policy.replace_password(None),
            (Key::Password, new) if new == policy.adopted.password => {}
            (Key::Password, Some(new)) if !policy.is_revoked(&new) => {
                if policy.adopted.password.is_some() {
                    self.end_passwords_before(&new, policy);
                }
                policy.replace_password(Some(new));
                self.node_passwords = NodePasswords::default();
            }
            (Key::Tls | Key::Password, _) => return,
        }
        policy.clear_edits(key);
    }

    /// Removes the passwords that `default` got before this one, or all if it lacks this one.
    fn end_passwords_before(&mut self, new: &SaltedHash, policy: &mut AccessPolicy) {
        let place = self.place_of(new, policy.salt);
        let Some(user) = self.all.get_mut(&UserId::DEFAULT).map(Arc::make_mut) else { return };
        for ended in user.passwords.drain(..place.unwrap_or(user.passwords.len())) {
            policy.retire(salted(&ended, policy.salt), false);
        }
    }

    fn place_of(&self, password: &SaltedHash, salt: u64) -> Option<usize> {
        self.get(UserId::DEFAULT)?.passwords.iter().position(|it| salted(it, salt) == *password)
    }
}
