//! `ACL SETUSER` and `ACL DELUSER`. The server answers the other subcommands.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::Level;

use crate::commands::row::Price::Forbidden;
use crate::commands::row::{Call, NINTH, Row, container, row};
use crate::keyspace::store::Store;
use crate::keyspace::work_costs::STEPS_PER_UNIT;
use crate::protocol::categories::ADMIN;
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::NO_KEYS;
use crate::protocol::reply;
use crate::protocol::user_id::UserId;
use crate::users::access_policy::revocation::PasswordRules;
use crate::users::node_passwords::{FORGET, KEEP, REVOKE};
use crate::users::registry::{DEFAULT_NAME, Users};
use crate::users::rule::{self, Rule};
use crate::users::user::User;

pub const COMMANDS: &[Row] = &[container("acl", NINTH, &[ADMIN], ACL)];

#[rustfmt::skip]
const ACL: &[Row] = &[
    row("acl|setuser", -3, NINTH, &[ADMIN], NO_KEYS, Forbidden, "K on +@read")
        .grows(setuser),
    row("acl|deluser", -3, NINTH, &[ADMIN], NO_KEYS, Forbidden, "K")
        .writes(deluser),
];

/// Maximum size of all users when they are encoded, in bytes.
const MAX_USERS_BYTES: usize = 1 << 20;

fn setuser(store: &mut Store, call: &mut Call) -> Result {
    let name = call.shift();
    rule::check_name(name)?;
    let mut users = next_version(store);
    let (id, mut user) = match store.state.users.named(name) {
        Some((id, user)) => (id, user.clone()),
        None => {
            users.last = UserId(users.last.0.checked_add(1).ok_or("ERR too many users were made")?);
            (users.last, User::new(name))
        }
    };
    let has_node_passwords = name == DEFAULT_NAME && store.state.level >= Level::FOURTEENTH;
    let policy = users.policy.take_if(|it| has_node_passwords && it.is_agreed());
    let (before, mut rules) = (user.passwords.clone(), PasswordRules::default());
    for word in &mut call.arguments {
        if policy.is_some() && [KEEP, REVOKE, FORGET].contains(&word) {
            rules.keeps_node_password |= word == KEEP;
            continue;
        }
        if has_node_passwords && users.node_passwords.change(word) {
            continue;
        }
        let changed = Rule::parse(word, store.state.level).and_then(|rule| match &policy {
            Some(policy) if rules.note(&rule, &user, policy) => Ok(()),
            _ => user.change(rule),
        });
        changed.map_err(|reason| rule::refusal(word, reason))?;
    }
    if let Some(mut policy) = policy {
        rules.finish(&before, &user, (&mut policy, &mut users.node_passwords));
        users.policy = Some(policy);
    }
    users.all.insert(id, Arc::new(user));
    let size = users.encode().map_or(0, |bytes| bytes.len());
    store.view().charge(size);
    if size > MAX_USERS_BYTES {
        return Err(Error::over_limit("ERR the rules of all users would exceed 1 MiB"));
    }
    store.set_users(users);
    reply::ok(call.reply);
    Ok(())
}

fn deluser(store: &mut Store, call: &mut Call) -> Result {
    let names: BTreeSet<&[u8]> = call.arguments.by_ref().collect();
    if names.contains(DEFAULT_NAME) {
        return Err("ERR The 'default' user cannot be removed".into());
    }
    let mut users = next_version(store);
    users.all.retain(|_, user| !names.contains(&user.name[..]));
    let removed = store.state.users.all.len() - users.all.len();
    if removed > 0 {
        store.set_users(users);
    }
    reply::count(call.reply, removed);
    Ok(())
}

fn next_version(store: &Store) -> Users {
    store.view().charge(store.state.users.all.len() * STEPS_PER_UNIT);
    Users {
        version: store.state.users.version.saturating_add(1),
        ..Users::clone(&store.state.users)
    }
}
