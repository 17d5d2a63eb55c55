//! A user of any supported server, and the translation of its rules for another. Must never leave
//! out a rule that would restrict the user there.

use client::{Client, Reply};
use messages::Level;
use store::arguments::{self, Arguments};
use store::rows::{self, NO_KEYS};
use store::scope::DATABASES;
use store::users::rule::UNKNOWN_NAME;
use store::users::user::User;
use store::users::{Claim, DEFAULT_NAME, Permissions};

use crate::dry_run_store::Rehearsal;
use crate::inventory;
use crate::quoting::shown;
use crate::requests::{self, Request, bytes, items, request};

/// Commands that Redis 7 has moved: their categories in Redis 6, and those that have changed.
const MOVED: [(&str, &str, &str); 3] = [
    ("select readonly readwrite asking", "@keyspace @fast", "@keyspace @connection"),
    ("wait", "@keyspace @slow", "@keyspace @connection @blocking"),
    ("role", "@dangerous @fast", "@admin"),
];

/// A user.
#[derive(Clone)]
pub struct Account {
    pub name: Vec<u8>,
    /// Split at blanks, also within selectors.
    pub rules: Vec<Vec<u8>>,
}

/// Returns their names, for a sentence.
pub fn names(accounts: &[Account]) -> String {
    Vec::from_iter(accounts.iter().map(|account| shown(&account.name))).join(", ")
}

/// Returns the users of a server, with `default` as the last.
pub fn list(client: &mut Client) -> anyhow::Result<Vec<Account>> {
    let is_of_redis_6 = inventory::release(&requests::info(client, "server")?) < (7, 0);
    let lines = requests::ask(client, request!["ACL", "LIST"])?;
    let mut all = Vec::from_iter(items(&lines).iter().filter_map(|it| Account::read(bytes(it))));
    if is_of_redis_6 {
        all.iter_mut().for_each(Account::keep_meaning_of_redis_6);
    }
    all.sort_by_key(Account::is_default);
    Ok(all)
}

/// Lets a server check rules, and changes nothing: it names the first invalid one, and the last is.
pub fn dry_run(client: &mut Client, rules: &[Vec<u8>]) -> anyhow::Result<()> {
    const LAST: &str = "end-of-dry-run";
    let request = [request!["ACL", "SETUSER", "dry-run"], rules.to_vec(), request![LAST]].concat();
    requests::send(client, std::slice::from_ref(&request))?;
    match requests::receive(client, 1)?.remove(0) {
        Reply::Error(error) if error.contains(&format!("modifier '{LAST}'")) => Ok(()),
        Reply::Error(error) => Err(requests::refusal(client, &request, &error)),
        _ => anyhow::bail!("{} does not validate ACL rules", client.address()),
    }
}

/// Returns whether the rules of a server cannot name this command or `@category`.
pub fn is_unknown_at(client: &mut Client, name: &[u8]) -> bool {
    dry_run(client, &[[b"+", name].concat()]).is_err_and(|it| it.to_string().contains(UNKNOWN_NAME))
}

/// Like [`is_unknown_at`], for this program.
pub fn is_unknown_here(name: &[u8]) -> bool {
    let request = arguments::encode([&b"ACL"[..], b"SETUSER", b"any", &[b"+", name].concat()]);
    redis_server::users_for_the_log(&request)
        .is_err_and(|reply| String::from_utf8_lossy(&reply).contains(UNKNOWN_NAME))
}

/// Returns whether this is a rule of Valkey that allows every database that we have.
fn allows_all_databases(rule: &[u8]) -> bool {
    let rule = String::from_utf8_lossy(rule).to_lowercase();
    let has_all =
        |list: &str| (0..DATABASES).all(|ours| list.split(',').any(|it| it.parse() == Ok(ours)));
    rule == "alldbs" || rule.strip_prefix("db=").is_some_and(has_all)
}

impl Account {
    /// Reads a line of the form `user NAME RULE ...`.
    pub fn read(line: &[u8]) -> Option<Account> {
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        words.next().filter(|word| word == b"user")?;
        Some(Account { name: words.next()?.into(), rules: words.map(Vec::from).collect() })
    }

    pub fn is_default(&self) -> bool {
        self.name == DEFAULT_NAME
    }

    pub fn has(&self, rule: &str) -> bool {
        self.rules.iter().any(|own| own.eq_ignore_ascii_case(rule.as_bytes()))
    }

    fn beginning(&self, start: &'static str) -> impl Iterator<Item = &Vec<u8>> {
        self.rules.iter().filter(move |rule| rule.starts_with(start.as_bytes()))
    }

    /// Returns whether anybody can log in as this user.
    pub fn needs_no_password(&self) -> bool {
        self.has("on") && self.has("nopass")
    }

    /// Returns whether this is the user that a new server has.
    pub fn is_initial(&self) -> bool {
        self.is_default()
            && ["on", "nopass", "~*", "&*", "+@all"].iter().all(|rule| self.has(rule))
            && self.beginning("-").next().is_none()
            && !self.is_limited_to_databases()
    }

    pub fn is_limited_to_databases(&self) -> bool {
        self.has("resetdbs") || self.beginning("db=").any(|rule| !allows_all_databases(rule))
    }

    pub fn has_passwords_of(&self, other: &Account) -> bool {
        other.beginning("#").all(|hash| self.rules.contains(hash))
    }

    pub fn names_channels(&self) -> bool {
        self.has("allchannels") || self.has("resetchannels") || self.beginning("&").next().is_some()
    }

    /// Adds the rules that Redis 6 implies: all channels, and the categories that commands had.
    pub fn keep_meaning_of_redis_6(&mut self) {
        let lower = |rule: &Vec<u8>| match &*String::from_utf8_lossy(rule).to_lowercase() {
            "allcommands" => "+@all".to_owned(),
            "nocommands" | "reset" => "-@all".to_owned(),
            other => other.to_owned(),
        };
        let rules = Vec::from_iter(self.rules.iter().map(lower));
        let is_about = |rule: &str, names: &str| {
            names.split(' ').any(|name| rule.strip_prefix(['+', '-']) == Some(name))
        };
        for (commands, categories, changed) in MOVED {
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
        if !self.names_channels() {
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
                    omitted.push(shown(rule));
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
            let (name, omitted) = (shown(&self.name), omitted.join(" "));
            format!(
                "User {name} loses rules for commands that the destination does not support: \
                 {omitted}."
            )
        })
    }

    /// Returns the request that makes this user.
    pub fn request(&self) -> Request {
        [request!["ACL", "SETUSER", self.name, "reset"], self.rules.clone()].concat()
    }

    /// Returns whether this user may have a command on data, a key or a channel that the other
    /// lacks. Servers list equal permissions in different words, so the rules are evaluated.
    pub fn exceeds(&self, other: &Account) -> bool {
        let mut rehearsal = Rehearsal::at(Level::NEWEST);
        for (name, account) in [(b"0", self), (b"1", other)] {
            let mut account = Account { name: name.into(), ..account.clone() };
            account.translate(is_unknown_here);
            let _ = rehearsal.user(&account.request()); // fails for restrictions that we lack
        }
        let users = rehearsal.users();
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
                let claim = Claim::new(row.name, row.categories(), &NO_KEYS, Arguments::none());
                users.admit(id, claim.clone()).is_ok() && users.admit(other_id, claim).is_err()
            })
    }
}
