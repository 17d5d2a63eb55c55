//! Carries users over in a switch. Must refuse, before anything is changed, a user that cannot be
//! created, and a destination that would protect the data less.

use anyhow::{Context, bail};
use client::Client;
use console::logging::say;

use super::Options;
use super::operator::User;
use crate::access_comparison::Access;
use crate::acl_translation::{self, Account};
use crate::quoting::shown;
use crate::requests;

/// Returns the users to carry over, translated for the destination. `default` is the last.
pub fn choose(access: &mut Access, options: &Options, user: &User) -> anyhow::Result<Vec<Account>> {
    let mut accounts = match access.missing() {
        Err(error) if !options.users => {
            say(&format!("Users are not migrated, since {error}"));
            Vec::new()
        }
        listed => listed?,
    };
    // Before the question, since an idle connection may be closed.
    let outcomes = access.rehearse(&mut accounts);
    access.differences().iter().for_each(|text| say(text));
    let (new, names) = (access.to.client.address(), acl_translation::names(&accounts));
    let lack = format!("{new} lacks the users {names}.");
    if !accounts.is_empty() && !options.users {
        if user.agrees {
            say(&format!("{lack} --users would migrate them."));
        }
        let question = format!("{lack} Migrate them, with their passwords and permissions?");
        if user.agrees || !user.ask(&question)? {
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
    access: &Access,
    added: &[Account],
    options: &Options,
) -> anyhow::Result<()> {
    let weaknesses = access.weaknesses(added);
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
    accounts: &[Account],
    connect: impl FnOnce() -> anyhow::Result<Client>,
) -> anyhow::Result<()> {
    let Some(last) = accounts.last() else { return Ok(()) };
    let mut new = connect()?;
    for account in accounts {
        let created = requests::ask(&mut new, account.request());
        created.with_context(|| format!("user {}", shown(&account.name)))?;
    }
    say(&format!("{} now has the users {}.", new.address(), acl_translation::names(accounts)));
    if last.is_default() && !last.needs_no_password() {
        say("Clients and raft itself have to log in there now.");
    }
    Ok(())
}
