//! The words of `ACL SETUSER`, as the log holds them: passwords are hashed already. Whether a
//! command exists is for the server to check, since versions of the program differ in that.

use messages::Level;

use crate::protocol::categories::Categories;
use crate::protocol::error::Error;
use crate::protocol::key_uses::KeyFlags;
use crate::protocol::reply;

/// The reason why a rule with an unknown name is refused.
pub const UNKNOWN_NAME: &str = "Unknown command or category name in ACL";
pub(super) const SYNTAX: &str = "Syntax error";

/// Maximum number of rules in one request, and so in one selector.
pub const MAX_RULE_WORDS: usize = 1024;

/// The SHA-256 of a password, in lower-case hexadecimal digits.
pub type PasswordHash = [u8; 64];

/// One change of a user: a word of `ACL SETUSER`.
#[derive(Clone, Debug)]
pub enum Rule {
    /// An empty word, or one about a feature that needs no setting here.
    Nothing,
    /// `reset`.
    Reset,
    /// `on` or `off`.
    On(bool),
    /// `nopass` or `resetpass`.
    AnyPassword(bool),
    /// `#hash`.
    AddPassword(PasswordHash),
    /// `!hash`.
    RemovePassword(PasswordHash),
    /// `~pattern`, `%R~pattern` or `%W~pattern`.
    Keys(KeyPattern),
    /// `resetkeys`.
    NoKeys,
    /// `&pattern`.
    Channels(Vec<u8>),
    /// `resetchannels`.
    NoChannels,
    /// `+@all` or `-@all`.
    AllCommands(bool),
    /// `+name` or `-name`.
    Commands(Grant),
    /// Rules in parentheses, each about commands, keys or channels.
    Selector(Vec<Rule>),
    /// `clearselectors`.
    NoSelectors,
}

/// Keys that a user may read, or write, or both.
#[derive(Clone, Debug)]
pub struct KeyPattern {
    pub(super) pattern: Vec<u8>,
    pub(super) access: Access,
}

/// What may be done with a key, or what a request would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    reads: bool,
    writes: bool,
}

impl Access {
    /// For commands that do not reveal the value, such as `EXISTS`. Any matching pattern allows
    /// them.
    pub const NONE: Access = Access { reads: false, writes: false };
    pub const READ: Access = Access { reads: true, writes: false };
    pub const WRITE: Access = Access { reads: false, writes: true };
    pub const BOTH: Access = Access { reads: true, writes: true };

    pub fn of(used: KeyFlags) -> Access {
        let writes = used.iter().any(|flag| matches!(*flag, "insert" | "update" | "delete"));
        Access { reads: used.contains(&"access"), writes }
    }

    pub fn and(self, other: Access) -> Access {
        Access { reads: self.reads || other.reads, writes: self.writes || other.writes }
    }

    pub fn covers(self, needed: Access) -> bool {
        self.and(needed) == self
    }
}

/// Commands that are allowed or forbidden.
#[derive(Clone, Debug)]
pub struct Grant {
    /// Whether they are allowed.
    pub allows: bool,
    /// `@category`, `command`, or `command|word` with a subcommand or first argument; in lower
    /// case.
    pub name: String,
    /// The category, if the name is one.
    pub category: Option<Categories>,
}

