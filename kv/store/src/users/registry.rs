//! All users, and their encoding.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use messages::Level;
use siphasher::sip::SipHasher13;

use crate::protocol::arguments::{self, Arguments};
use crate::protocol::user_id::{PasswordTag, UserId};
use crate::users::access_policy::{self, AccessPolicy};
use crate::users::node_passwords::NodePasswords;
use crate::users::rule::{PasswordHash, Rule};
use crate::users::user::User;

/// The name of the user that always exists.
pub const DEFAULT_NAME: &[u8] = b"default";

/// Marks the encoded users, also as a chunk of a snapshot.
pub(crate) const MARK: &[u8] = b"users";

/// Marks the part of the encoded users that holds [`NodePasswords`]. No user's part has that name,
/// since each begins with an id of four bytes.
const NODE_PASSWORDS: &[u8] = b"nodes";
/// Likewise marks the [`AccessPolicy`].
const POLICY: &[u8] = b"policy";

/// The rules of [`UserId::OPERATOR`].
static OPERATOR: LazyLock<User> = LazyLock::new(|| User::unrestricted(DEFAULT_NAME));

/// All users.
#[derive(Clone, Debug)]
pub struct Users {
    /// Number of changes so far.
    pub(crate) version: u64,
    /// Number of those changes that were made by the nodes, and not by `ACL` commands.
    pub(crate) reports: u64,
    pub(crate) node_passwords: NodePasswords,
    pub(crate) policy: Option<AccessPolicy>,
    pub(crate) last: UserId,
    pub(crate) all: BTreeMap<UserId, Arc<User>>,
}

impl Default for Users {
    fn default() -> Users {
        let all = BTreeMap::from([(UserId::DEFAULT, Arc::new(User::unrestricted(DEFAULT_NAME)))]);
        let node_passwords = NodePasswords::default();
        Users { version: 0, reports: 0, node_passwords, policy: None, last: UserId::DEFAULT, all }
    }
}

impl Users {
    /// Returns whether nobody has ever changed a user, so that `default` may do everything.
    pub fn are_initial(&self) -> bool {
        self.acl_version() == 0
    }

    /// Returns the number of changes by `ACL` commands.
    pub fn acl_version(&self) -> u64 {
        self.version.saturating_sub(self.reports)
    }

    /// Returns what is recorded about the passwords in the nodes' settings.
    pub fn node_passwords(&self) -> &NodePasswords {
        &self.node_passwords
    }

    /// Returns the access policy, once a node has reported its settings.
    pub fn policy(&self) -> Option<&AccessPolicy> {
        self.policy.as_ref()
    }

    /// Returns the access policy, once the hosts have agreed on it.
    pub fn agreed_policy(&self) -> Option<&AccessPolicy> {
        self.policy().filter(|it| it.is_agreed())
    }

    /// Returns whether clients must log in even if `default` has no password of its own.
    #[inline]
    pub fn requires_node_password(&self) -> bool {
        self.node_passwords.is_required
            || self.policy().is_some_and(|it| it.adopted().password.is_some())
    }

    /// Returns whether a node's settings can no longer make this a password of `default`.
    pub fn is_revoked(&self, hash: &PasswordHash) -> bool {
        self.node_passwords.are_revoked
            || self
                .policy()
                .is_some_and(|it| it.is_revoked(&access_policy::salted(hash, it.salt())))
    }

    /// Returns whether a user still has the password that a request was sent with.
    pub(crate) fn has_password(&self, id: UserId, tag: PasswordTag) -> bool {
        let is_default = id == UserId::DEFAULT;
        let of_nodes = self.policy().filter(|_| is_default).and_then(AccessPolicy::valid_password);
        of_nodes.is_some_and(|it| PasswordTag::of(it) == tag)
            || self.get(id).is_some_and(|user| {
                user.passwords.iter().any(|it| PasswordTag::of(it) == tag)
                    || (user.takes_any_password && !(is_default && self.requires_node_password()))
            })
    }

    /// Returns the user that a client counts as; `None` if the client has to log in.
    pub fn get(&self, id: UserId) -> Option<&User> {
        if id == UserId::OPERATOR {
            return Some(&OPERATOR);
        }
        let user = self.all.get(&id.account())?;
        let is_open = || {
            user.is_on
                && user.takes_any_password
                && self.policy().is_none_or(|it| it.adopted().password.is_none())
        };
        (id != UserId::ANONYMOUS || is_open()).then_some(user)
    }

    /// Finds a user by name.
    pub fn named(&self, name: &[u8]) -> Option<(UserId, &User)> {
        self.all.iter().find(|(_, user)| user.name == name).map(|(id, user)| (*id, &**user))
    }

    /// Returns all users, sorted by name.
    pub fn sorted(&self) -> Vec<&User> {
        let mut all: Vec<&User> = self.all.values().map(Arc::as_ref).collect();
        all.sort_by_key(|user| &user.name);
        all
    }

    /// Encodes the users, each as the rules that make it; `None` before the first change.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        if self.version == 0 {
            return None;
        }
        let list = |parts: Vec<Vec<u8>>| arguments::encode(parts.iter().map(Vec::as_slice));
        let mut parts =
            vec![MARK.into(), self.version.to_le_bytes().into(), self.last.0.to_le_bytes().into()];
        for (id, user) in &self.all {
            parts.push(list(
                [vec![id.0.to_le_bytes().into(), user.name.clone()], user.rules()].concat(),
            ));
        }
        if self.reports > 0 || self.node_passwords.are_in_use() {
            let reports = self.reports.to_le_bytes().into();
            parts.push(list(vec![NODE_PASSWORDS.into(), reports, self.node_passwords.encode()]));
        }
        parts.extend(self.policy().map(|policy| list(vec![POLICY.into(), policy.encode()])));
        Some(list(parts))
    }

    /// Decodes what [`UserMirror::export`](super::mirror::UserMirror::export) has returned.
    pub fn decode(bytes: &[u8]) -> Option<Users> {
        let id = |bytes: &[u8]| Some(UserId(u32::from_le_bytes(bytes.try_into().ok()?)));
        let mut parts = Arguments::decode(bytes)?.strip_name(MARK)?;
        let version = u64::from_le_bytes(parts.next()?.try_into().ok()?);
        let mut users = Users { version, last: id(parts.next()?)?, ..Users::default() };
        for part in parts {
            let mut words = Arguments::decode(part)?;
            if let Some(mut words) = words.strip_name(NODE_PASSWORDS) {
                users.reports = u64::from_le_bytes(words.next()?.try_into().ok()?);
                users.node_passwords = NodePasswords::decode(words.next()?)?;
                continue;
            }
            if let Some(mut words) = words.strip_name(POLICY) {
                users.policy = Some(AccessPolicy::decode(words.next()?)?);
                continue;
            }
            let (id, mut user) = (id(words.next()?)?, User::new(words.next()?));
            words.try_for_each(|word| user.change(Rule::parse(word, Level::NEWEST)?)).ok()?;
            users.all.insert(id, Arc::new(user));
        }
        Some(users)
    }

    /// Returns a hash of the users; 0 before the first change. It leaves out the access policy, so
    /// that a restored cluster has the digest of its backup.
    pub(crate) fn digest(&self) -> u64 {
        let changes = self.policy().map_or(0, |it| it.changes);
        let [version, reports] = [self.version, self.reports].map(|it| it.saturating_sub(changes));
        let users = Users { version, reports, policy: None, ..self.clone() };
        users.encode().map_or(0, |bytes| SipHasher13::new().hash(&bytes))
    }
}
