//! Access control state that all connections share: this node's password, and its copy of the ACL
//! users. The copy may be stale, so it is fetched from the cluster where that matters
//! (docs/security.md).

use std::cell::{Cell, RefCell};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use config::Password;
use messages::health::{ClientAccess, PasswordFingerprint};
use messages::{ClusterId, Operation};
use servers::group::api::{Batch, Outcome, Status, Trouble};
use servers::group::health::client_access::DefaultUser;
use servers::net::socket::Encryption;
use states::{Role, Time};
use store::users::mirror::UserMirror;
use store::users::rule::PasswordHash;
use store::users::user::User;
use store::users::{DEFAULT_NAME, Refusal, UserId, Users};
use subtle::ConstantTimeEq;

use super::acl_log::AclLog;

/// The reply to a client of another host in protected mode.
pub const PROTECTED_MODE_ERROR: &[u8] =
    b"-DENIED this node runs in protected mode: while no password is set, it \
    serves only clients at 127.0.0.1 and ::1. Set client.password (RAFT_CLIENT_PASSWORD), or \
    client.protected = false (RAFT_CLIENT_PROTECTED=false) if only trusted hosts can reach it\r\n";

/// Explains why a node refuses clients although its own settings require no login.
pub const PASSWORD_IS_MISSING: &str = "this node has no password, but its cluster requires one. Set \
    client.password (RAFT_CLIENT_PASSWORD), and restart it. To do without, log in with the \
    cluster's secret or at a node that has a password, and run: raft cli acl setuser default nopass";

/// The reply to a command for disaster recovery that only a leader could authorize.
pub const USERS_ARE_UNKNOWN_ERROR: &[u8] = b"-NOAUTH this node is running, but its users may be \
    outdated, and there is no leader to ask. Log in with the cluster's secret, or with the node's \
    client.password. If it has neither, restart it with RAFT_CLIENT_PASSWORD, and pass that in \
    RAFT_PASSWORD\r\n";

const PASSWORD_IS_REVOKED: &str = "client.password no longer logs clients in, because ACL SETUSER has \
    removed it from the user default. Replace it with a password of that user, or add it again";

/// Settings for authentication, protected mode and encryption.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// This node's own password.
    pub password: Option<Password>,
    /// Whether clients of other hosts are refused while they would need no password.
    pub protected: bool,
    /// Whether the node is a witness, which has no store to read the cluster's parameters from.
    pub is_witness: bool,
    /// The encryption of all connections, also of those to the sentinel.
    pub encryption: Option<Arc<dyn Encryption>>,
    /// The mirror of the node's store. Without one, the server learns of users only when a client
    /// logs in or changes them, and until then just the store checks requests.
    pub users: Option<UserMirror>,
}

/// When the ACL users are fetched from the cluster before a request is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchPolicy {
    /// Only while a leader is known. If the fetch fails, this node's copy decides.
    IfLeaderKnown,
    /// Always. If the fetch fails, the request is refused.
    Always,
    /// Like `Always`, unless no leader is known and nothing suggests that the users have changed.
    UnlessLeaderless,
    /// Like `UnlessLeaderless`, but for commands that are sent when no leader is expected back. They
    /// are refused at once instead of waiting for one.
    ForRecovery,
    /// Like `Always`, if this node could carry out an admin request before it has applied its log.
    BeforeAdminRequest,
}

/// Authenticates clients against this node's password and its copy of the ACL users.
pub struct AccessControl {
    password: Option<PasswordHash>,
    protected: bool,
    pub mirror: UserMirror,
    /// Whether the node's store keeps the mirror up to date.
    pub is_mirrored: bool,
    has_fetched_users: Cell<bool>,
    pub acl_log: RefCell<AclLog>,
}

/// Hashes a password as Redis does.
pub fn hash_password(password: &[u8]) -> PasswordHash {
    let bytes = hmac_sha256::Hash::hash(password);
    std::array::from_fn(|at| hex_digit(bytes[at / 2] >> if at % 2 == 0 { 4 } else { 0 }))
}

/// Returns the digit for the low four bits.
pub fn hex_digit(bits: u8) -> u8 {
    b"0123456789abcdef"[usize::from(bits & 0xf)]
}

/// Returns whether `given` is among the `known` hashes, comparing in constant time.
fn contains_hash(known: &[PasswordHash], given: &PasswordHash) -> bool {
    known.iter().fold(false, |found, known| found | bool::from(known.ct_eq(given)))
}

/// Derives a fingerprint from a password's hash, which is all that the users hold.
fn fingerprint(hash: &PasswordHash, cluster: ClusterId) -> PasswordFingerprint {
    let salted = hmac_sha256::HMAC::mac(hash, cluster.0.to_le_bytes());
    PasswordFingerprint(u64::from_le_bytes(std::array::from_fn(|at| salted[at])))
}

impl AccessControl {
    pub fn new(access: &Access) -> AccessControl {
        AccessControl {
            password: access.password.as_ref().map(|password| hash_password(password.expose())),
            protected: access.protected,
            mirror: access.users.clone().unwrap_or_default(),
            is_mirrored: access.users.is_some(),
            has_fetched_users: Cell::new(false),
            acl_log: RefCell::default(),
        }
    }

    pub fn has_password(&self) -> bool {
        self.password.is_some()
    }

    pub fn is_own_password(&self, given: &PasswordHash) -> bool {
        contains_hash(self.password.as_slice(), given)
    }

    /// Returns whether a node password requires clients to log in: this node's own, or the
    /// passwords that all members have reported.
    #[inline]
    pub fn needs_node_password(&self) -> bool {
        self.has_password() || self.mirror.requires_password()
    }

