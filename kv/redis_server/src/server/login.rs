//! The user of a connection, and whether it has the permissions for a request. The store checks its
//! own commands again. A password that only this node's stale copy of the users accepts must never
//! give access to newer data.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use admin::Caller;
use admin::server::audit::{Actor, User};
use messages::Level;
use states::Time;
use store::users::rule::{PasswordHash, Rule};
use store::users::{AccessRequest, DEFAULT_NAME, Refusal, UserId};

use super::access::{self, AccessControl, FetchPolicy};

/// The identity of a connection.
pub struct Login {
    pub access_control: Rc<AccessControl>,
    pub peer_address: Option<SocketAddr>,
    identity: RefCell<Identity>,
    /// The password of an [`Identity::User`], while its revocation would end the login.
    password: Cell<Option<PasswordHash>>,
    /// The version of the users that the password was last checked against.
    checked_version: Cell<u64>,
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

impl Login {
    pub fn new(access_control: Rc<AccessControl>, peer_address: Option<SocketAddr>) -> Login {
        Login {
            access_control,
            peer_address,
            identity: RefCell::new(Identity::Anonymous),
            password: Cell::new(None),
            checked_version: Cell::new(0),
            revokes_own_password: Cell::new(false),
            are_users_fetched: Cell::new(false),
        }
    }

    /// Logs in, and returns whether the password is correct. If not, the client keeps its identity.
    pub fn log_in(&self, name: &[u8], password: &[u8]) -> bool {
        let given = access::hash_password(password);
        let Some(user) = self.access_control.verify(name, &given) else { return false };
        match self.are_users_fetched.get() {
            true => self.confirm(user, name, given),
            false => self.set_identity(Identity::Unconfirmed(name.to_vec(), given)),
        }
        true
    }

    fn confirm(&self, user: UserId, name: &[u8], given: PasswordHash) {
        self.set_identity(Identity::User(user));
        let users = self.access_control.mirror.users();
        let has_password = !self.access_control.takes_any_password(&users, name);
        self.password.set(has_password.then_some(given));
        self.checked_version.set(users.version());
    }

    fn set_identity(&self, identity: Identity) {
        self.identity.replace(identity);
        self.password.set(None);
        self.revokes_own_password.set(false);
    }

    /// Logs in a node or a subcommand that has proved the cluster's secret.
    pub fn log_in_as_node(&self) {
        self.set_identity(Identity::User(UserId::OPERATOR));
    }

    pub fn log_out(&self) {
        self.set_identity(Identity::Anonymous);
    }

    /// Ends the login if its password has been revoked. Returns whether it has ended in that way.
    pub fn end_if_revoked(&self) -> bool {
        if self.access_control.mirror.has_users()
            && let Some(given) = self.password.get()
            && let users = self.access_control.mirror.users()
            && self.checked_version.replace(users.version()) != users.version()
            && let Some(user) = users.get(self.user_id())
            && !self.access_control.has_valid_password(&users, user, &given)
        {
            match self.revokes_own_password.get() {
                true => self.password.set(None),
                false => self.set_identity(Identity::Revoked),
            }
        }
        *self.identity.borrow() == Identity::Revoked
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
            && let Identity::Unconfirmed(name, given) = self.identity.replace(Identity::Anonymous)
        {
            self.confirm(user, &name, given);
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

    /// Returns how the client has logged in, for requests that are forwarded to the leader.
    pub fn caller(&self) -> Caller {
        match self.name() {
            _ if self.user() == Some(UserId::OPERATOR) => Caller::KnowsSecret,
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
            && !access_control.has_never_fetched_users()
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
