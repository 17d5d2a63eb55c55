//! The words of `ACL SETUSER`, as the log holds them: passwords are hashed already. Whether a
//! command exists is for the server to check, since versions of the program differ in that.

use crate::protocol::categories::Categories;
use crate::protocol::error::Error;
use crate::protocol::reply;

/// The reason why a rule with an unknown name is refused.
pub const UNKNOWN_NAME: &str = "Unknown command or category name in ACL";
const SYNTAX: &str = "Syntax error";

/// The SHA-256 of a password, in lower-case hexadecimal digits.
pub type PasswordHash = [u8; 64];

/// One change of a user.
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
    /// `~pattern` or `%R~pattern`.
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
}

/// Keys that a user may read.
#[derive(Clone, Debug)]
pub struct KeyPattern {
    pub(super) pattern: Vec<u8>,
    pub(super) may_write: bool,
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
    /// Parses a word.
    ///
    /// # Errors
    /// The reason why it is no rule.
    pub fn parse(word: &[u8]) -> Result<Rule, &'static str> {
        Ok(match &word.to_ascii_lowercase()[..] {
            b"" | b"sanitize-payload" | b"skip-sanitize-payload" | b"clearselectors" => {
                Rule::Nothing
            }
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
            [b'(', ..] => return Err("Selectors are not supported"),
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
    let may_write = match &word[..tilde].to_ascii_uppercase()[..] {
        b"" | b"%RW" | b"%WR" => true,
        b"%R" => false,
        b"%W" => return Err("Keys that may be written but not read are not supported"),
        _ => return Err(SYNTAX),
    };
    Ok(Rule::Keys(KeyPattern { pattern: word[tilde + 1..].into(), may_write }))
}

fn commands(allows: bool, name: &[u8]) -> Result<Rule, &'static str> {
    let category = name.strip_prefix(b"@").map(|name| Categories::named(name).ok_or(UNKNOWN_NAME));
    let name = String::from_utf8(name.into()).or(Err(UNKNOWN_NAME))?;
    Ok(Rule::Commands(Grant { allows, name, category: category.transpose()? }))
}
