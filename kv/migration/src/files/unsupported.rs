//! The kinds of Redis data that this store cannot hold, and the `--drop` flag that skips them.

use std::fmt;
use std::str::FromStr;

use store::scope::DATABASES;
use structopt::StructOpt;

/// A kind of data that is skipped only if `--drop` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnsupportedData {
    /// The keys, commands and auxiliary data of modules.
    Modules,
    /// The arrays of Redis 8.8.
    Arrays,
    /// The databases above 15.
    Databases,
    /// Keys with a string or an element above the limit of a value.
    LongStrings,
    /// The producer IDs that streams keep for `XADD … IDMP`.
    Producers,
    /// The incomplete command or transaction at the end of the last append-only file.
    TornEnd,
    /// The ACL file next to the data, or in a plan the users that cannot be migrated.
    Users,
    /// The times to live that KeyDB gives to members of sets and sorted sets.
    MemberTtls,
}

/// Each kind in declaration order, with its name for `--drop` and the reason why it cannot be
/// loaded.
const KINDS: [(UnsupportedData, &str, &str); 8] = [
    (UnsupportedData::Modules, "modules", "modules are not supported"),
    (UnsupportedData::Arrays, "arrays", "arrays are not supported"),
    (UnsupportedData::Databases, "databases", "only databases 0 to 15 are supported"),
    (UnsupportedData::LongStrings, "long-strings", "strings and elements are limited to 64 MiB"),
    (UnsupportedData::Producers, "producers", "the producer IDs of XADD IDMP are not supported"),
    (
        UnsupportedData::TornEnd,
        "torn-end",
        "the file is truncated, by a crash or an incomplete copy",
    ),
    (UnsupportedData::Users, "users", ""),
    (
        UnsupportedData::MemberTtls,
        "member-ttls",
        "only keys and hash fields can have a time to live",
    ),
];

impl UnsupportedData {
    /// Returns why a command of this name cannot be applied here in this database, if that is known.
    pub fn of_request(database: u64, name: &[u8]) -> Option<UnsupportedData> {
        let is_among =
            |names: &str| names.split(' ').any(|known| name.eq_ignore_ascii_case(known.as_bytes()));
        match name.first().map(u8::to_ascii_uppercase) {
            Some(b'F') if is_among("flushall function") => None,
            Some(b'S') if is_among("script spublish swapdb") => None,
            Some(b'P') if is_among("publish") => None,
            _ if database >= DATABASES.into() => Some(UnsupportedData::Databases),
            _ if name.contains(&b'.') => Some(UnsupportedData::Modules),
            Some(b'V') if is_among("vadd vrem vsetattr") => Some(UnsupportedData::Modules),
            Some(b'X') if is_among("xcfgset xidmprecord") => Some(UnsupportedData::Producers),
            Some(b'A') if is_among("arset armset arinsert arring arseek ardel ardelrange") => {
                Some(UnsupportedData::Arrays)
            }
            _ => None,
        }
    }

    /// Returns why this kind of data stops the import, and how to continue.
    pub fn advice(self) -> String {
        format!("{}; --drop {self} skips it and continues", KINDS[self as usize].2)
    }
}

impl fmt::Display for UnsupportedData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(KINDS[*self as usize].1)
    }
}

impl FromStr for UnsupportedData {
    type Err = String;

    fn from_str(text: &str) -> Result<UnsupportedData, String> {
        let found = KINDS.iter().find(|(_, word, _)| text.trim().eq_ignore_ascii_case(word));
        let expected = || format!("expected {}", KINDS.map(|(_, word, _)| word).join(", "));
        found.map(|(loss, ..)| *loss).ok_or_else(expected)
    }
}

// A doc comment would replace the help of the subcommand.
#[allow(missing_docs)]
#[derive(Clone, Debug, Default, StructOpt)]
pub struct AllowedDrops {
    /// Skips these kinds of Redis data instead of failing: modules, arrays, databases (above 15),
    /// long-strings, producers, torn-end, users, member-ttls
    #[structopt(long = "drop", value_name = "KIND,...", require_delimiter = true)]
    pub kinds: Vec<UnsupportedData>,
}

impl AllowedDrops {
    /// Returns whether data of this kind may be left out.
    pub fn allow(&self, loss: UnsupportedData) -> bool {
        self.kinds.contains(&loss)
    }
}
