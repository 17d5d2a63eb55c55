//! Who can get at the data before a switch and after it, in either direction: the users that have
//! to be carried over, and the protection that would be lost. Changes nothing.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use client::{Client, Reply};
use messages::Level;

use crate::acl_translation::{self, Account};
use crate::dry_run_store::Rehearsal;
use crate::inventory::Ours;
use crate::quoting::shown;
use crate::requests::{self, request};
use crate::source_server::{Server, TIMEOUT};

/// How one server protects its data.
pub struct Guard {
    pub client: Client,
    is_ours: bool,
    /// Whether clients have to log in. The password of a node shows in no list of users.
    pub asks_password: bool,
    pub requires_tls: bool,
    accounts: anyhow::Result<Vec<Account>>,
}

impl Guard {
    pub fn of_old(server: &Server) -> anyhow::Result<Guard> {
        let mut client = server.connect()?;
        let requires_tls =
            server.uses_tls() && server.setting(&mut client, "port")?.is_none_or(|it| it == "0");
        let (asks_password, accounts) =
            (server.asks_password()?, acl_translation::list(&mut client));
        Ok(Guard { client, is_ours: false, asks_password, requires_tls, accounts })
    }

    pub fn of_ours(ours: &Ours) -> anyhow::Result<Guard> {
        let (mut client, asks_password) = (ours.connect()?, ours.asks_password()?);
        let mut plain = Client::open_with(client.address(), TIMEOUT, |_, it| Ok(it.into()))?;
        requests::send(&mut plain, &[request!["PING"]])?;
        let reply = requests::receive(&mut plain, 1)?.remove(0);
        let requires_tls = matches!(reply, Reply::Error(it) if client::login::is_about_tls(&it));
        let accounts = acl_translation::list(&mut client);
        Ok(Guard { client, is_ours: true, asks_password, requires_tls, accounts })
    }

    fn accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().flatten()
    }

    fn namesake(&self, of: &Account) -> Option<&Account> {
        self.accounts().find(|account| account.name == of.name)
    }
}

/// The server that has the data, and the one that takes over.
pub struct Access {
    pub from: Guard,
    pub to: Guard,
}

impl Access {
    /// Returns the users that the destination lacks. `default` is the last, and only among them if
    /// it is still unchanged there.
    pub fn missing(&self) -> anyhow::Result<Vec<Account>> {
        if let (Err(error), _) | (_, Err(error)) = (&self.from.accounts, &self.to.accounts) {
            bail!("the users cannot be listed: {error}");
        }
        let is_missing = |account: &&Account| {
            !account.is_initial() && self.to.namesake(account).is_none_or(Account::is_initial)
        };
        Ok(self.from.accounts().filter(is_missing).cloned().collect())
    }

    /// Translates users for the destination, and lets it check them. For each, returns what its
    /// rules lose, or why it cannot be created.
    pub fn rehearse(&mut self, accounts: &mut [Account]) -> Vec<anyhow::Result<Option<String>>> {
        let (mut unknown, mut rehearsal) = (BTreeMap::new(), Rehearsal::at(Level::NEWEST));
        // They count for the size of all users.
        self.to.accounts().for_each(|present| drop(rehearsal.user(&present.request())));
        let Guard { client, is_ours, .. } = &mut self.to;
        let mut check = |account: &mut Account| {
            let omitted = account.translate(|name| {
                *unknown
                    .entry(name.to_vec())
                    .or_insert_with(|| acl_translation::is_unknown_at(client, name))
            });
            if account.is_limited_to_databases() {
                bail!(
                    "it is limited to some databases, and the cluster does not support such rules"
                );
            }
            acl_translation::dry_run(client, &account.request()[3..])?;
            if *is_ours {
                rehearsal.user(&account.request()).map_err(|why| anyhow!(why))?;
            }
            Ok(omitted)
        };
        let advice = "Change its rules, or create it at the destination yourself";
        let each = accounts.iter_mut().map(|account| {
            let checked = check(account).map_err(|why| anyhow!("{why}. {advice}"));
            checked.with_context(|| format!("User {} cannot be migrated", shown(&account.name)))
        });
        each.collect()
    }

    /// Returns a sentence for each way in which the destination, with these users added, protects
    /// the data less.
    pub fn weaknesses(&self, added: &[Account]) -> Vec<String> {
        let (Access { from, to }, mut all) = (self, Vec::new());
        let (old, new) = (from.client.address(), to.client.address());
        let default = added.last().filter(|account| account.is_default());
        if from.asks_password && !to.asks_password && default.is_none_or(Account::needs_no_password)
        {
            all.push(format!("{old} requires a password, and {new} does not."));
        }
        if from.requires_tls && !to.requires_tls {
            all.push(format!("{old} requires TLS, and {new} does not."));
        }
        if !from.asks_password && from.accounts().any(Account::is_initial) {
            return all;
        }
        for account in to.accounts().filter(|account| account.has("on")) {
            let before = from.namesake(account);
            let how = match before {
                _ if account.is_default() && default.is_some() => continue,
                _ if !account.is_default()
                    && account.needs_no_password()
                    && !before.is_some_and(Account::needs_no_password) =>
                {
                    "can log in without a password"
                }
                // Its password, checked above, is that of the operator.
                Some(before) if before.is_default() && !before.has("on") => continue,
                Some(before) if !before.has("on") => "is enabled",
                Some(before) if account.exceeds(before) => "has additional permissions",
                _ => continue,
            };
            all.push(format!("User {} {how} at {new}, unlike at {old}.", shown(&account.name)));
        }
        all
    }

    /// Returns a sentence for each user that the destination has already, and that clients will
    /// find changed.
    pub fn differences(&self) -> Vec<String> {
        let kept = self.to.accounts().filter(|it| !it.is_initial() && self.from.accounts.is_ok());
        let each = kept.filter_map(|account| {
            let how = match self.from.namesake(account) {
                None => "exists only",
                Some(old) if !account.has_passwords_of(old) || !old.has_passwords_of(account) => {
                    "has different passwords"
                }
                Some(old) if old.exceeds(account) || (old.has("on") && !account.has("on")) => {
                    "has fewer permissions"
                }
                Some(_) => return None,
            };
            let (name, new) = (shown(&account.name), self.to.client.address());
            Some(format!("User {name} {how} at {new}, and is left unchanged there."))
        });
        each.collect()
    }
}
