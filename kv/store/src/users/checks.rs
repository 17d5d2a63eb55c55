//! Decides whether a user may have a request executed.

use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{ADMIN, Categories};
use crate::protocol::error::Error;
use crate::protocol::keys::Keys;
use crate::protocol::reply;
use crate::protocol::user_id::UserId;
use crate::users::all::Users;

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

impl Denial<'_> {
    /// Appends the error.
    pub fn put(self, out: &mut Vec<u8>) {
        reply::error_bytes(out, self.error().text());
    }

    pub(crate) fn error(self) -> Error {
        let what = match self {
            Denial::Stranger => return "NOAUTH Authentication required.".into(),
            Denial::Command(name) => format!("run the '{name}' command"),
            Denial::Key(_) => "access one of the keys used as arguments".to_owned(),
        };
        format!("NOPERM this user has no permissions to {what}").into()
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
