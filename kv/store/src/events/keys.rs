//! What happens to keys, under the names and in the classes of Redis's keyspace notifications.

use std::fmt;
use std::sync::Arc;

use crate::protocol::categories::{self, Categories};

/// The letters of `notify-keyspace-events` in the order in which Redis prints them. A letter's
/// place is its bit, also in snapshots.
const LETTERS: &[u8] = b"g$lshzxetdnKE";

/// A key with its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The number of the database.
    pub database: u8,
    /// The key.
    pub name: Arc<[u8]>,
}

/// A set of classes of events, and of the two kinds of channels that carry them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Classes(pub(crate) u16);

impl Classes {
    /// The class of events that no channel carries.
    pub const NONE: Classes = Classes(0);
    /// The channels that are named after keys.
    pub const BY_KEY: Classes = Classes::of(b'K');
    /// The channels that are named after events.
    pub const BY_EVENT: Classes = Classes::of(b'E');
    /// What the letter `A` stands for.
    const USUAL: Classes = Classes(Classes::of(b'n').0 - 1);

    const fn of(letter: u8) -> Classes {
        let mut place = 0;
        while LETTERS[place] != letter {
            place += 1;
        }
        Classes(1 << place)
    }

    /// Parses the value of `notify-keyspace-events`.
    ///
    /// # Errors
    /// The reason why a letter is refused.
    pub fn parse(letters: &[u8]) -> Result<Classes, &'static str> {
        let mut bits = letters.iter().map(|letter| match letter {
            b'A' => Ok(Classes::USUAL.0),
            b'm' => Err("misses of keys ('m') cannot be told, since reads do not enter the log"),
            _ if LETTERS.contains(letter) => Ok(Classes::of(*letter).0),
            _ => Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
        });
        bits.try_fold(0, |all, bits| Ok(all | bits?)).map(Classes)
    }

    /// Returns whether the sets have something in common.
    pub fn meets(self, other: Classes) -> bool {
        self.0 & other.0 != 0
    }

    pub(crate) fn has_channels(self) -> bool {
        self.meets(Classes::BY_KEY) || self.meets(Classes::BY_EVENT)
    }
}

impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = *self;
        if left.0 & Classes::USUAL.0 == Classes::USUAL.0 {
            left.0 -= Classes::USUAL.0;
            f.write_str("A")?;
        }
        let mut letters = LETTERS.iter().filter(|letter| left.meets(Classes::of(**letter)));
        letters.try_for_each(|letter| write!(f, "{}", char::from(*letter)))
    }
}

/// What happens to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyEvent {
    /// Its class.
    pub class: Classes,
    /// Its name. A change without one is not told: its command tells it by another event.
    pub name: &'static str,
}

impl KeyEvent {
    pub(crate) const DEL: KeyEvent = KeyEvent::new(b'g', "del");
    pub(crate) const EXPIRE: KeyEvent = KeyEvent::new(b'g', "expire");
    pub(crate) const PERSIST: KeyEvent = KeyEvent::new(b'g', "persist");
    pub(crate) const EXPIRED: KeyEvent = KeyEvent::new(b'x', "expired");
    pub(crate) const FIELDS_EXPIRED: KeyEvent = KeyEvent::new(b'h', "hexpired");
    pub(crate) const NEW_CONSUMER: KeyEvent = KeyEvent::new(b't', "xgroup-createconsumer");
    pub(crate) const ACKNOWLEDGED: KeyEvent = KeyEvent { class: Classes::NONE, name: "xack" };
    pub(crate) const EVICTED: KeyEvent = KeyEvent::new(b'e', "evicted");
    pub(crate) const NEW: KeyEvent = KeyEvent::new(b'n', "new");

    const fn new(class: u8, name: &'static str) -> KeyEvent {
        KeyEvent { class: Classes::of(class), name }
    }

    /// The event of a command with these categories, unless its row says otherwise.
    pub(crate) const fn of_command(name: &'static str, stated: Categories) -> KeyEvent {
        use categories::{BITMAP, GEO, HASH, HYPERLOGLOG, LIST, SET, SORTED_SET, STREAM, STRING};
        let class = match () {
            () if stated.meets(LIST) => b'l',
            () if stated.meets(STRING.and(BITMAP).and(HYPERLOGLOG)) => b'$',
            () if stated.meets(HASH) => b'h',
            () if stated.meets(SET) => b's',
            () if stated.meets(SORTED_SET.and(GEO)) => b'z',
            () if stated.meets(STREAM) => b't',
            () => b'g',
        };
        KeyEvent::new(class, name)
    }
}

/// An event of one key.
#[derive(Clone, Copy, Debug)]
pub struct Note {
    /// What has happened.
    pub event: KeyEvent,
    /// The key's database.
    pub database: u8,
    /// The revision of the command, or the first one of the entry if no command is the cause.
    pub revision: u64,
    /// The mark with which a client has [signed](crate::event_commands::signed) the command.
    pub author: Option<u64>,
}

/// Events of keys, oldest first. They share two buffers, so that none needs an allocation.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// Each with the place at which its key begins.
    all: Vec<(Note, usize)>,
    keys: Vec<u8>,
}

impl Notes {
    pub(crate) fn push(&mut self, note: Note, key: &[u8]) {
        self.all.push((note, self.keys.len()));
        self.keys.extend_from_slice(key);
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn truncate(&mut self, count: usize) {
        self.keys.truncate(self.all.get(count).map_or(usize::MAX, |(_, begin)| *begin));
        self.all.truncate(count);
    }

    /// Iterates over the events, each with its key.
    pub fn iter(&self) -> impl Iterator<Item = (&Note, &[u8])> {
        let ends = self.all.iter().skip(1).map(|(_, begin)| *begin).chain([self.keys.len()]);
        self.all.iter().zip(ends).map(|((note, begin), end)| (note, &self.keys[*begin..end]))
    }
}

/// How the changes of the present request are told. It is no replicated state.
#[derive(Debug, Default)]
pub(crate) struct Noting {
    /// Whether the feed or the node wants them.
    pub is_on: bool,
    pub is_for_node: bool,
    /// The event that the next change is.
    pub event: KeyEvent,
    pub revision: u64,
    pub author: Option<u64>,
}
