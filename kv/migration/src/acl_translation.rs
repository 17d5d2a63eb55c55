//! An ACL user of any supported server, and the translation of its rules for another server. Must
//! never omit a rule that would restrict the user there.

use client::{Client, Reply};
use messages::Level;
use store::arguments::{self, Arguments};
use store::categories::ADMIN;
use store::rows::{self, NO_KEYS};
use store::scope::DATABASES;
use store::users::rule::UNKNOWN_NAME;
use store::users::user::User;
use store::users::{AccessRequest, DEFAULT_NAME, Permissions};

use crate::dry_run_store::DryRunStore;
use crate::inventory;
use crate::quoting::quote_word;
use crate::requests::{self, Request, bytes, items, request};

/// Commands whose ACL categories changed in Redis 7: their names, their categories in Redis 6, and
/// the categories that they left or joined.
const RECATEGORIZED_COMMANDS: [(&str, &str, &str); 3] = [
    ("select readonly readwrite asking", "@keyspace @fast", "@keyspace @connection"),
    ("wait", "@keyspace @slow", "@keyspace @connection @blocking"),
    ("role", "@dangerous @fast", "@admin"),
];

/// The note for a `default` that was left out because it [would refuse backups](AclUser::would_refuse_backups).
pub const DEFAULT_WOULD_REFUSE_BACKUPS: &str = "The user default was left out, since backups and raft \
    status log in with its password. Give the cluster a secret, and then restrict default yourself.";

/// An ACL user, with its rules as text.
#[derive(Clone)]
pub struct AclUser {
    pub name: Vec<u8>,
    /// The rules, split at spaces, even within selectors.
    pub rules: Vec<Vec<u8>>,
}

/// Returns the users' names, quoted and separated by commas.
pub fn names(accounts: &[AclUser]) -> String {
    Vec::from_iter(accounts.iter().map(|account| quote_word(&account.name))).join(", ")
}

/// Returns the users of a server, with `default` as the last.
pub fn list(client: &mut Client) -> anyhow::Result<Vec<AclUser>> {
    let is_of_redis_6 = inventory::major_minor_version(&requests::info(client, "server")?) < (7, 0);
    let lines = requests::ask(client, request!["ACL", "LIST"])?;
    let mut all = Vec::from_iter(items(&lines).iter().filter_map(|it| AclUser::read(bytes(it))));
    if is_of_redis_6 {
        all.iter_mut().for_each(AclUser::add_implied_redis_6_rules);
    }
    all.sort_by_key(AclUser::is_default);
    Ok(all)
}

/// Has a server validate rules without applying them. It appends an invalid rule, and relies on the
/// server naming the first invalid one.
pub fn dry_run(client: &mut Client, rules: &[Vec<u8>]) -> anyhow::Result<()> {
    const INVALID_RULE: &str = "end-of-dry-run";
    let request =
        [request!["ACL", "SETUSER", "dry-run"], rules.to_vec(), request![INVALID_RULE]].concat();
    requests::send(client, std::slice::from_ref(&request))?;
    match requests::receive(client, 1)?.remove(0) {
        Reply::Error(error) if error.contains(&format!("modifier '{INVALID_RULE}'")) => Ok(()),
        Reply::Error(error) => Err(requests::refusal(client, &request, &error)),
        _ => anyhow::bail!("{} does not validate ACL rules", client.address()),
    }
}

/// Returns whether a server's ACL rules do not know this command or `@category`.
pub fn is_unknown_at(client: &mut Client, name: &[u8]) -> bool {
    dry_run(client, &[[b"+", name].concat()]).is_err_and(|it| it.to_string().contains(UNKNOWN_NAME))
}

/// Like [`is_unknown_at`], for this program.
pub fn is_unknown_here(name: &[u8]) -> bool {
    let request = arguments::encode([&b"ACL"[..], b"SETUSER", b"any", &[b"+", name].concat()]);
    redis_server::rewrite_acl_setuser(&request)
        .is_err_and(|reply| String::from_utf8_lossy(&reply).contains(UNKNOWN_NAME))
}

