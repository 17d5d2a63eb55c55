//! Categories of commands, as rules of users name them: `+@read`. Those of the store's commands
//! decide what an entry does, so a change needs a higher level.

/// A set of categories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Categories(u32);

/// The category names of Redis 7.0, in its order. A category's index is its bit number.
pub const NAMES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// No category.
pub const NONE: Categories = Categories(0);
/// Commands on keys of any type, and on databases.
pub const KEYSPACE: Categories = known("keyspace");
/// Commands that only read data.
pub const READ: Categories = known("read");
/// Commands that change data.
pub const WRITE: Categories = known("write");
/// Commands on strings.
pub const STRING: Categories = known("string");
/// Commands on the bits of strings.
pub const BITMAP: Categories = known("bitmap");
/// Commands on hashes.
pub const HASH: Categories = known("hash");
/// Commands on lists.
pub const LIST: Categories = known("list");
/// Commands on sets.
pub const SET: Categories = known("set");
/// Commands on sorted sets.
pub const SORTED_SET: Categories = known("sortedset");
/// Geospatial commands.
pub const GEO: Categories = known("geo");
/// Commands on HyperLogLogs.
pub const HYPERLOGLOG: Categories = known("hyperloglog");
/// Commands on streams.
pub const STREAM: Categories = known("stream");
/// Commands on channels.
pub const PUBSUB: Categories = known("pubsub");
/// Commands that may wait.
pub const BLOCKING: Categories = known("blocking");
/// Commands for operators.
pub const ADMIN: Categories = known("admin");
/// Commands that take constant time for each argument.
pub const FAST: Categories = known("fast");
/// Commands that can harm other clients, or reveal information about them.
pub const DANGEROUS: Categories = known("dangerous");
/// Commands on the connection.
pub const CONNECTION: Categories = known("connection");
/// Commands of transactions.
pub const TRANSACTION: Categories = known("transaction");
/// Commands that run or manage scripts.
pub const SCRIPTING: Categories = known("scripting");
const SLOW: Categories = known("slow");

const fn known(name: &str) -> Categories {
    Categories::named(name.as_bytes()).expect("one of the names")
}

impl Categories {
    /// Finds a category by its name, in any case.
    pub const fn named(name: &[u8]) -> Option<Categories> {
        let mut place = 0;
        while place < NAMES.len() {
            if name.eq_ignore_ascii_case(NAMES[place].as_bytes()) {
                return Some(Categories(1 << place));
            }
            place += 1;
        }
        None
    }

    /// Returns the union of two sets.
    pub const fn union(self, other: Categories) -> Categories {
        Categories(self.0 | other.0)
    }

    /// Returns whether the sets have a category in common.
    pub const fn intersects(self, other: Categories) -> bool {
        self.0 & other.0 != 0
    }

    /// Adds the implied categories: `slow` unless it is `fast`, and `dangerous` for `admin`.
    pub fn with_implied(self) -> Categories {
        let speed = if self.intersects(FAST) { NONE } else { SLOW };
        self.union(speed).union(if self.intersects(ADMIN) { DANGEROUS } else { NONE })
    }
}
