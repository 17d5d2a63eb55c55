//! A set of permissions for commands, keys and channels that is checked as a unit. A user has its
//! own set, and one for each selector.

use crate::protocol::categories::Categories;
use crate::protocol::glob;
use crate::users::rule::{Access, Grant, KeyPattern, Rule, SYNTAX};

/// What a user, or one of its selectors, may do.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    keys: Vec<KeyPattern>,
    channels: Vec<Vec<u8>>,
    /// Whether commands that match no grant are allowed.
    all_commands: bool,
    /// The rules for commands. The last one that matches a command decides.
    grants: Vec<Grant>,
}

impl Permissions {
    pub(super) fn unrestricted() -> Permissions {
        Permissions {
            keys: vec![KeyPattern { pattern: b"*".into(), access: Access::BOTH }],
            channels: vec![b"*".into()],
            all_commands: true,
            grants: Vec::new(),
        }
    }

    /// Applies a rule about commands, keys or channels.
    pub(super) fn apply(&mut self, rule: Rule) -> Result<(), &'static str> {
        match rule {
            Rule::Keys(pattern) => self.add_keys(pattern)?,
            Rule::NoKeys => self.keys.clear(),
            Rule::Channels(pattern) => self.add_channels(pattern)?,
            Rule::NoChannels => self.channels.clear(),
            Rule::AllCommands(all) => (self.all_commands, self.grants) = (all, Vec::new()),
            Rule::Commands(grant) => self.add_grant(grant),
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    /// Returns the number of patterns and grants.
    pub(super) fn count(&self) -> usize {
        self.keys.len() + self.channels.len() + self.grants.len()
    }

    fn add_keys(&mut self, new: KeyPattern) -> Result<(), &'static str> {
        let is_all = |keys: &KeyPattern| keys.access == Access::BOTH && keys.pattern == b"*";
        if !is_all(&new) && self.keys.iter().any(is_all) {
            return Err(
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and \
                        does not have any effect. Try 'resetkeys' to start with an empty list of patterns",
            );
        }
        match self.keys.iter_mut().find(|known| known.pattern == new.pattern) {
            Some(known) => known.access = known.access.and(new.access),
            None => self.keys.push(new),
        }
        // This also covers `%R~* ~a %W~*`. Snapshots store the rules as text, and `~* ~a` would
        // fail to parse.
        if self.keys.iter().any(is_all) {
            self.keys.retain(is_all);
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

    /// Adds a grant, and drops those that no longer have an effect, so that repeated changes do not
    /// accumulate.
    fn add_grant(&mut self, new: Grant) {
        self.grants.retain(|old| !is_within(&old.name, &new.name));
        self.grants.push(new);
        let idle = self.grants.iter().take_while(|grant| grant.allows == self.all_commands).count();
        self.grants.drain(..idle);
    }

    /// Returns whether a command is allowed whose first argument is `first`.
    pub(crate) fn may_run(&self, name: &str, categories: Categories, first: &[u8]) -> bool {
        let names_it = |grant: &&Grant| match grant.category {
            Some(category) => category.intersects(categories),
            None => {
                let word = grant.name.strip_prefix(name).and_then(|rest| rest.strip_prefix('|'));
                is_within(name, &grant.name)
                    || word.is_some_and(|word| first.eq_ignore_ascii_case(word.as_bytes()))
            }
        };
        self.grants.iter().rfind(names_it).map_or(self.all_commands, |grant| grant.allows)
    }

    pub(super) fn may_read_any_key(&self) -> bool {
        self.keys.iter().any(|keys| keys.pattern == b"*" && keys.access.covers(Access::READ))
    }

    /// Returns whether a single pattern gives all the access that is needed to a key.
    pub(crate) fn may_access(&self, key: &[u8], needed: Access) -> bool {
        let mut patterns = self.keys.iter().filter(|keys| keys.access.covers(needed));
        // `*` needs a special case, because as a glob pattern it does not match the empty key.
        patterns.any(|keys| keys.pattern == b"*" || glob::matches(&keys.pattern, key))
    }

    pub(super) fn may_use(&self, name: &[u8], is_pattern: bool) -> bool {
        let allows =
            |own: &Vec<u8>| if is_pattern { own == name } else { glob::matches(own, name) };
        self.channels == [b"*"] || self.channels.iter().any(allows)
    }

    /// Returns the rules that give these permissions.
    pub(super) fn rules(&self) -> Vec<Vec<u8>> {
        let reset = Vec::from_iter((self.channels != [b"*"]).then(|| b"resetchannels".into()));
        [self.key_rules(), reset, self.channel_rules(), self.command_rules()].concat()
    }

    /// Returns the rules for keys.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        let prefix = |keys: &KeyPattern| match keys.access {
            Access::BOTH => "~",
            Access::READ => "%R~",
            _ => "%W~",
        };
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
