//! The user of a connection, and whether it has the permissions for a request. The store checks its
//! own commands again. A password that only this node's stale copy of the users accepts must never
//! give access to newer data.

use std::cell::{Cell, RefCell};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;

use admin::Caller;
use admin::server::audit::{Actor, User};
use messages::Level;
use servers::net::socket::Socket;
use states::Time;
use store::users::access_policy::TlsFloor;
use store::users::rule::{PasswordHash, Rule};
use store::users::{AccessRequest, DEFAULT_NAME, PasswordTag, Refusal, UserId};

use super::access::{self, AccessControl, FetchPolicy, Transport};

const PROXY_WITHOUT_TLS_ERROR: &[u8] =
    b"-DENIED the cluster requires TLS, so raft proxy serves only clients at 127.0.0.1 and ::1\r\n";

/// The identity of a connection.
pub struct Login {
    pub access_control: Rc<AccessControl>,
    pub peer_address: Option<SocketAddr>,
    transport: Cell<Transport>,
    identity: RefCell<Identity>,
    /// The password of an [`Identity::User`], while its revocation would end the login.
    password: Cell<Option<PasswordHash>>,
    /// Lets the store check that password again.
    tag: Cell<Option<PasswordTag>>,
    /// The generation of the mirror that the password was last checked against.
    checked_generation: Cell<u64>,
    /// Whether the client has itself asked to remove its password, and so stays logged in.
    revokes_own_password: Cell<bool>,
    /// Whether the users have been fetched from the cluster since the last request arrived.
    are_users_fetched: Cell<bool>,
}

#[derive(PartialEq, Eq)]
enum Identity {
    Anonymous,
    /// A name and a password that this node's copy of the users accepted while the cluster could
    /// not be asked.
    Unconfirmed(Vec<u8>, PasswordHash),
    User(UserId),
    /// The password was revoked. The connection is about to be closed.
    Revoked,
}

/// Which of its user's passwords a client has logged in with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PasswordAge {
    None,
    Newest,
    Older,
}

impl PasswordAge {
    pub const ALL: [PasswordAge; 3] = [PasswordAge::None, PasswordAge::Newest, PasswordAge::Older];

    pub fn name(self) -> &'static str {
        ["none", "newest", "older"][self as usize]
    }
}

pub fn is_loopback(address: SocketAddr) -> bool {
    let host = address.ip().to_canonical();
    host == Ipv4Addr::LOCALHOST || host == Ipv6Addr::LOCALHOST
}

impl Login {
    pub fn new(access_control: Rc<AccessControl>, peer_address: Option<SocketAddr>) -> Login {
        let is_loopback = peer_address.is_some_and(is_loopback);
        Login {
            access_control,
            peer_address,
            // Nothing is refused before the handshake has ended.
            transport: Cell::new(Transport { is_loopback, tls: TlsFloor::ClientCertificates }),
            identity: RefCell::new(Identity::Anonymous),
            password: Cell::new(None),
            tag: Cell::new(None),
            checked_generation: Cell::new(0),
            revokes_own_password: Cell::new(false),
            are_users_fetched: Cell::new(false),
        }
    }

    /// Notes how the connection is encrypted. One that has proved the cluster's secret is always
    /// admitted, and is logged in as a node.
    pub fn on_connected(&self, socket: &Socket) {
        if socket.knows_secret() {
            self.transport.update(|it| Transport { is_loopback: true, ..it });
            self.set_identity(Identity::User(UserId::OPERATOR));
        } else {
            let tls = self.access_control.floor_met(socket.has_certificates());
            self.transport.update(|it| Transport { tls, ..it });
        }
    }