/// Returns whether this is a Valkey rule that allows every database that the cluster has.
fn allows_all_databases(rule: &[u8]) -> bool {
    let rule = String::from_utf8_lossy(rule).to_lowercase();
    let has_all =
        |list: &str| (0..DATABASES).all(|ours| list.split(',').any(|it| it.parse() == Ok(ours)));
    rule == "alldbs" || rule.strip_prefix("db=").is_some_and(has_all)
}

impl AclUser {
    /// Reads a line of the form `user NAME RULE ...`.
    pub fn read(line: &[u8]) -> Option<AclUser> {
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        words.next().filter(|word| word == b"user")?;
        Some(AclUser { name: words.next()?.into(), rules: words.map(Vec::from).collect() })
    }

    pub fn is_default(&self) -> bool {
        self.name == DEFAULT_NAME
    }

    pub fn has(&self, rule: &str) -> bool {
        self.rules.iter().any(|own| own.eq_ignore_ascii_case(rule.as_bytes()))
    }

    fn rules_starting_with(&self, start: &'static str) -> impl Iterator<Item = &Vec<u8>> {
        self.rules.iter().filter(move |rule| rule.starts_with(start.as_bytes()))
    }

    /// Returns whether anyone can log in as this user without a password.
    pub fn needs_no_password(&self) -> bool {
        self.has("on") && self.has("nopass")
    }

    /// Returns whether this is a `default` that would refuse the backups of a cluster, which log in
    /// with its password unless they have its secret.
    pub fn would_refuse_backups(&self) -> bool {
        if !self.is_default() || client::login::passwords().is_none() {
            return false;
        }
        let mut dry_run_store = DryRunStore::at_level(Level::NEWEST);
        let mut account = AclUser { name: b"0".into(), ..self.clone() };
        account.translate(is_unknown_here);
        let _ = dry_run_store.apply_setuser(&account.request()); // the caller reports invalid rules
        let users = dry_run_store.users();
        let claim = AccessRequest::new(
            "raft.backup|begin",
            ADMIN.with_implied(),
            &NO_KEYS,
            Arguments::none(),
        );
        users.named(b"0").is_some_and(|(id, user)| !user.is_on || users.admit(id, claim).is_err())
    }

    /// Returns whether this is the unmodified `default` user of a new server.
    pub fn is_unmodified_default(&self) -> bool {
        self.is_default()
            && ["on", "nopass", "~*", "&*", "+@all"].iter().all(|rule| self.has(rule))
            && self.rules_starting_with("-").next().is_none()
            && !self.is_limited_to_databases()
    }

    pub fn is_limited_to_databases(&self) -> bool {
        self.has("resetdbs")
            || self.rules_starting_with("db=").any(|rule| !allows_all_databases(rule))
    }

    pub fn has_passwords_of(&self, other: &AclUser) -> bool {
        other.rules_starting_with("#").all(|hash| self.rules.contains(hash))
    }

    pub fn has_channel_rules(&self) -> bool {
        self.has("allchannels")
            || self.has("resetchannels")
            || self.rules_starting_with("&").next().is_some()
    }