impl Rule {
    /// Parses a word by the rules of `level`. A selector is one word, with spaces between its
    /// rules.
    ///
    /// # Errors
    /// The reason why the word is not a valid rule.
    pub fn parse(word: &[u8], level: Level) -> Result<Rule, &'static str> {
        match word {
            [b'(', inner @ .., b')'] if level >= Level::TENTH => {
                let words = inner.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
                if words.clone().nth(MAX_RULE_WORDS).is_some() {
                    return Err("The selector has too many rules");
                }
                let of_permissions = |word| match Rule::parse_plain(word)? {
                    rule @ (Rule::Keys(_)
                    | Rule::NoKeys
                    | Rule::Channels(_)
                    | Rule::NoChannels
                    | Rule::AllCommands(_)
                    | Rule::Commands(_)) => Ok(rule),
                    _ => Err(SYNTAX),
                };
                words.map(of_permissions).collect::<Result<_, _>>().map(Rule::Selector)
            }
            _ if word.eq_ignore_ascii_case(b"clearselectors") => Ok(Rule::NoSelectors),
            // Sessions store replies, so level 9 must keep returning the errors that it originally
            // returned.
            [b'(', ..] if level < Level::TENTH => Err("Selectors are not supported"),
            _ => match Rule::parse_plain(word)? {
                Rule::Keys(keys) if keys.access == Access::WRITE && level < Level::TENTH => {
                    Err("Keys that may be written but not read are not supported")
                }
                rule => Ok(rule),
            },
        }
    }

    /// Parses a word that is not about selectors.
    fn parse_plain(word: &[u8]) -> Result<Rule, &'static str> {
        Ok(match &word.to_ascii_lowercase()[..] {
            b"" | b"sanitize-payload" | b"skip-sanitize-payload" => Rule::Nothing,
            b"reset" => Rule::Reset,
            b"on" => Rule::On(true),
            b"off" => Rule::On(false),
            b"nopass" => Rule::AnyPassword(true),
            b"resetpass" => Rule::AnyPassword(false),
            b"allkeys" => keys(b"~*")?,
            b"resetkeys" => Rule::NoKeys,
            b"allchannels" => Rule::Channels(b"*".into()),
            b"resetchannels" => Rule::NoChannels,
            b"allcommands" | b"+@all" => Rule::AllCommands(true),
            b"nocommands" | b"-@all" => Rule::AllCommands(false),
            [b'#', ..] => Rule::AddPassword(hash(&word[1..])?),
            [b'!', ..] => Rule::RemovePassword(hash(&word[1..])?),
            _ if !is_one_word(word) => return Err(SYNTAX),
            [b'~' | b'%', ..] => keys(word)?,
            [b'&', ..] => Rule::Channels(word[1..].into()),
            [sign @ (b'+' | b'-'), name @ ..] => commands(*sign == b'+', name)?,
            _ => return Err(SYNTAX),
        })
    }
}

/// Appends the error for a word that was refused.
pub fn refuse(word: &[u8], reason: &str, out: &mut Vec<u8>) {
    reply::error_bytes(out, refusal(word, reason).text());
}

pub(crate) fn refusal(word: &[u8], reason: &str) -> Error {
    let word = reply::quotable(word, 128);
    [b"ERR Error in ACL SETUSER modifier '", word, b"': ", reason.as_bytes()].concat().into()
}

/// Checks the name of a user.
///
/// # Errors
/// The text of Redis's error.
pub fn check_name(name: &[u8]) -> Result<(), &'static str> {
    is_one_word(name).then_some(()).ok_or("ERR Usernames can't contain spaces or null characters")
}

fn is_one_word(bytes: &[u8]) -> bool {
    !bytes.iter().any(|byte| matches!(byte, 0 | b'\t'..=b'\r' | b' '))
}

fn hash(digits: &[u8]) -> Result<PasswordHash, &'static str> {
    let are_valid = digits.iter().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    digits.try_into().ok().filter(|_| are_valid).ok_or(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal \
         characters",
    )
}

fn keys(word: &[u8]) -> Result<Rule, &'static str> {
    let tilde = word.iter().position(|byte| *byte == b'~').ok_or(SYNTAX)?;
    let access = match &word[..tilde].to_ascii_uppercase()[..] {
        b"" | b"%RW" | b"%WR" => Access::BOTH,
        b"%R" => Access::READ,
        b"%W" => Access::WRITE,
        _ => return Err(SYNTAX),
    };
    Ok(Rule::Keys(KeyPattern { pattern: word[tilde + 1..].into(), access }))
}

fn commands(allows: bool, name: &[u8]) -> Result<Rule, &'static str> {
    let category = name.strip_prefix(b"@").map(|name| Categories::named(name).ok_or(UNKNOWN_NAME));
    let name = String::from_utf8(name.into()).or(Err(UNKNOWN_NAME))?;
    Ok(Rule::Commands(Grant { allows, name, category: category.transpose()? }))
}
