//! One user: passwords, and rights to commands and keys.

use crate::protocol::categories::Categories;
use crate::protocol::glob;
use crate::users::rule::{Grant, KeyPattern, PasswordHash, Rule};

/// Maximum number of passwords, patterns and rules for commands of one user.
const MOST_RULES: usize = 1000;

/// A user.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// The name.
    pub name: Vec<u8>,
    /// Whether the user can log in.
    pub is_on: bool,
    /// Whether every password is right.
    pub takes_any_password: bool,
    /// The passwords.
    pub passwords: Vec<PasswordHash>,
    keys: Vec<KeyPattern>,
    channels: Vec<Vec<u8>>,
    /// Whether a command is allowed that no grant names.
    all_commands: bool,
    /// The last one that names a command decides.
    grants: Vec<Grant>,
}

impl User {
    /// A user who may do nothing.
    pub(crate) fn new(name: &[u8]) -> User {
        User { name: name.into(), ..User::default() }
    }

    pub(crate) fn unrestricted(name: &[u8]) -> User {
        User {
            is_on: true,
            takes_any_password: true,
            keys: vec![KeyPattern { pattern: b"*".into(), may_write: true }],
            channels: vec![b"*".into()],
            all_commands: true,
            ..User::new(name)
        }
    }

    /// Applies a rule. After an error the user must not be used.
    pub(crate) fn change(&mut self, rule: Rule) -> Result<(), &'static str> {
        match rule {
            Rule::Nothing => {}
            Rule::Reset => *self = User::new(&self.name),
            Rule::On(is_on) => self.is_on = is_on,
            Rule::AnyPassword(any) => (self.takes_any_password, self.passwords) = (any, Vec::new()),
            Rule::AddPassword(hash) if self.passwords.contains(&hash) => {}
            Rule::AddPassword(hash) => {
                self.takes_any_password = false;
                self.passwords.push(hash);
            }
            Rule::RemovePassword(hash) => {
                let place = self.passwords.iter().position(|known| *known == hash);
                let missing = "The password you are trying to remove from the user does not exist";
                self.passwords.remove(place.ok_or(missing)?);
            }
            Rule::Keys(pattern) => self.add_keys(pattern)?,
            Rule::NoKeys => self.keys.clear(),
            Rule::Channels(pattern) => self.add_channels(pattern)?,
            Rule::NoChannels => self.channels.clear(),
            Rule::AllCommands(all) => (self.all_commands, self.grants) = (all, Vec::new()),
            Rule::Commands(grant) => self.add_grant(grant),
        }
        let count =
            self.passwords.len() + self.keys.len() + self.channels.len() + self.grants.len();
        if count > MOST_RULES { Err("A user has at most 1000 rules") } else { Ok(()) }
    }

    fn add_keys(&mut self, new: KeyPattern) -> Result<(), &'static str> {
        let is_all = |keys: &KeyPattern| keys.may_write && keys.pattern == b"*";
        if is_all(&new) {
            self.keys.clear();
        } else if self.keys.iter().any(is_all) {
            return Err(
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and \
                        does not have any effect. Try 'resetkeys' to start with an empty list of patterns",
            );
        }
        match self.keys.iter_mut().find(|known| known.pattern == new.pattern) {
            Some(known) => known.may_write |= new.may_write,
            None => self.keys.push(new),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: Vec<u8>) -> Result<(), &'static str> {
        if pattern == b"*" {
            self.channels.clear();
        } else if self.channels == [b"*"] {
            return Err(
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid \
                        and does not have any effect. Try 'resetchannels' to start with an empty list \
                        of channels",
            );
        }
        if !self.channels.contains(&pattern) {
            self.channels.push(pattern);
        }
        Ok(())
    }

    /// Also drops grants that have no effect any more, so that repeated changes do not add up.
    fn add_grant(&mut self, new: Grant) {
        self.grants.retain(|old| !is_within(&old.name, &new.name));
        self.grants.push(new);
        let idle = self.grants.iter().take_while(|grant| grant.allows == self.all_commands).count();
        self.grants.drain(..idle);
    }

    /// Returns whether the user may run a command whose first argument is `first`.
    pub(crate) fn may_run(&self, name: &str, categories: Categories, first: &[u8]) -> bool {
        let names_it = |grant: &&Grant| match grant.category {
            Some(category) => category.meets(categories),
            None => {
                let word = grant.name.strip_prefix(name).and_then(|rest| rest.strip_prefix('|'));
                is_within(name, &grant.name)
                    || word.is_some_and(|word| first.eq_ignore_ascii_case(word.as_bytes()))
            }
        };
        self.grants.iter().rfind(names_it).map_or(self.all_commands, |grant| grant.allows)
    }

    pub(crate) fn may_read_any_key(&self) -> bool {
        self.keys.iter().any(|keys| keys.pattern == b"*")
    }

    pub(crate) fn may_access(&self, key: &[u8], writes: bool) -> bool {
        let mut patterns = self.keys.iter().filter(|keys| keys.may_write || !writes);
        // As a pattern of `KEYS`, a star does not match the empty key.
        patterns.any(|keys| keys.pattern == b"*" || glob::matches(&keys.pattern, key))
    }

    /// Returns whether the user may use a channel. A pattern must be one of the user's own.
    #[doc(hidden)]
    pub fn may_use(&self, name: &[u8], is_pattern: bool) -> bool {
        let allows =
            |own: &Vec<u8>| if is_pattern { own == name } else { glob::matches(own, name) };
        self.channels == [b"*"] || self.channels.iter().any(allows)
    }

    /// Returns the rules that make this user of a new one.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules = self.flags();
        rules.extend(self.passwords.iter().map(|hash| [&b"#"[..], hash].concat()));
        rules.extend(self.key_rules());
        rules.extend((self.channels != [b"*"]).then(|| b"resetchannels".into()));
        [rules, self.channel_rules(), self.command_rules()].concat()
    }

    /// Returns the rules that say whether the user can log in, and without a password.
    pub fn flags(&self) -> Vec<Vec<u8>> {
        let state = if self.is_on { "on" } else { "off" };
        [state]
            .into_iter()
            .chain(self.takes_any_password.then_some("nopass"))
            .map(Vec::from)
            .collect()
    }

    /// Returns the rules for keys.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        let prefix = |keys: &KeyPattern| if keys.may_write { "~" } else { "%R~" };
        self.keys.iter().map(|keys| [prefix(keys).as_bytes(), &keys.pattern].concat()).collect()
    }

    /// Returns the rules for channels.
    pub fn channel_rules(&self) -> Vec<Vec<u8>> {
        self.channels.iter().map(|pattern| [&b"&"[..], pattern].concat()).collect()
    }

    /// Returns the rules for commands.
    pub fn command_rules(&self) -> Vec<Vec<u8>> {
        let grants = self.grants.iter().map(|grant| (grant.allows, &*grant.name));
        let all = [(self.all_commands, "@all")].into_iter().chain(grants);
        all.map(|(allows, name)| [if allows { "+" } else { "-" }, name].concat().into()).collect()
    }
}

/// Returns whether a name is `outer`, or that of one of its subcommands.
fn is_within(name: &str, outer: &str) -> bool {
    name.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
}