    /// Adds the rules that Redis 6 implies: all channels, and the categories that commands had.
    pub fn add_implied_redis_6_rules(&mut self) {
        let lower = |rule: &Vec<u8>| match &*String::from_utf8_lossy(rule).to_lowercase() {
            "allcommands" => "+@all".to_owned(),
            "nocommands" | "reset" => "-@all".to_owned(),
            other => other.to_owned(),
        };
        let rules = Vec::from_iter(self.rules.iter().map(lower));
        let is_about = |rule: &str, names: &str| {
            names.split(' ').any(|name| rule.strip_prefix(['+', '-']) == Some(name))
        };
        for (commands, categories, changed) in RECATEGORIZED_COMMANDS {
            for command in commands.split(' ') {
                let last = |names: &str| rules.iter().rposition(|rule| is_about(rule, names));
                let decisive = last(&format!("@all {command} {categories}"));
                if last(changed) < decisive.or(Some(0)) {
                    continue;
                }
                let sign = decisive.map_or("-", |at| &rules[at][..1]);
                self.rules.push(format!("{sign}{command}").into());
                let later = rules[decisive.unwrap_or(0)..].iter();
                let parts = later.filter(|rule| rule.starts_with(&format!("+{command}|")));
                self.rules.extend(parts.map(|rule| rule.clone().into_bytes()));
            }
        }
        if !self.has_channel_rules() {
            self.rules.push(b"&*".into());
        }
    }

    /// Removes the rules that would have no effect at a server that `lacks` some commands and
    /// categories. Returns a sentence that names them.
    pub fn translate(&mut self, mut lacks: impl FnMut(&[u8]) -> bool) -> Option<String> {
        let (mut omitted, mut is_in_selector) = (Vec::new(), false);
        for word in std::mem::take(&mut self.rules) {
            let opens = !is_in_selector && word.starts_with(b"(");
            let closes = (is_in_selector || opens) && word.ends_with(b")");
            is_in_selector = (is_in_selector || opens) && !closes;
            match &word[opens.into()..word.len() - usize::from(closes)] {
                // With a stray parenthesis, a selector was misread, and the user must be refused.
                rule @ [b'+' | b'-', name @ ..] if !name.ends_with(b")") && lacks(name) => {
                    omitted.push(quote_word(rule));
                }
                rule if allows_all_databases(rule) => {}
                _ => {
                    self.rules.push(word);
                    continue;
                }
            }
            self.rules.extend(opens.then(|| b"(".into()));
            if let Some(last) = self.rules.last_mut().filter(|_| closes) {
                last.push(b')');
            }
        }
        (!omitted.is_empty()).then(|| {
            let (name, omitted) = (quote_word(&self.name), omitted.join(" "));
            format!(
                "User {name} loses rules for commands that the destination does not support: \
                 {omitted}."
            )
        })
    }

    /// Returns the `ACL SETUSER` request that creates this user.
    pub fn request(&self) -> Request {
        [request!["ACL", "SETUSER", self.name, "reset"], self.rules.clone()].concat()
    }

    /// Returns whether this user may use a data command, a key or a channel that `other` may not.
    /// Servers spell equal permissions differently, so the rules are evaluated rather than
    /// compared.
    pub fn exceeds(&self, other: &AclUser) -> bool {
        let mut dry_run_store = DryRunStore::at_level(Level::NEWEST);
        for (name, account) in [(b"0", self), (b"1", other)] {
            let mut account = AclUser { name: name.into(), ..account.clone() };
            account.translate(is_unknown_here);
            let _ = dry_run_store.apply_setuser(&account.request()); // fails for restrictions that we lack
        }
        let users = dry_run_store.users();
        let Some((id, user)) = users.named(b"0") else { return false };
        let Some((other_id, other)) = users.named(b"1") else { return true };
        let has_more = |patterns: fn(&Permissions) -> Vec<Vec<u8>>, all: &[u8]| {
            let of = |user: &User| Vec::from_iter(user.permissions().flat_map(patterns));
            let others = of(other);
            of(user).iter().any(|own| others.iter().all(|it| it != own && it != all))
        };
        let mut commands = rows::runnable().filter(|row| !row.name.starts_with("raft."));
        has_more(Permissions::key_rules, b"~*")
            || has_more(Permissions::channel_rules, b"&*")
            || commands.any(|row| {
                let claim =
                    AccessRequest::new(row.name, row.categories(), &NO_KEYS, Arguments::none());
                users.admit(id, claim.clone()).is_ok() && users.admit(other_id, claim).is_err()
            })
    }
}
