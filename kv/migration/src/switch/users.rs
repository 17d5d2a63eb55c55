//! Migrates users during a switch. Before anything is changed, must refuse a user that cannot be
//! created, and a destination that would protect the data less.

use anyhow::{Context, bail};
use client::Client;
use console::logging::say;

use super::Options;
use super::operator::Operator;
use crate::access_comparison::AccessComparison;
use crate::acl_translation::{self, AclUser};
use crate::quoting::quote_word;
use crate::requests;

/// Returns the users to migrate, translated for the destination. `default` comes last.
pub fn choose(
    access: &mut AccessComparison,
    options: &Options,
    operator: &Operator,
) -> anyhow::Result<Vec<AclUser>> {
    let mut accounts = match access.missing() {
        Err(error) if !options.users => {
            say(&format!("Users are not migrated, since {error}"));
            Vec::new()
        }
        listed => listed?,
    };
    if access.to.is_ours
        && access.to.requires_password
        && accounts.pop_if(|account| account.would_refuse_backups()).is_some()
    {
        say(acl_translation::DEFAULT_WOULD_REFUSE_BACKUPS);
    }
    // Validate before prompting, since an idle connection may be closed meanwhile.
    let outcomes = access.validate_users(&mut accounts);
    access.differences().iter().for_each(|text| say(text));
    let (new, names) = (access.to.client.address(), acl_translation::names(&accounts));
    let lack = format!("{new} lacks the users {names}.");
    if !accounts.is_empty() && !options.users {
        if operator.assumes_yes {
            say(&format!("{lack} --users would migrate them."));
        }
        let question = format!("{lack} Migrate them, with their passwords and permissions?");
        if operator.assumes_yes || !operator.ask(&question)? {
            return Ok(Vec::new());
        }
    }
    for outcome in outcomes {
        outcome?.iter().for_each(|text| say(text));
    }
    Ok(accounts)
}

/// Fails if the destination, with these users added, protects the data less, and no flag allows it.
pub fn check_protection(
    access: &AccessComparison,
    added: &[AclUser],
    options: &Options,
) -> anyhow::Result<()> {
    let weaknesses = access.lost_protections(added);
    weaknesses.iter().for_each(|text| say(text));
    if !weaknesses.is_empty() && !options.allow_less_protection {
        bail!(
            "the data would be less protected at {}; correct that, or use --allow-less-protection",
            access.to.client.address()
        );
    }
    Ok(())
}

/// Creates users at the destination.
pub fn create(
    accounts: &[AclUser],
    connect: impl FnOnce() -> anyhow::Result<Client>,
) -> anyhow::Result<()> {
    let Some(last) = accounts.last() else { return Ok(()) };
    let mut new = connect()?;
    for account in accounts {
        let created = requests::ask(&mut new, account.request());
        created.with_context(|| format!("user {}", quote_word(&account.name)))?;
    }
    say(&format!("{} now has the users {}.", new.address(), acl_translation::names(accounts)));
    if last.is_default() && !last.needs_no_password() {
        say("Clients and raft itself have to log in there now.");
    }
    Ok(())
}
