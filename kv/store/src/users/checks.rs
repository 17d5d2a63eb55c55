//! Decides whether a user is allowed to run a request.

use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{ADMIN, Categories, PUBSUB, WRITE};
use crate::protocol::error::Error;
use crate::protocol::key_uses::KeyUses;
use crate::protocol::keys::Keys;
use crate::protocol::reply;
use crate::protocol::user_id::UserId;
use crate::users::permissions::Permissions;
use crate::users::registry::Users;
use crate::users::rule::Access;

/// A request, as far as permissions depend on it: its command, and the access that its keys need.
#[derive(Clone, Debug)]
pub struct AccessRequest<'a> {
    /// The name of the command or subcommand.
    pub name: &'static str,
    /// The arguments after the name.
    pub arguments: Arguments<'a>,
    categories: Categories,
    keys: Keys,
    /// The access needed for the first key, and for the other keys.
    needed: [Access; 2],
    also_writes: bool,
}

impl<'a> AccessRequest<'a> {
    /// Describes a request by the arguments after its name.
    pub fn new(
        name: &'static str,
        categories: Categories,
        keys: &KeyUses,
        arguments: Arguments<'a>,
    ) -> AccessRequest<'a> {
        let needed = keys.uses(arguments.clone()).map(Access::of);
        AccessRequest { name, arguments, categories, keys: keys.places, needed, also_writes: false }
    }

    /// Applies the rules from before level 10: every key needs read access, and also write access
    /// if the command writes.
    pub(crate) fn with_coarse_key_access(self, writes: bool) -> AccessRequest<'a> {
        AccessRequest { needed: [if writes { Access::BOTH } else { Access::READ }; 2], ..self }
    }

    /// Additionally requires permission for the `write` category. Adding that category to the
    /// command instead would allow it to every user who has only `+@write`.
    pub(crate) fn also_writing(self) -> AccessRequest<'a> {
        AccessRequest { also_writes: true, ..self }
    }

    /// Checks the request against one set of permissions. The error includes the position of the
    /// refused key or channel, or 0 for the command.
    fn check(
        &self,
        permissions: &Permissions,
        is_granted: bool,
    ) -> Result<(), (usize, Refusal<'a>)> {
        let AccessRequest { name, categories, keys, needed, .. } = *self;
        let arguments = self.arguments.clone();
        // Rules of the form `+command|word` are matched against this argument.
        let first = keys.within(arguments.clone()).shift();
        let may_run = |categories| permissions.may_run(name, categories, first);
        if !(is_granted || (may_run(categories) && (!self.also_writes || may_run(WRITE)))) {
            return Err((0, Refusal::Command(name)));
        }
        if categories.intersects(PUBSUB) {
            let count = match name {
                "publish" | "spublish" => 1,
                "subscribe" | "psubscribe" | "ssubscribe" => arguments.len(),
                _ => 0,
            };
            let mut channels = (1..).zip(arguments.take(count));
            let lacking =
                channels.find(|(_, each)| !permissions.may_use(each, name == "psubscribe"));
            return lacking.map_or(Ok(()), |(at, channel)| Err((at, Refusal::Channel(channel))));
        }
        let mut keys = (1..).zip(keys.named(arguments));
        let lacking =
            keys.find(|(at, key)| !permissions.may_access(key, needed[usize::from(*at > 1)]));
        lacking.map_or(Ok(()), |(at, key)| Err((at, Refusal::Key(key))))
    }
}

/// The reason why a request is not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal<'a> {
    /// The client has to log in, or its user was deleted.
    Unauthenticated,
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
            Refusal::Unauthenticated => return "NOAUTH Authentication required.".into(),
            Refusal::Command(name) => format!("run the '{name}' command"),
            Refusal::Key(_) => "access one of the keys used as arguments".to_owned(),
            Refusal::Channel(_) => "access one of the channels used as arguments".to_owned(),
        };
        format!("NOPERM this user has no permissions to {what}").into()
    }
}

impl Users {
    /// Returns whether a user may read a key, and so learn that it has changed.
    pub fn may_read(&self, id: UserId, key: &[u8]) -> bool {
        self.may_access(id, key, Access::READ)
    }

    /// Returns whether a user has any right to a key, which suffices for `EXISTS` or `LLEN`.
    pub fn may_inspect(&self, id: UserId, key: &[u8]) -> bool {
        self.may_access(id, key, Access::NONE)
    }

    fn may_access(&self, id: UserId, key: &[u8], needed: Access) -> bool {
        let allow = |permissions: &Permissions| permissions.may_access(key, needed);
        self.are_initial() || self.get(id).is_some_and(|user| user.permissions().any(allow))
    }

    /// Returns the rules that decide which keys a user may read.
    pub fn key_rules(&self, id: UserId) -> Vec<Vec<u8>> {
        self.get(id)
            .iter()
            .flat_map(|user| user.permissions())
            .flat_map(Permissions::key_rules)
            .collect()
    }

    /// Returns the number of changes so far.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Checks a request of a user.
    ///
    /// # Errors
    /// If it must not be executed. Of several selectors, the one that got furthest gives the
    /// reason.
    pub fn admit<'a>(&self, id: UserId, claim: AccessRequest<'a>) -> Result<(), Refusal<'a>> {
        self.check(id, claim, false)
    }

    /// Checks a request of the operator as levels below 14 do: by the rules of `default`, except
    /// that all of `@admin` is granted.
    pub(crate) fn admit_operator_as_default<'a>(
        &self,
        claim: AccessRequest<'a>,
    ) -> Result<(), Refusal<'a>> {
        let is_granted = claim.categories.intersects(ADMIN);
        self.check(UserId::DEFAULT, claim, is_granted)
    }

    fn check<'a>(
        &self,
        id: UserId,
        claim: AccessRequest<'a>,
        is_granted: bool,
    ) -> Result<(), Refusal<'a>> {
        let user = self.get(id).ok_or(Refusal::Unauthenticated)?;
        let mut furthest = (0, Refusal::Command(claim.name));
        for permissions in user.permissions() {
            match claim.check(permissions, is_granted) {
                Ok(()) => return Ok(()),
                Err(refused) if refused.0 > furthest.0 => furthest = refused,
                Err(_) => {}
            }
        }
        Err(furthest.1)
    }

    /// Returns whether one of the user's permission sets allows both this request and reading every
    /// key.
    pub(crate) fn allows_reading_any_key(&self, id: UserId, claim: &AccessRequest) -> bool {
        let allow = |permissions: &Permissions| {
            permissions.may_read_any_key() && claim.check(permissions, false).is_ok()
        };
        self.are_initial() || self.get(id).is_some_and(|user| user.permissions().any(allow))
    }
}
