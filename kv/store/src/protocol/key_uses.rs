//! What a command does with its keys, in the words of Redis's key specifications.

use crate::protocol::arguments::Arguments;
use crate::protocol::keys::Keys;

/// The flags of a key.
pub type KeyFlags = &'static [&'static str];

/// Reads metadata of the value, but not its content.
pub const INSPECTS: KeyFlags = &["RO"];
/// Replies with the value, a part of it, or something derived from it.
pub const READS: KeyFlags = &["RO", "access"];
/// Changes the value, and reveals its old or new content.
pub const CHANGES: KeyFlags = &["RW", "access", "update"];
/// Changes the value without revealing its content.
pub const UPDATES: KeyFlags = &["RW", "update"];
/// Only adds to the value.
pub const INSERTS: KeyFlags = &["RW", "insert"];
/// Removes from the value without revealing its content.
pub const DELETES: KeyFlags = &["RW", "delete"];
/// Removes from the value, and replies with what it has removed.
pub const TAKES: KeyFlags = &["RW", "access", "delete"];
/// Removes the key.
pub const REMOVES: KeyFlags = &["RM", "delete"];
/// Overwrites whatever the key holds.
pub const REPLACES: KeyFlags = &["OW", "update"];
/// Creates the key, but never overwrites an existing one.
pub const CREATES: KeyFlags = &["OW", "insert"];

/// The argument is a shard channel, which Redis routes like a key.
pub const NO_KEY: KeyFlags = &["not_key"];

/// The keys of a command, and what it may do with them.
#[derive(Clone, Copy, Debug)]
pub struct KeyUses {
    /// The arguments that are keys.
    pub places: Keys,
    /// The use of the first key.
    pub first: KeyFlags,
    /// The use of all further keys.
    pub others: KeyFlags,
    /// For commands whose options decide the flags, computes them from the arguments after the
    /// name.
    pub by_options: Option<fn(Arguments) -> KeyFlags>,
}

/// The key specification of a command that acts on no key.
pub const NO_KEYS: KeyUses = keys(Keys::None, &[]);
/// The key specification of a command that names no key, but may act on any.
pub const ANY_KEY: KeyUses = keys(Keys::Unnamed, &[]);
/// The key specification of `WATCH`.
pub const WATCHED: KeyUses = keys(Keys::All, INSPECTS);

/// The first argument is the only key.
pub const fn key(used: KeyFlags) -> KeyUses {
    keys(Keys::First, used)
}

/// All keys are used alike.
pub const fn keys(places: Keys, used: KeyFlags) -> KeyUses {
    mixed_keys(places, used, used)
}

/// The first key is used in one way, and the others in another.
pub const fn mixed_keys(places: Keys, first: KeyFlags, others: KeyFlags) -> KeyUses {
    KeyUses { places, first, others, by_options: None }
}

/// The first argument is the only key, and options decide its use.
pub const fn key_by(options: fn(Arguments) -> KeyFlags) -> KeyUses {
    KeyUses { by_options: Some(options), ..key(&["RW", "access", "update", "variable_flags"]) }
}

impl KeyUses {
    /// Returns the use of the first key and that of the others, in a request with these arguments
    /// after the name.
    pub fn uses(&self, arguments: Arguments) -> [KeyFlags; 2] {
        self.by_options.map_or([self.first, self.others], |of| [of(arguments); 2])
    }

    /// Returns the keys among the arguments after the name.
    pub fn named<'a>(&self, arguments: Arguments<'a>) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.places.named(arguments)
    }
}
