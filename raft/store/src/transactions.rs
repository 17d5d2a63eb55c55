//! Transactions: several commands that are executed as one, if the watched keys are unchanged. The
//! server encodes a client's whole transaction as one command, so the client's own `EXEC` never
//! gets here.

use super::arguments::{self, Arguments};
use super::view::View;
use super::{Store, reply};

/// Name of an encoded transaction.
const EXEC: &[u8] = b"exec";
/// Name of a query for the versions of keys, which follow it.
const WATCH: &[u8] = b"watch";
/// Prefix in the version of an absent key. The store's revision at that moment follows.
const ABSENT: u8 = b'!';

/// The reply to a transaction if a watched key has changed.
pub const CHANGED: &[u8] = b"*-1\r\n";

/// Encodes a transaction: the watched keys, each followed by its version, and the commands, encoded
/// as in the log. Without watched keys and writing commands, it may be executed as a query. Its
/// reply is an array of the commands' replies, or [`CHANGED`].
pub fn encode<'a>(watched: Vec<&'a [u8]>, commands: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let watched = if watched.is_empty() { Vec::new() } else { arguments::encode(watched) };
    let mut parts = vec![EXEC, &watched];
    for command in commands {
        parts.push(command);
    }
    arguments::encode(parts)
}

/// Commands that are executed as one, unless a watched key has changed.
pub struct Transaction<'a> {
    watched: &'a [u8],
    commands: Arguments<'a>,
}

impl<'a> Transaction<'a> {
    /// Decodes a transaction; `None` for any other request.
    pub fn decode(bytes: &'a [u8]) -> Option<Transaction<'a>> {
        let mut commands = named(bytes, EXEC)?;
        let watched = commands.next()?;
        Some(Transaction { watched, commands })
    }

    /// The watched keys.
    pub fn watched(&self) -> impl Iterator<Item = &'a [u8]> {
        Arguments::decode(self.watched).into_iter().flatten().step_by(2)
    }

    /// The commands, encoded as in the log.
    pub fn commands(&self) -> impl Iterator<Item = &'a [u8]> {
        self.commands.clone()
    }

    /// Executes all commands, or none if a watched key has changed.
    pub fn apply(self, store: &mut Store, reply: &mut Vec<u8>) {
        if self.begin(store.view(), reply) {
            self.commands.for_each(|command| store.execute(command, reply));
        }
    }

    /// Executes a transaction that only reads.
    pub fn query(self, store: &Store, reply: &mut Vec<u8>) {
        self.query_in(store.view(), reply);
    }

    pub(crate) fn query_in(self, view: View, reply: &mut Vec<u8>) {
        if self.begin(view, reply) {
            self.commands.for_each(|command| view.execute(command, reply));
        }
    }

    /// Begins the reply. Returns false if no command is to be executed, and the reply is complete.
    fn begin(&self, view: View, reply: &mut Vec<u8>) -> bool {
        let unchanged = are_unchanged(view, self.watched);
        match unchanged {
            Some(true) => reply::array(reply, self.commands.len()),
            Some(false) => reply.extend_from_slice(CHANGED),
            None => reply::error(reply, "ERR what is watched is not a list of keys and versions"),
        }
        unchanged == Some(true)
    }
}

/// Returns the keys whose versions a query asks for; `None` for any other query.
pub fn watched_keys(query: &[u8]) -> Option<Arguments<'_>> {
    named(query, WATCH)
}

/// Returns a query for the versions of keys.
pub fn ask_versions(keys: &[&[u8]]) -> Vec<u8> {
    arguments::encode([&[WATCH], keys].concat())
}

/// Returns the store's revision when the version of an absent key was asked for; `None` for the
/// version of a key that exists.
pub fn revision_of_absent(version: &[u8]) -> Option<u64> {
    str::from_utf8(version.strip_prefix(&[ABSENT])?).ok()?.parse().ok()
}

/// Replies with an array of the keys' versions, as [`encode`] expects them.
pub fn put_versions(store: &Store, keys: Arguments, reply: &mut Vec<u8>) {
    put_versions_in(store.view(), keys, reply);
}

pub(crate) fn put_versions_in(view: View, keys: Arguments, reply: &mut Vec<u8>) {
    reply::array(reply, keys.len());
    for key in keys {
        let version = match view.pair(key) {
            Some(pair) => pair.version.to_string(),
            None => format!("{}{}", char::from(ABSENT), view.store.revision),
        };
        reply::bulk(reply, version.as_bytes());
    }
}

/// Returns whether each key still has its version; `None` if `watched` is not a list of keys and
/// versions.
fn are_unchanged(view: View, watched: &[u8]) -> Option<bool> {
    if watched.is_empty() {
        return Some(true);
    }
    let mut watched = Arguments::decode(watched)?;
    let mut unchanged = true;
    while let Some(key) = watched.next() {
        unchanged &= is_unchanged(view, key, watched.next()?)?;
    }
    Some(unchanged)
}

/// Returns whether a key still has this version. An absent key has changed if it exists, and also
/// if it existed in between.
fn is_unchanged(view: View, key: &[u8], version: &[u8]) -> Option<bool> {
    let revision = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u64>().ok();
    let pair = view.pair(key);
    Some(match version {
        [ABSENT, since @ ..] => {
            let since = revision(since)?;
            pair.is_none() && !view.store.removals.may_hold(key, since)
        }
        version => {
            let version = revision(version)?;
            pair.is_some_and(|pair| pair.version == version)
        }
    })
}

/// Returns the arguments after `name`; `None` if the request has another name, which is checked
/// first because it is cheap.
fn named<'a>(bytes: &'a [u8], name: &[u8]) -> Option<Arguments<'a>> {
    let mut arguments = Arguments::are_named(bytes, name).then(|| Arguments::decode(bytes))??;
    arguments.next();
    Some(arguments)
}

/// Old name of [`encode`].
#[deprecated(note = "call `encode`")]
pub fn spell<'a>(watched: Vec<&'a [u8]>, commands: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    encode(watched, commands)
}
