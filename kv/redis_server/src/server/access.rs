//! Access control state that all connections share: this node's settings, and its copy of the ACL
//! users and the access policy. The copy may be stale, so it is fetched from the cluster where that
//! matters (docs/security.md).

mod before_policy;
mod differences;
pub mod mismatch;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use config::Password;
use messages::{NodeId, Operation};
use servers::group::api::{Batch, Outcome, Status};
use servers::net::socket::Encryption;
use states::{Role, Time};
use store::users::access_policy::{AccessSettings, Key, TlsFloor, salted};
use store::users::mirror::UserMirror;
use store::users::rule::PasswordHash;
use store::users::user::User;
use store::users::{DEFAULT_NAME, PasswordTag, Refusal, UserId, Users};
use subtle::ConstantTimeEq;

use super::acl_log::AclLog;

/// The reply to a client of another host in protected mode.
const PROTECTED_MODE_ERROR: &[u8] =
    b"-DENIED this node runs in protected mode: while no password is set, it \
    serves only clients at 127.0.0.1 and ::1. Set client.password (RAFT_CLIENT_PASSWORD), or \
    client.protected = false (RAFT_CLIENT_PROTECTED=false) if only trusted hosts can reach it\r\n";

/// The reply to a client whose connection is below the TLS floor.
const BELOW_TLS_FLOOR_ERROR: &[u8] =
    b"-DENIED the cluster requires TLS or client certificates, but this node's settings do not. \
    Correct tls.clients and tls.client_certificates, and restart it. To do without, run this at \
    another node, or with the cluster's secret or a temporary RAFT_CLUSTER_SECOND_SECRET: raft cli \
    config set tls-floor off\r\n";

/// The same while the cluster has no access policy.
const LACKS_TLS_ERROR: &[u8] =
    b"-DENIED the cluster requires TLS, but this node's settings do not. Correct tls.clients, and \
    restart it. To do without, first set tls.clients to preferred on all nodes\r\n";

/// Explains why a node refuses clients if the cluster requires a password without holding one.
const PASSWORD_IS_MISSING: &str = "this node has no password, but its cluster requires one. Set \
    client.password (RAFT_CLIENT_PASSWORD), and restart it. To do without, log in with the \
    cluster's secret or at a node that has a password, and run: raft cli acl setuser default nopass";

/// The reply to a command for disaster recovery that only a leader could authorize.
pub const USERS_ARE_UNKNOWN_ERROR: &[u8] = b"-NOAUTH this node is running, but its users may be \
    outdated, and there is no leader to ask. Log in with the cluster's secret, or with the node's \
    client.password. If it has neither, restart it with a new RAFT_CLUSTER_SECOND_SECRET, and \
    pass that in RAFT_CLUSTER_SECRET\r\n";

/// Settings for authentication, protected mode and encryption.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// This node's own password.
    pub password: Option<Password>,
    /// Whether clients of other hosts are refused while they would need no password.
    pub protected: bool,
    /// How much TLS this node's settings offer or require.
    pub tls: TlsFloor,
    /// Whether the node's directory is older than access policies, so that it serves without one.
    pub predates_policy: bool,
    /// Whether the cluster has formed itself from a list, so that all its hosts have just been up.
    pub is_self_formed: bool,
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

/// Where a connection comes from, and how it is protected.
#[derive(Clone, Copy, Default)]
pub struct Transport {
    pub is_loopback: bool,
    /// The highest floor that the connection meets.
    pub tls: TlsFloor,
}

/// What follows from the users and this node's settings.
#[derive(Clone, Copy, Default)]
struct InForce {
    /// The generation of the mirror that this was derived from.
    generation: Option<u64>,
    /// Whether this node's own password logs clients in. It counts only where the log has none.
    has_own_password: bool,
    needs_node_password: bool,
    /// Whether the log holds a password of `default`, or that user is off.
    is_locked_by_users: bool,
    /// Whether clients of other hosts are refused.
    is_protected: bool,
    tls: TlsFloor,
}

/// Authenticates clients against this node's copy of the ACL users and the access policy.
pub struct AccessControl {
    node: NodeId,
    password: Option<PasswordHash>,
    protected: bool,
    tls: TlsFloor,
    pub is_witness: bool,
    pub mirror: UserMirror,
    /// Whether the node's store keeps the mirror up to date.
    pub is_mirrored: bool,
    has_fetched_users: Cell<bool>,
    /// Whether the node serves by the rules of level 14 until its cluster has a policy.
    pub predates_policy: Cell<bool>,
    /// Whether the cluster has confirmed a policy that this node's settings will not change.
    pub is_settled: Cell<bool>,
    in_force: Cell<InForce>,
    /// The setting in which this node differs from other voters, until there is a policy.
    deviation: Cell<Option<Key>>,
    /// The current warning about this node's settings.
    pub warning: RefCell<Option<String>>,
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

impl AccessControl {
    pub fn new(node: NodeId, access: &Access) -> AccessControl {
        AccessControl {
            node,
            password: access.password.as_ref().map(|password| hash_password(password.expose())),
            protected: access.protected,
            tls: access.tls,
            is_witness: access.is_witness,
            mirror: access.users.clone().unwrap_or_default(),
            is_mirrored: access.users.is_some(),
            has_fetched_users: Cell::new(false),
            predates_policy: Cell::new(access.predates_policy),
            is_settled: Cell::new(access.users.is_none()),
            in_force: Cell::default(),
            deviation: Cell::default(),
            warning: RefCell::default(),
            acl_log: RefCell::default(),
        }
    }

