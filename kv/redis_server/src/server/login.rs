//! The user of a connection, and whether it has the permissions for a request. The store checks its
//! own commands again. A password that only this node's stale copy of the users accepts must never
//! give access to newer data.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;

use admin::Caller;
use admin::server::audit::{Actor, User};
use states::Time;
use store::users::rule::PasswordHash;
use store::users::{Claim, DEFAULT_NAME, Refusal, UserId};

use super::access::{self, Ask, Guard};

/// The identity of a connection.
pub struct Login {
    pub guard: Rc<Guard>,
    pub client: Option<SocketAddr>,
    who: RefCell<Who>,
    /// Whether the users have been fetched from the cluster since the last request arrived.
    is_current: Cell<bool>,
}

#[derive(PartialEq, Eq)]
enum Who {
    Anonymous,
    /// A name and a password that this node's copy of the users accepted while the cluster could
    /// not be asked.
    Unconfirmed(Vec<u8>, PasswordHash),
    User(UserId),
}

impl Login {
    pub fn new(guard: Rc<Guard>, client: Option<SocketAddr>) -> Login {
        Login { guard, client, who: RefCell::new(Who::Anonymous), is_current: Cell::new(false) }
    }

    /// Logs in, and returns whether the password is correct. If not, the client keeps its identity.
    pub fn log_in(&self, name: &[u8], password: &[u8]) -> bool {
        let given = access::hash(password);
        self.who.replace(match self.guard.verify(name, &given) {
            Some(user) if self.is_current.get() => Who::User(user),
            Some(_) => Who::Unconfirmed(name.to_vec(), given),
            None => return false,
        });
        true
    }

    /// Logs in a node or a subcommand that has proved the cluster's secret.
    pub fn log_in_as_node(&self) {
        self.who.replace(Who::User(UserId::OPERATOR));
    }

    pub fn log_out(&self) {
        self.who.replace(Who::Anonymous);
    }

    /// Logs an anonymous client in as `default`, so that it keeps its access even if it now sets a
    /// password.
    pub fn stay(&self) {
        if self.is_anonymous() {
            self.who.replace(Who::User(UserId::DEFAULT));
        }
    }

    /// Records whether the users were fetched for the next request. If so, confirms a login that
    /// was unconfirmed and is still valid.
    pub fn set_current(&self, is_current: bool) {
        self.is_current.set(is_current);
        if is_current
            && self.is_unconfirmed()
            && let Some(user) = self.user()
        {
            self.who.replace(Who::User(user));
        }
    }

    pub fn is_anonymous(&self) -> bool {
        *self.who.borrow() == Who::Anonymous
    }

    /// Returns whether the client needs no leader to vouch for it when the cluster is lost: it has
    /// proved the cluster's secret, or this node's own password while no leader could be asked.
    pub fn is_operator(&self) -> bool {
        match &*self.who.borrow() {
            Who::User(user) => *user == UserId::OPERATOR,
            Who::Unconfirmed(name, given) => {
                name == DEFAULT_NAME && self.guard.is_own_password(given)
            }
            Who::Anonymous => false,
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
        Actor { user, address: self.client }
    }

    pub fn is_unconfirmed(&self) -> bool {
        matches!(*self.who.borrow(), Who::Unconfirmed(..))
    }

    /// Returns whether the client still has to log in.
    pub fn is_stranger(&self) -> bool {
        self.is_anonymous() && self.guard.is_locked()
    }

    /// Returns whether the cluster is known to have neither users nor a password, so that there is
    /// nothing to check or to ask before a command on data.
    pub fn is_unrestricted(&self) -> bool {
        let guard = &self.guard;
        self.is_anonymous()
            && !guard.needs_node_password()
            && !guard.mirror.has_users()
            && !guard.is_unsure()
    }

    fn user(&self) -> Option<UserId> {
        match &*self.who.borrow() {
            Who::Anonymous => (!self.guard.needs_node_password()).then_some(UserId::ANONYMOUS),
            Who::Unconfirmed(name, given) => self.guard.verify(name, given),
            Who::User(user) => Some(*user),
        }
    }

    /// Returns the user ID that the client's requests carry to the store.
    pub fn stated(&self) -> UserId {
        self.user().unwrap_or_default()
    }

    pub fn name(&self) -> Option<Vec<u8>> {
        Some(self.guard.mirror.users().get(self.user()?)?.name.clone())
    }

    /// Checks the permissions that a request needs against this node's copy of the users.
    pub fn check<'a, A>(&self, attempts: impl FnOnce() -> A) -> Result<(), Refusal<'a>>
    where
        A: Iterator<Item = Claim<'a>>,
    {
        let user = self.user();
        if user.is_some() && !self.guard.mirror.has_users() {
            return Ok(());
        }
        let users = self.guard.mirror.users();
        attempts().try_for_each(|each| users.admit(user.ok_or(Refusal::Stranger)?, each))
    }

    /// Records a refusal for `ACL LOG`.
    pub fn note(&self, denial: Refusal, in_transaction: bool, now: Time) {
        let (reason, object) = match denial {
            Refusal::Stranger => return,
            Refusal::Command(name) => ("command", name.as_bytes()),
            Refusal::Key(key) => ("key", key),
            Refusal::Channel(channel) => ("channel", channel),
        };
        let context = if in_transaction { "multi" } else { "toplevel" };
        let fields =
            [reason.as_bytes(), context.as_bytes(), object, &self.name().unwrap_or_default()];
        self.guard.denials.borrow_mut().note(fields, self.client, now);
    }

    /// Returns whether and how the users are fetched before a request is denied, since newer rules
    /// may allow it.
    pub fn ask_before_refusal(&self) -> Option<Ask> {
        (!self.is_anonymous() || !self.guard.has_password()).then_some(Ask::IfLed)
    }
}
