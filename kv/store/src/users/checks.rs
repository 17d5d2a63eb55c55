//! Decides whether a user may have a request executed.

use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{ADMIN, Categories, PUBSUB};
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
        match self {
            Denial::Stranger => Refusal::Stranger,
            Denial::Command(name) => Refusal::Command(name),
            Denial::Key(key) => Refusal::Key(key),
        }
        .put(out);
    }
}

/// A [`Denial`], which is released and can get no further variant, or the lack of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal<'a> {
    /// The client has to log in, or its user was deleted.
    Stranger,
    /// The user may not run this command.
    Command(&'static str),
    /// The user may not access this key.
    Key(&'a [u8]),
    /// The user may not use this channel or pattern.
    Channel(&'a [u8]),
}

impl Refusal<'_> {
    /// Appends the error.
    pub fn put(self, out: &mut Vec<u8>) {
        reply::error_bytes(out, self.error().text());
    }

    pub(crate) fn error(self) -> Error {
        let what = match self {
            Refusal::Stranger => return "NOAUTH Authentication required.".into(),
            Refusal::Command(name) => format!("run the '{name}' command"),
            Refusal::Key(_) => "access one of the keys used as arguments".to_owned(),
            Refusal::Channel(_) => "access one of the channels used as arguments".to_owned(),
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
        self.admit(id, attempt).map_err(|refusal| match refusal {
            Refusal::Stranger => Denial::Stranger,
            Refusal::Command(name) => Denial::Command(name),
            Refusal::Key(name) | Refusal::Channel(name) => Denial::Key(name),
        })
    }

    /// Like [`check`](Users::check), and tells channels from keys.
    #[doc(hidden)]
    pub fn admit<'a>(&self, id: UserId, attempt: Attempt<'a>) -> Result<(), Refusal<'a>> {
        let Attempt { name, categories, keys, writes, arguments } = attempt;
        let user = self.get(id).ok_or(Refusal::Stranger)?;
        let operates = id == UserId::OPERATOR && categories.meets(ADMIN);
        if !operates && !user.may_run(name, categories, arguments.clone().shift()) {
            return Err(Refusal::Command(name));
        }
        if categories.meets(PUBSUB) {
            let count = match name {
                "publish" | "spublish" => 1,
                "subscribe" | "psubscribe" | "ssubscribe" => arguments.len(),
                _ => 0,
            };
            let lacking =
                arguments.take(count).find(|each| !user.may_use(each, name == "psubscribe"));
            return lacking.map_or(Ok(()), |channel| Err(Refusal::Channel(channel)));
        }
        let mut keys = keys.named(arguments);
        keys.find(|key| !user.may_access(key, writes)).map_or(Ok(()), |key| Err(Refusal::Key(key)))
    }
}
