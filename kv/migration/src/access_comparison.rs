//! Compares who can access the data on each side of a migration, in either direction: which users
//! must be migrated, and which protection would be lost. Changes nothing.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail};
use client::{Client, Reply};
use console::exit;
use messages::Level;

use crate::acl_translation::{self, AclUser};
use crate::dry_run_store::DryRunStore;
use crate::inventory::RaftCluster;
use crate::quoting::quote_word;
use crate::requests::{self, request};
use crate::source_server::{Server, TIMEOUT};

/// How one server protects its data: its password, TLS and users.
pub struct Protection {
    pub client: Client,
    pub is_ours: bool,
    /// Whether clients have to log in. This is checked separately, since a node's password appears
    /// in no list of users.
    pub requires_password: bool,
    pub requires_tls: bool,
    accounts: anyhow::Result<Vec<AclUser>>,
}

impl Protection {
    pub fn of_old_server(server: &Server) -> anyhow::Result<Protection> {
        let mut client = server.connect()?;
        let requires_tls =
            server.uses_tls() && server.setting(&mut client, "port")?.is_none_or(|it| it == "0");
        let (requires_password, accounts) =
            (server.requires_password()?, acl_translation::list(&mut client));
        Ok(Protection { client, is_ours: false, requires_password, requires_tls, accounts })
    }

    pub fn of_cluster(ours: &RaftCluster) -> anyhow::Result<Protection> {
        let (mut client, requires_password) = (ours.connect()?, ours.requires_password()?);
        let mut plain = Client::open_with(client.address(), TIMEOUT, |_, it| Ok(it.into()))?;
        requests::send(&mut plain, &[request!["PING"]])?;
        let reply = requests::receive(&mut plain, 1)?.remove(0);
        let requires_tls = matches!(reply, Reply::Error(it) if client::login::is_about_tls(&it));
        let accounts = acl_translation::list(&mut client);
        Ok(Protection { client, is_ours: true, requires_password, requires_tls, accounts })
    }

    fn accounts(&self) -> impl Iterator<Item = &AclUser> {
        self.accounts.iter().flatten()
    }

    fn user_with_same_name(&self, of: &AclUser) -> Option<&AclUser> {
        self.accounts().find(|account| account.name == of.name)
    }
}

/// Returns a sentence for each way in which a copy in the cluster would be less protected than the
/// old server's data. Until the switch, the copy has none of the old server's users.
pub fn protection_gaps(server: &Server, ours: &RaftCluster) -> anyhow::Result<Vec<String>> {
    // Probe with a read, which unlike listing the users needs no admin permission. Only a rule for
    // all keys covers this key.
    let read = request!["GET", "\0raft follow\0"];
    let is_denied = |reply: &Reply| matches!(reply, Reply::Error(it) if it.starts_with("NOAUTH") || it.starts_with("NOPERM"));
    let is_restricted = match server.anonymous().connect() {
        Ok(mut stranger) => is_denied(&server.call(&mut stranger, &read)?),
        Err(failure) if failure.code() == exit::UNAVAILABLE => bail!(failure),
        Err(_) => true,
    };
    if !is_restricted && !server.uses_tls() {
        return Ok(Vec::new());
    }
    let access = AccessComparison {
        from: Protection::of_old_server(server)?,
        to: Protection::of_cluster(ours)?,
    };
    let mut all = Vec::from_iter(access.lost_tls());
    if is_restricted {
        if !is_denied(&ours.ask_anonymously(read)?) {
            let new = access.to.client.address();
            all.push(format!(
                "Clients can read all keys at {new} without a password, unlike at {server}. Set \
                 client.password on the nodes."
            ));
        }
        let others = access.to.accounts().filter(|account| !account.is_default());
        all.extend(others.filter_map(|account| access.gained_access(account)));
    }
    Ok(all)
}

/// The protection of the server that has the data, and of the one that takes over.
pub struct AccessComparison {
    pub from: Protection,
    pub to: Protection,
}

impl AccessComparison {
    /// Returns the users that the destination lacks. `default` comes last, and is included only if
    /// it is still unchanged at the destination.
    pub fn missing(&self) -> anyhow::Result<Vec<AclUser>> {
        if let (Err(error), _) | (_, Err(error)) = (&self.from.accounts, &self.to.accounts) {
            bail!("the users cannot be listed: {error}");
        }
        let is_missing = |account: &&AclUser| {
            !account.is_unmodified_default()
                && self.to.user_with_same_name(account).is_none_or(AclUser::is_unmodified_default)
        };
        Ok(self.from.accounts().filter(is_missing).cloned().collect())
    }

