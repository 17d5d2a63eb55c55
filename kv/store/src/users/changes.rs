//! `ACL SETUSER` and `ACL DELUSER`. The server answers the other subcommands.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::Level;

use super::rule::{self, Rule};
use super::user::User;
use super::{DEFAULT_NAME, UserId, Users};
use crate::arguments::Arguments;
use crate::command::{Command, Handled, Keys, container, fallible, since, write};
use crate::{Store, reply};

pub(crate) const COMMANDS: &[Command] = &since(Level::EIGHTH, [container("acl", ACL)]);

const ACL: &[Command] = &since(
    Level::EIGHTH,
    [
        write("acl|setuser", -3, Keys::None, fallible!(setuser)),
        write("acl|deluser", -3, Keys::None, fallible!(deluser)),
    ],
);

/// Maximum size of all users when they are encoded, in bytes.
const MOST_BYTES: usize = 1 << 20;

impl Command {
    /// Returns whether the command changes users.
    pub fn changes_users(&self) -> bool {
        self.name.starts_with("acl|")
    }
}

fn setuser(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let name = arguments.shift();
    rule::check_name(name)?;
    let mut users = next_version(store);
    let (id, mut user) = match store.users.named(name) {
        Some((id, user)) => (id, user.clone()),
        None => {
            users.last = UserId(users.last.0.checked_add(1).ok_or("ERR too many users were made")?);
            (users.last, User::new(name))
        }
    };
    for word in arguments {
        if let Err(reason) = Rule::parse(word).and_then(|rule| user.change(rule)) {
            rule::refuse(word, reason, reply);
            return Ok(());
        }
    }
    users.all.insert(id, Arc::new(user));
    if users.encode().is_some_and(|bytes| bytes.len() > MOST_BYTES) {
        return Err("ERR the rules of all users would exceed 1 MiB");
    }
    store.set_users(users);
    reply::ok(reply);
    Ok(())
}

fn deluser(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let names: BTreeSet<&[u8]> = arguments.collect();
    if names.contains(DEFAULT_NAME) {
        return Err("ERR The 'default' user cannot be removed");
    }
    let mut users = next_version(store);
    users.all.retain(|_, user| !names.contains(&user.name[..]));
    let removed = store.users.all.len() - users.all.len();
    if removed > 0 {
        store.set_users(users);
    }
    reply::count(reply, removed);
    Ok(())
}

fn next_version(store: &Store) -> Users {
    Users { version: store.users.version.saturating_add(1), ..Users::clone(&store.users) }
}