    /// Returns whether clients have to log in.
    #[inline]
    pub fn is_locked(&self) -> bool {
        self.needs_node_password() || self.is_locked_by_users()
    }

    /// Returns whether the user `default` has a password, or is off.
    #[inline]
    pub fn is_locked_by_users(&self) -> bool {
        self.mirror.has_users() && self.mirror.users().get(UserId::ANONYMOUS).is_none()
    }

    /// Returns whether clients of `default` must log in, but this node has no password to check.
    pub fn is_password_missing(&self) -> bool {
        !self.has_password() && self.needs_node_password() && !self.is_locked_by_users()
    }

    /// Returns whom this node's own settings admit.
    pub fn client_access(&self, cluster: ClusterId) -> ClientAccess {
        match &self.password {
            Some(own) => ClientAccess::Password(fingerprint(own, cluster)),
            None if self.protected => ClientAccess::Loopback,
            None => ClientAccess::Everyone,
        }
    }

    /// Returns how clients log in as `default`, once the cluster has confirmed the users.
    pub fn default_user(&self, cluster: ClusterId) -> Option<DefaultUser> {
        if self.has_never_fetched_users() {
            return None;
        }
        let users = self.mirror.users();
        let enabled = users.get(UserId::DEFAULT).filter(|user| user.is_on);
        let passwords = enabled.into_iter().flat_map(|user| &user.passwords);
        let is_locked = users.get(UserId::ANONYMOUS).is_none();
        Some(DefaultUser {
            passwords: is_locked.then(|| passwords.map(|it| fingerprint(it, cluster)).collect()),
            requires_node_password: users.node_passwords().is_required,
            ignores_node_passwords: enabled.is_none() || users.node_passwords().are_revoked,
        })
    }

    /// Returns a warning if this node's password is missing, or has no effect.
    pub fn warning(&self) -> Option<Trouble> {
        let is_revoked = |own| {
            let is_on = self.mirror.users().get(UserId::DEFAULT).is_some_and(|user| user.is_on);
            is_on && self.verify(DEFAULT_NAME, own).is_none()
        };
        let (kind, text) = match &self.password {
            None if self.is_password_missing() => ("password-missing", PASSWORD_IS_MISSING),
            Some(own) if is_revoked(own) => ("password-revoked", PASSWORD_IS_REVOKED),
            _ => return None,
        };
        Some(Trouble { kind, about: None, lasts: 0, text: text.to_owned() })
    }

    /// Appends the error reply for a request that is denied.
    pub fn put_refusal(&self, refusal: Refusal, out: &mut Vec<u8>) {
        match refusal {
            Refusal::Unauthenticated if self.is_password_missing() => {
                store::reply::error(out, &format!("NOAUTH {PASSWORD_IS_MISSING}"));
            }
            other => other.put(out),
        }
    }

    /// Returns whether protected mode refuses a client at this address.
    pub fn is_refused_by_protected_mode(&self, client: Option<SocketAddr>) -> bool {
        let host = client.map(|address| address.ip().to_canonical());
        let is_local =
            host.is_some_and(|ip| ip == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST);
        self.protected && !is_local && !self.is_locked()
    }

    /// Returns whether every password is right for a user.
    pub fn takes_any_password(&self, users: &Users, name: &[u8]) -> bool {
        !(name == DEFAULT_NAME && self.needs_node_password())
            && users.named(name).is_some_and(|(_, user)| user.takes_any_password)
    }

    /// Returns the user that can log in with this name and password.
    pub fn verify(&self, name: &[u8], given: &PasswordHash) -> Option<UserId> {
        let users = self.mirror.users();
        let (id, user) = users.named(name).filter(|(_, user)| user.is_on)?;
        self.has_valid_password(&users, user, given).then_some(id)
    }

    /// Returns whether a password is right for one of these users, even if that is disabled.
    pub fn has_valid_password(&self, users: &Users, user: &User, given: &PasswordHash) -> bool {
        let own_counts = user.name == DEFAULT_NAME && !users.node_passwords().are_revoked;
        contains_hash(&user.passwords, given)
            || (own_counts && self.is_own_password(given))
            || self.takes_any_password(users, &user.name)
    }

    /// Returns whether the users have not been fetched from the cluster since this node started.
    pub fn has_never_fetched_users(&self) -> bool {
        self.is_mirrored && !self.has_fetched_users.get()
    }

    /// Returns whether, under this policy, a request must be refused unless the users can be
    /// fetched.
    pub fn requires_fetch(&self, policy: FetchPolicy, status: &Status) -> bool {
        match policy {
            FetchPolicy::IfLeaderKnown => false,
            FetchPolicy::Always => true,
            FetchPolicy::UnlessLeaderless | FetchPolicy::ForRecovery => {
                status.leader.is_some() || status.forgetful || self.mirror.is_presumed()
            }
            FetchPolicy::BeforeAdminRequest => {
                matches!(status.role, Role::Leader | Role::Candidate)
                    && status.applied_index < status.last.index
            }
        }
    }

    /// Returns a linearizable read of the users.
    pub fn users_query(&self, arrived: Time) -> Batch {
        Batch {
            arrived,
            operations: vec![Operation::Query(self.mirror.users_query().into())],
            stale: None,
        }
    }

    /// Updates the users from the outcome of a [`users_query`](AccessControl::users_query). The
    /// error says why the query failed.
    pub fn update_users(&self, outcome: Outcome) -> Result<(), Outcome> {
        let Outcome::Done { replies, .. } = outcome else { return Err(outcome) };
        if !replies.first().is_some_and(|answer| self.mirror.learn(answer)) {
            return Err(Outcome::Busy);
        }
        self.has_fetched_users.set(true);
        Ok(())
    }
}
