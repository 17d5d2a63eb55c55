//! Decides whether a user may have a request executed.

use super::{UserId, Users};
use crate::arguments::Arguments;
use crate::categories::{ADMIN, Categories, FAST, TRANSACTION};
use crate::commands::{self, Command, Keys};
use crate::reply;
use crate::scope::Scope;
use crate::transactions::Transaction;
use crate::view::View;

/// A request, as far as rights depend on it.
#[derive(Clone, Debug)]
pub struct Attempt<'a> {
    /// The name of the command or subcommand.
    pub name: &'static str,
    /// All its categories.
    pub categories: Categories,
    /// The arguments that are keys.
    pub keys: Keys,
    /// Whether it may change the keys.
    pub writes: bool,
    /// The arguments after the name.
    pub arguments: Arguments<'a>,
}

/// The reason why a request is not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial<'a> {
    /// The client has to log in, or its user was deleted.
    Stranger,
    /// The user may not run this command.
    Command(&'static str),
    /// The user may not access this key.
    Key(&'a [u8]),
}

impl<'a> Attempt<'a> {
    /// Describes a command of the store with the arguments after its name.
    pub fn of(command: &Command, arguments: Arguments<'a>) -> Attempt<'a> {
        let (categories, writes) = (commands::categories(command), command.is_write());
        Attempt { name: command.name, categories, keys: command.keys, writes, arguments }
    }
}

impl Denial<'_> {
    /// Appends the error.
    pub fn put(self, out: &mut Vec<u8>) {
        let what = match self {
            Denial::Stranger => return reply::error(out, "NOAUTH Authentication required."),
            Denial::Command(name) => format!("run the '{name}' command"),
            Denial::Key(_) => "access one of the keys used as arguments".to_owned(),
        };
        reply::error(out, &format!("NOPERM this user has no permissions to {what}"));
    }
}

impl Users {
    /// Checks a request of a user.
    ///
    /// # Errors
    /// If it must not be executed.
    pub fn check<'a>(&self, id: UserId, attempt: Attempt<'a>) -> Result<(), Denial<'a>> {
        let Attempt { name, categories, keys, writes, arguments } = attempt;
        let user = self.get(id).ok_or(Denial::Stranger)?;
        let operates = id == UserId::OPERATOR && categories.meets(ADMIN);
        if !operates && !user.may_run(name, categories, arguments.clone().shift()) {
            return Err(Denial::Command(name));
        }
        let mut keys = keys.named(arguments);
        keys.find(|key| !user.may_access(key, writes)).map_or(Ok(()), |key| Err(Denial::Key(key)))
    }
}

impl View<'_> {
    /// Checks a command for the user of this scope. `arguments` are those after its name.
    #[inline]
    pub(crate) fn check<'a>(
        self,
        command: &Command,
        arguments: &Arguments<'a>,
    ) -> Result<(), Denial<'a>> {
        if self.store.users.are_initial() {
            return Ok(());
        }
        self.store.users.check(self.scope.user, Attempt::of(command, arguments.clone()))
    }

    pub(crate) fn may_read_any_key(self) -> bool {
        let users = &self.store.users;
        users.are_initial()
            || users.get(self.scope.user).is_some_and(|user| user.may_read_any_key())
    }

    /// Checks a query for the versions of keys. A backup begins with one, so operators may always ask.
    pub(crate) fn check_watch(self, arguments: Arguments<'_>) -> Result<(), Denial<'_>> {
        if self.store.users.are_initial() || self.scope.user == UserId::OPERATOR {
            return Ok(());
        }
        let categories = TRANSACTION.and(FAST);
        let attempt =
            Attempt { name: "watch", categories, keys: Keys::All, writes: false, arguments };
        self.store.users.check(self.scope.user, attempt)
    }

    /// Checks all of a transaction beforehand, so that a user who has lost a right gets no part of it.
    pub(crate) fn check_all<'a>(self, transaction: &Transaction<'a>) -> Result<(), Denial<'a>> {
        if self.store.users.are_initial() {
            return Ok(());
        }
        let user = self.store.users.get(self.scope.user).ok_or(Denial::Stranger)?;
        if let Some(key) = transaction.watched().find(|key| !user.may_access(key, false)) {
            return Err(Denial::Key(key));
        }
        for mut request in transaction.commands().filter_map(Arguments::decode) {
            let scope = Scope::take(&mut request).unwrap_or_default();
            if let Ok((command, arguments)) = commands::resolve(request, self.store.level) {
                View { scope, ..self }.check(command, &arguments)?;
            }
        }
        Ok(())
    }
}
