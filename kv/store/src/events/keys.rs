//! Key events, with the names and classes of Redis's keyspace notifications.

use std::fmt;
use std::sync::Arc;

use crate::protocol::categories::{self, Categories};

/// The letters of `notify-keyspace-events`, in the order in which Redis prints them. A letter's
/// index is its bit number, which snapshots also store.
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
    const ALL_ALIAS: Classes = Classes(Classes::of(b'n').0 - 1);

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
            b'A' => Ok(Classes::ALL_ALIAS.0),
            b'm' => Err("misses of keys ('m') cannot be told, since reads do not enter the log"),
            _ if LETTERS.contains(letter) => Ok(Classes::of(*letter).0),
            _ => Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
        });
        bits.try_fold(0, |all, bits| Ok(all | bits?)).map(Classes)
    }

    /// Returns whether the sets have something in common.
    pub fn intersects(self, other: Classes) -> bool {
        self.0 & other.0 != 0
    }

    pub(crate) fn has_channels(self) -> bool {
        self.intersects(Classes::BY_KEY) || self.intersects(Classes::BY_EVENT)
    }
}

impl fmt::Display for Classes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = *self;
        if left.0 & Classes::ALL_ALIAS.0 == Classes::ALL_ALIAS.0 {
            left.0 -= Classes::ALL_ALIAS.0;
            f.write_str("A")?;
        }
        let mut letters = LETTERS.iter().filter(|letter| left.intersects(Classes::of(**letter)));
        letters.try_for_each(|letter| write!(f, "{}", char::from(*letter)))
    }
}

/// The kind of change to a key, such as `del` or `expire`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyEvent {
    /// Its class.
    pub class: Classes,
    /// The event name. If it is empty, the change is not reported, because the command reports it
    /// as another event.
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

    /// Returns the default event of a command with these categories. The command table may override
    /// it.
    pub(crate) const fn of_command(name: &'static str, stated: Categories) -> KeyEvent {
        use categories::{BITMAP, GEO, HASH, HYPERLOGLOG, LIST, SET, SORTED_SET, STREAM, STRING};
        let class = match () {
            () if stated.intersects(LIST) => b'l',
            () if stated.intersects(STRING.union(BITMAP).union(HYPERLOGLOG)) => b'$',
            () if stated.intersects(HASH) => b'h',
            () if stated.intersects(SET) => b's',
            () if stated.intersects(SORTED_SET.union(GEO)) => b'z',
            () if stated.intersects(STREAM) => b't',
            () => b'g',
        };
        KeyEvent::new(class, name)
    }
}

/// An event of one key.
#[derive(Clone, Copy, Debug)]
pub struct KeyEventRecord {
    /// What has happened.
    pub event: KeyEvent,
    /// The key's database.
    pub database: u8,
    /// The revision of the command, or the first one of the entry if no command is the cause.
    pub revision: u64,
    /// The client id with which the command was [signed](crate::event_commands::signed), if any.
    pub author: Option<u64>,
}

/// A list of key events, oldest first. They share two buffers, so that an event needs no allocation
/// of its own.
#[derive(Clone, Debug, Default)]
pub struct KeyEventBatch {
    /// Each event with the offset of its key in `keys`.
    all: Vec<(KeyEventRecord, usize)>,
    keys: Vec<u8>,
}

impl KeyEventBatch {
    pub(crate) fn push(&mut self, note: KeyEventRecord, key: &[u8]) {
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
    pub fn iter(&self) -> impl Iterator<Item = (&KeyEventRecord, &[u8])> {
        let ends = self.all.iter().skip(1).map(|(_, begin)| *begin).chain([self.keys.len()]);
        self.all.iter().zip(ends).map(|((note, begin), end)| (note, &self.keys[*begin..end]))
    }
}

/// Controls how the changes of the current request are reported. It is not replicated.
#[derive(Debug, Default)]
pub(crate) struct NotificationState {
    /// Whether the change feed or a listener on this node needs the changes.
    pub is_on: bool,
    pub has_local_listeners: bool,
    /// The event as which the next change is reported.
    pub event: KeyEvent,
    pub revision: u64,
    pub author: Option<u64>,
}