    #[inline]
    fn in_force(&self) -> InForce {
        let generation = Some(self.mirror.generation());
        if self.in_force.get().generation != generation {
            self.in_force.set(InForce { generation, ..self.derive() });
        }
        self.in_force.get()
    }

    /// Returns the stricter of the policy and this node's settings.
    #[cold]
    fn derive(&self) -> InForce {
        let users = self.mirror.users();
        let adopted = users.policy().map(|it| *it.adopted()).unwrap_or_default();
        let is_locked_by_users = users.get(UserId::ANONYMOUS).is_none();
        let is_overruled =
            |own| users.agreed_policy().is_some() && (is_locked_by_users || users.is_revoked(own));
        let own = self.password.as_ref().filter(|own| !is_overruled(own));
        let needs_node_password = own.is_some() || users.requires_node_password();
        let has_login = needs_node_password
            || is_locked_by_users
            || self.tls.max(adopted.tls) == TlsFloor::ClientCertificates;
        InForce {
            generation: None,
            has_own_password: own.is_some_and(|own| !users.is_revoked(own)),
            needs_node_password,
            is_locked_by_users,
            is_protected: (self.protected || adopted.is_protected) && !has_login,
            tls: match self.deviation.get() {
                Some(Key::Tls) => adopted.tls.max(TlsFloor::Required),
                _ => adopted.tls,
            },
        }
    }

    /// Returns this node's settings, as the log would hold them.
    pub fn settings(&self, salt: u64) -> AccessSettings {
        let password = self.password.as_ref().map(|own| salted(own, salt));
        AccessSettings { password, is_protected: self.protected, tls: self.tls }
    }

    pub fn has_password(&self) -> bool {
        self.password.is_some()
    }

    pub fn is_own_password(&self, given: &PasswordHash) -> bool {
        contains_hash(self.password.as_slice(), given)
    }

    /// Returns whether the password of the nodes, or of this node, requires clients to log in.
    #[inline]
    pub fn needs_node_password(&self) -> bool {
        self.in_force().needs_node_password
    }

    /// Returns whether clients have to log in.
    #[inline]
    pub fn is_locked(&self) -> bool {
        let in_force = self.in_force();
        in_force.needs_node_password || in_force.is_locked_by_users
    }

    /// Returns whether clients have to log in at every node.
    pub fn is_locked_by_log(&self) -> bool {
        self.in_force().is_locked_by_users || self.mirror.users().requires_node_password()
    }

    /// Returns whether clients of `default` must log in, but this node has no password to check.
    pub fn is_password_missing(&self) -> bool {
        let InForce { needs_node_password, is_locked_by_users, .. } = self.in_force();
        !self.has_password() && needs_node_password && !is_locked_by_users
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

    /// Returns the highest floor that a connection to this node meets.
    pub fn floor_met(&self, has_tls: bool) -> TlsFloor {
        if has_tls { self.tls.max(TlsFloor::Required) } else { TlsFloor::Offered }
    }

    /// Returns whether connections in clear text are refused.
    pub fn requires_tls(&self) -> bool {
        self.in_force().tls >= TlsFloor::Required
    }

    /// Returns the error for a connection that is refused whatever password it sends.
    #[inline]
    pub fn refusal_of(&self, transport: Transport) -> Option<&'static [u8]> {
        let in_force = self.in_force();
        if transport.tls < in_force.tls {
            let has_floor = self.deviation.get() != Some(Key::Tls);
            return Some(if has_floor { BELOW_TLS_FLOOR_ERROR } else { LACKS_TLS_ERROR });
        }
        (in_force.is_protected && !transport.is_loopback).then_some(PROTECTED_MODE_ERROR)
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
        self.tag_of(users, user, given).is_some()
            || (user.name == DEFAULT_NAME
                && self.in_force().has_own_password
                && self.is_own_password(given))
            || self.takes_any_password(users, &user.name)
    }

    /// Returns the tag of a password that the log holds for this user.
    pub fn tag_of(&self, users: &Users, user: &User, given: &PasswordHash) -> Option<PasswordTag> {
        let policy = users.policy().filter(|_| user.name == DEFAULT_NAME);
        let of_nodes = policy.and_then(|policy| {
            policy.valid_password().filter(|it| it.ct_eq(&salted(given, policy.salt())).into())
        });
        let listed = || contains_hash(&user.passwords, given).then(|| PasswordTag::of(given));
        of_nodes.map(|it| PasswordTag::of(it)).or_else(listed)
    }

    /// Returns whether the stored policy may not be the one that this node's settings lead to.
    fn awaits_policy(&self, status: &Status) -> bool {
        !self.is_settled.get()
            && match self.mirror.users().agreed_policy() {
                Some(policy) => {
                    let own = self.settings(policy.salt());
                    !self.is_witness
                        && policy.reported_by(self.node) != Some(&own)
                        && own != *policy.adopted()
                }
                // A new node without a leader has nothing to protect.
                None => {
                    !self.predates_policy.get()
                        && (status.leader.is_some() || status.applied_index.0 > 0)
                }
            }
    }

    /// Returns whether the users have not been fetched from the cluster since this node started.
    pub fn has_never_fetched_users(&self) -> bool {
        self.is_mirrored && !self.has_fetched_users.get()
    }

    /// Returns whether, under this policy, a request must be refused unless the users can be
    /// fetched.
    pub fn requires_fetch(&self, policy: FetchPolicy, status: &Status, is_operator: bool) -> bool {
        match policy {
            FetchPolicy::IfLeaderKnown => false,
            FetchPolicy::Always => true,
            FetchPolicy::UnlessLeaderless | FetchPolicy::BeforeAdminRequest
                if !is_operator && self.awaits_policy(status) =>
            {
                true
            }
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