    /// Translates users for the destination, and has it validate them. For each, returns a sentence
    /// about omitted rules, or the reason why it cannot be created.
    pub fn validate_users(
        &mut self,
        accounts: &mut [AclUser],
    ) -> Vec<anyhow::Result<Option<String>>> {
        let (mut unknown, mut dry_run_store) =
            (BTreeMap::new(), DryRunStore::at_level(Level::NEWEST));
        // Existing users count towards the size limit of all users.
        self.to
            .accounts()
            .for_each(|present| drop(dry_run_store.apply_setuser(&present.request())));
        let Protection { client, is_ours, .. } = &mut self.to;
        let mut check = |account: &mut AclUser| {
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
            // The `reset` of `default` must not lock out the clients that use the nodes' password.
            if *is_ours && account.is_default() {
                account.rules.push(store::users::node_passwords::KEEP.to_vec());
            }
            acl_translation::dry_run(client, &account.request()[3..])?;
            if *is_ours {
                dry_run_store.apply_setuser(&account.request()).map_err(|why| anyhow!(why))?;
            }
            Ok(omitted)
        };
        let advice = "Change its rules, or create it at the destination yourself";
        let each = accounts.iter_mut().map(|account| {
            let checked = check(account).map_err(|why| anyhow!("{why}. {advice}"));
            checked
                .with_context(|| format!("User {} cannot be migrated", quote_word(&account.name)))
        });
        each.collect()
    }

    /// Returns a sentence for each way in which the destination, with these users added, protects
    /// the data less.
    pub fn lost_protections(&self, added: &[AclUser]) -> Vec<String> {
        let (AccessComparison { from, to }, mut all) = (self, Vec::new());
        let (old, new) = (from.client.address(), to.client.address());
        let default = added.last().filter(|account| account.is_default());
        if from.requires_password
            && !to.requires_password
            && default.is_none_or(AclUser::needs_no_password)
        {
            all.push(format!("{old} requires a password, and {new} does not."));
        }
        all.extend(self.lost_tls());
        if !from.requires_password && from.accounts().any(AclUser::is_unmodified_default) {
            return all;
        }
        let kept = to.accounts().filter(|account| !account.is_default() || default.is_none());
        all.extend(kept.filter_map(|account| self.gained_access(account)));
        all
    }

    fn lost_tls(&self) -> Option<String> {
        let (old, new) = (self.from.client.address(), self.to.client.address());
        (self.from.requires_tls && !self.to.requires_tls)
            .then(|| format!("{old} requires TLS, and {new} does not."))
    }

    /// Returns a sentence if a user of the destination can do more there than at the source.
    fn gained_access(&self, account: &AclUser) -> Option<String> {
        let before = self.from.user_with_same_name(account);
        let how = match before {
            _ if !account.has("on") => return None,
            _ if !account.is_default()
                && account.needs_no_password()
                && !before.is_some_and(AclUser::needs_no_password) =>
            {
                "can log in without a password"
            }
            // That user's password belongs to the operator, and is checked separately.
            Some(before) if before.is_default() && !before.has("on") => return None,
            Some(before) if !before.has("on") => "is enabled",
            Some(before) if account.exceeds(before) => "has additional permissions",
            _ => return None,
        };
        let (old, new) = (self.from.client.address(), self.to.client.address());
        Some(format!("User {} {how} at {new}, unlike at {old}.", quote_word(&account.name)))
    }

    /// Returns a sentence for each user that the destination has already, and that clients will
    /// find changed.
    pub fn differences(&self) -> Vec<String> {
        let kept = self
            .to
            .accounts()
            .filter(|it| !it.is_unmodified_default() && self.from.accounts.is_ok());
        let each = kept.filter_map(|account| {
            let how = match self.from.user_with_same_name(account) {
                None => "exists only",
                Some(old) if !account.has_passwords_of(old) || !old.has_passwords_of(account) => {
                    "has different passwords"
                }
                Some(old) if old.exceeds(account) || (old.has("on") && !account.has("on")) => {
                    "has fewer permissions"
                }
                Some(_) => return None,
            };
            let (name, new) = (quote_word(&account.name), self.to.client.address());
            Some(format!("User {name} {how} at {new}, and is left unchanged there."))
        });
        each.collect()
    }
}