    /// Notes the address of the client behind a proxy, and returns the error if that is not admitted.
    /// Beyond its own host, a proxy is reached in clear text.
    pub fn on_proxied(&self, client: SocketAddr) -> Option<&'static [u8]> {
        if !is_loopback(client) {
            self.transport.set(Transport { is_loopback: false, tls: TlsFloor::Offered });
        }
        self.refusal().map(|error| match self.access_control.requires_tls() {
            true => PROXY_WITHOUT_TLS_ERROR,
            false => error,
        })
    }

    /// Returns the error for a client that the access policy does not admit on this connection.
    #[inline]
    pub fn refusal(&self) -> Option<&'static [u8]> {
        // A client that has logged in stays, even if the password is dropped in protected mode.
        let transport = self.transport.get();
        let is_loopback = transport.is_loopback || !self.is_anonymous();
        self.access_control.refusal_of(Transport { is_loopback, ..transport })
    }

    /// Logs in, and returns whether the password is correct. If not, the client keeps its identity.
    pub fn log_in(&self, name: &[u8], password: &[u8]) -> bool {
        let given = access::hash_password(password);
        let Some(user) = self.access_control.verify(name, &given) else { return false };
        match self.are_users_fetched.get() {
            true => self.confirm(user, given),
            false => self.set_identity(Identity::Unconfirmed(name.to_vec(), given)),
        }
        true
    }

    fn confirm(&self, user: UserId, given: PasswordHash) {
        self.set_identity(Identity::User(user));
        self.password.set(Some(given));
        self.check_password(given);
    }

    fn set_identity(&self, identity: Identity) {
        self.identity.replace(identity);
        self.password.set(None);
        self.tag.set(None);
        self.revokes_own_password.set(false);
    }

    pub fn log_out(&self) {
        self.set_identity(Identity::Anonymous);
    }

    /// Ends the login if its password has been revoked. Returns whether it has ended in that way.
    pub fn end_if_revoked(&self) -> bool {
        if let Some(given) = self.password.get()
            && self.checked_generation.get() != self.access_control.mirror.generation()
        {
            self.check_password(given);
        }
        *self.identity.borrow() == Identity::Revoked
    }

    fn check_password(&self, given: PasswordHash) {
        let access_control = &self.access_control;
        self.checked_generation.set(access_control.mirror.generation());
        let users = access_control.mirror.users();
        let Some(user) = users.get(self.user_id()) else { return };
        let tag = access_control.tag_of(&users, user, &given);
        // Only a cluster with a policy has the level for tags.
        self.tag.set(tag.filter(|_| users.agreed_policy().is_some()));
        match (
            access_control.has_valid_password(&users, user, &given),
            self.revokes_own_password.take(),
        ) {
            (true, _) => {}
            (false, true) => self.password.set(None),
            (false, false) => self.set_identity(Identity::Revoked),
        }
    }

    /// Returns the tag of the password that the client's next request carries to the store.
    pub fn tag(&self) -> Option<PasswordTag> {
        self.tag.get().filter(|_| !self.revokes_own_password.get())
    }

    /// Returns whether the user has got another password since the one of this login.
    pub fn password_age(&self) -> PasswordAge {
        let users = self.access_control.mirror.users();
        let given = match &*self.identity.borrow() {
            Identity::Unconfirmed(_, given) => Some(*given),
            _ => self.password.get(),
        };
        match users.get(self.user_id()).zip(given) {
            Some((user, _)) if self.access_control.takes_any_password(&users, &user.name) => {
                PasswordAge::None
            }
            Some((user, given)) if user.passwords.last().is_some_and(|it| *it != given) => {
                PasswordAge::Older
            }
            Some(_) => PasswordAge::Newest,
            None => PasswordAge::None,
        }
    }

    /// Notes the rules of this client's `ACL SETUSER`, with hashed passwords.
    pub fn on_setuser<'a>(&self, name: &[u8], mut rules: impl Iterator<Item = &'a [u8]>) {
        let removes_own = |word| match Rule::parse(word, Level::NEWEST) {
            Ok(Rule::Reset | Rule::AnyPassword(_)) => true,
            Ok(Rule::RemovePassword(hash)) => self.password.get() == Some(hash),
            _ => false,
        };
        if self.name().is_some_and(|own| own == name) && rules.any(removes_own) {
            self.revokes_own_password.set(true);
        }
    }

    /// Logs an anonymous client in as `default`, so that it keeps its access even if it now sets a
    /// password.
    pub fn keep_anonymous_access(&self) {
        if self.is_anonymous() {
            self.identity.replace(Identity::User(UserId::DEFAULT));
        }
    }

    /// Records whether the users were fetched for the next request. If so, confirms a login that
    /// was unconfirmed and is still valid.
    pub fn set_users_fetched(&self, are_users_fetched: bool) {
        self.are_users_fetched.set(are_users_fetched);
        if are_users_fetched
            && self.is_unconfirmed()
            && let Some(user) = self.user()
            && let Identity::Unconfirmed(_, given) = self.identity.replace(Identity::Anonymous)
        {
            self.confirm(user, given);
        }
    }

    pub fn is_anonymous(&self) -> bool {
        *self.identity.borrow() == Identity::Anonymous
    }

    /// Returns whether the client needs no leader to vouch for it when the cluster is lost: it has
    /// proved the cluster's secret, or this node's own password while no leader could be asked.
    pub fn is_operator(&self) -> bool {
        match &*self.identity.borrow() {
            Identity::User(user) => *user == UserId::OPERATOR,
            Identity::Unconfirmed(name, given) => {
                name == DEFAULT_NAME && self.access_control.is_own_password(given)
            }
            Identity::Anonymous | Identity::Revoked => false,
        }
    }

    pub fn knows_secret(&self) -> bool {
        *self.identity.borrow() == Identity::User(UserId::OPERATOR)
    }

    /// Returns how the client has logged in, for requests that are forwarded to the leader.
    pub fn caller(&self) -> Caller {
        match self.name() {
            _ if self.knows_secret() => Caller::KnowsSecret,
            Some(name) if name != DEFAULT_NAME => Caller::NamedUser,
            _ => Caller::DefaultUser,
        }
    }

    /// Returns who makes a change, for the audit trail.
    pub fn actor(&self) -> Actor {
        let user = match self.user() {
            Some(UserId::OPERATOR) => User::Secret,
            _ if self.is_anonymous() => User::Named(DEFAULT_NAME.to_vec()),
            _ => User::Named(self.name().unwrap_or_default()),
        };
        Actor { user, address: self.peer_address }
    }

    pub fn is_unconfirmed(&self) -> bool {
        matches!(*self.identity.borrow(), Identity::Unconfirmed(..))
    }

    /// Returns whether the client still has to log in.
    #[inline]
    pub fn is_unauthenticated(&self) -> bool {
        self.is_anonymous() && self.access_control.is_locked()
    }

    /// Returns whether the cluster is known to have neither users nor a password, so that there is
    /// nothing to check or to ask before a command on data.
    pub fn is_unrestricted(&self) -> bool {
        let access_control = &self.access_control;
        self.is_anonymous()
            && !access_control.needs_node_password()
            && !access_control.mirror.has_users()
            && access_control.is_settled.get()
            && self.refusal().is_none()
    }

    fn user(&self) -> Option<UserId> {
        match &*self.identity.borrow() {
            Identity::Anonymous => {
                (!self.access_control.needs_node_password()).then_some(UserId::ANONYMOUS)
            }
            Identity::Unconfirmed(name, given) => self.access_control.verify(name, given),
            Identity::User(user) => Some(*user),
            Identity::Revoked => None,
        }
    }

    /// Returns the user ID that the client's requests carry to the store.
    pub fn user_id(&self) -> UserId {
        self.user().unwrap_or_default()
    }

    pub fn name(&self) -> Option<Vec<u8>> {
        Some(self.access_control.mirror.users().get(self.user()?)?.name.clone())
    }

    /// Checks the permissions that a request needs against this node's copy of the users.
    pub fn check<'a, A>(&self, required_claims: impl FnOnce() -> A) -> Result<(), Refusal<'a>>
    where
        A: Iterator<Item = AccessRequest<'a>>,
    {
        let user = self.user();
        if user.is_some() && !self.access_control.mirror.has_users() {
            return Ok(());
        }
        let users = self.access_control.mirror.users();
        required_claims()
            .try_for_each(|each| users.admit(user.ok_or(Refusal::Unauthenticated)?, each))
    }

    /// Records a refusal for `ACL LOG`.
    pub fn record_denial(&self, denial: Refusal, in_transaction: bool, now: Time) {
        let (reason, object) = match denial {
            Refusal::Unauthenticated => return,
            Refusal::Command(name) => ("command", name.as_bytes()),
            Refusal::Key(key) => ("key", key),
            Refusal::Channel(channel) => ("channel", channel),
        };
        let context = if in_transaction { "multi" } else { "toplevel" };
        let fields =
            [reason.as_bytes(), context.as_bytes(), object, &self.name().unwrap_or_default()];
        self.access_control.acl_log.borrow_mut().record(fields, self.peer_address, now);
    }

    /// Returns whether and how the users are fetched before a request is denied, since newer rules
    /// may allow it.
    pub fn fetch_policy_before_denial(&self) -> Option<FetchPolicy> {
        (!self.is_anonymous() || !self.access_control.has_password())
            .then_some(FetchPolicy::IfLeaderKnown)
    }
}
