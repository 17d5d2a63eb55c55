//! One user: passwords, and permissions for commands, keys and channels.

use crate::users::permissions::Permissions;
use crate::users::rule::{PasswordHash, Rule};

/// Maximum number of passwords, patterns, rules for commands and selectors of one user.
const MAX_RULES: usize = 1000;

/// A user.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// The name.
    pub name: Vec<u8>,
    /// Whether the user can log in.
    pub is_on: bool,
    /// Whether any password is accepted, as with `nopass`.
    pub takes_any_password: bool,
    /// The passwords.
    pub passwords: Vec<PasswordHash>,
    own: Permissions,
    selectors: Vec<Permissions>,
}

impl User {
    /// A user who may do nothing.
    pub(crate) fn new(name: &[u8]) -> User {
        User { name: name.into(), ..User::default() }
    }

    pub(crate) fn unrestricted(name: &[u8]) -> User {
        let own = Permissions::unrestricted();
        User { is_on: true, takes_any_password: true, own, ..User::new(name) }
    }

    /// Applies a word of `ACL SETUSER`. After an error the user must not be used.
    pub(crate) fn change(&mut self, rule: Rule) -> Result<(), &'static str> {
        self.apply(rule)?;
        let permissions: usize = self.permissions().map(Permissions::count).sum();
        let count = self.passwords.len() + self.selectors.len() + permissions;
        if count > MAX_RULES { Err("A user has at most 1000 rules") } else { Ok(()) }
    }

    fn apply(&mut self, rule: Rule) -> Result<(), &'static str> {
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
            Rule::Selector(rules) => {
                let mut selector = Permissions::default();
                rules.into_iter().try_for_each(|rule| selector.apply(rule))?;
                self.selectors.push(selector);
            }
            Rule::NoSelectors => self.selectors.clear(),
            of_permissions => self.own.apply(of_permissions)?,
        }
        Ok(())
    }

    /// Returns the user's own permissions, and then its selectors. One of them must allow a whole
    /// request.
    pub fn permissions(&self) -> impl Iterator<Item = &Permissions> {
        std::iter::once(&self.own).chain(&self.selectors)
    }

    /// Returns whether the user may use a channel. A channel pattern must equal one of the user's
    /// patterns.
    pub fn may_use(&self, name: &[u8], is_pattern: bool) -> bool {
        self.permissions().any(|permissions| permissions.may_use(name, is_pattern))
    }

    /// Returns the rules that turn a new user into this one.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules = self.flags();
        rules.extend(self.passwords.iter().map(|hash| [&b"#"[..], hash].concat()));
        rules.extend(self.own.rules());
        let in_parentheses =
            |permissions: &Permissions| [b"(", &permissions.rules().join(&b' ')[..], b")"].concat();
        rules.extend(self.selectors.iter().map(in_parentheses));
        rules
    }

    /// Returns the rules `on` or `off`, and `nopass` if it applies.
    pub fn flags(&self) -> Vec<Vec<u8>> {
        let state = if self.is_on { "on" } else { "off" };
        [state]
            .into_iter()
            .chain(self.takes_any_password.then_some("nopass"))
            .map(Vec::from)
            .collect()
    }

    /// Returns the rules for keys, without those of selectors.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        self.own.key_rules()
    }

    /// Returns the rules for channels, without those of selectors.
    pub fn channel_rules(&self) -> Vec<Vec<u8>> {
        self.own.channel_rules()
    }

    /// Returns the rules for commands, without those of selectors.
    pub fn command_rules(&self) -> Vec<Vec<u8>> {
        self.own.command_rules()
    }
}
