//! What a command does with its keys, in the words of Redis's key specifications.

use crate::protocol::arguments::Arguments;
use crate::protocol::keys::Keys;

/// The flags of a key.
pub type Use = &'static [&'static str];

/// Tells something about the value, but nothing of what it holds.
pub const INSPECTS: Use = &["RO"];
/// Replies with the value, a part of it, or something that is made of it.
pub const READS: Use = &["RO", "access"];
/// Changes the value, and tells what it holds or held.
pub const CHANGES: Use = &["RW", "access", "update"];
/// Changes the value, and tells nothing of it.
pub const UPDATES: Use = &["RW", "update"];
/// Only adds to the value.
pub const INSERTS: Use = &["RW", "insert"];
/// Removes from the value, and tells nothing of it.
pub const DELETES: Use = &["RW", "delete"];
/// Removes from the value, and replies with what it has removed.
pub const TAKES: Use = &["RW", "access", "delete"];
/// Removes the key.
pub const REMOVES: Use = &["RM", "delete"];
/// Overwrites whatever the key holds.
pub const REPLACES: Use = &["OW", "update"];
/// Makes the key, but overwrites none.
pub const CREATES: Use = &["OW", "insert"];

/// Is the name of a shard's channel, which Redis places like a key.
pub const NO_KEY: Use = &["not_key"];

/// The keys of a command, and what it may do with them.
#[derive(Clone, Copy, Debug)]
pub struct KeyUses {
    /// The arguments that are keys.
    pub places: Keys,
    /// The use of the first key.
    pub first: Use,
    /// The use of all further keys.
    pub others: Use,
    /// Finds the use in one request, from the arguments after the name, where options decide it.
    pub by_options: Option<fn(Arguments) -> Use>,
}

/// Of a command that acts on no key.
pub const NO_KEYS: KeyUses = keys(Keys::None, &[]);
/// Of a command that names no key, and may act on any.
pub const ANY_KEY: KeyUses = keys(Keys::Unnamed, &[]);
/// Of `WATCH`.
pub const WATCHED: KeyUses = keys(Keys::All, INSPECTS);

/// The first argument is the only key.
pub const fn key(used: Use) -> KeyUses {
    keys(Keys::First, used)
}

/// All keys are used alike.
pub const fn keys(places: Keys, used: Use) -> KeyUses {
    unlike(places, used, used)
}

/// The first key is used in one way, and the others in another.
pub const fn unlike(places: Keys, first: Use, others: Use) -> KeyUses {
    KeyUses { places, first, others, by_options: None }
}

/// The first argument is the only key, and options decide its use.
pub const fn key_by(options: fn(Arguments) -> Use) -> KeyUses {
    KeyUses { by_options: Some(options), ..key(&["RW", "access", "update", "variable_flags"]) }
}

impl KeyUses {
    /// Returns the use of the first key and that of the others, in a request with these arguments
    /// after the name.
    pub fn uses(&self, arguments: Arguments) -> [Use; 2] {
        self.by_options.map_or([self.first, self.others], |of| [of(arguments); 2])
    }

    /// Returns the keys among the arguments after the name.
    pub fn named<'a>(&self, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.places.named(arguments)
    }
}
