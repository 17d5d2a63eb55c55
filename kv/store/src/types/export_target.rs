//! The servers for which values are written out, and the form that each of them reads.

use std::fmt;
use std::str::FromStr;

use crate::memory::deadline::Clock;
use crate::memory::element::Element;
use crate::memory::expiring_fields::ExpiringHash;
use crate::types::collection::serialized::HASH;
use crate::types::expiring_hash::on_wall;
use crate::types::expiring_hash::serialized::WITH_TIMES;
use crate::types::rdb::{CHECKSUM, put_length, put_string};
use crate::types::stream::serialized as streams;
use crate::types::value::Value;

/// The oldest server that reads a form of RDB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// Has no functions, and fewer counters in streams.
    Redis62,
    /// Every later Redis and every Valkey reads this, too.
    #[default]
    Redis70,
    /// Has deadlines of fields. No Valkey reads it.
    Redis74,
    /// Has deadlines of fields. No Redis reads it.
    Valkey9,
}

impl Target {
    /// All targets, in the order of their discriminants.
    pub const ALL: [Target; 4] =
        [Target::Redis62, Target::Redis70, Target::Redis74, Target::Valkey9];

    pub(crate) fn has_functions(self) -> bool {
        self >= Target::Redis70
    }

    pub(crate) fn has_field_deadlines(self) -> bool {
        self >= Target::Redis74
    }

    fn version(self) -> u16 {
        [9, 10, 12, 80][self as usize]
    }

    /// The first bytes of a file.
    pub(crate) fn magic(self) -> String {
        match self {
            Target::Valkey9 => format!("VALKEY{:03}", self.version()),
            _ => format!("REDIS{:04}", self.version()),
        }
    }

    /// Appends the version and the checksum, which turn a type and its value into a payload for
    /// `RESTORE`.
    pub(crate) fn seal(self, payload: &mut Vec<u8>) {
        payload.extend(self.version().to_le_bytes());
        payload.extend(CHECKSUM.checksum(payload).to_le_bytes());
    }

    /// Appends the type number and the value, or nothing if all of its fields have expired. If the
    /// target supports field deadlines, expired fields are included, because a replica must keep
    /// them until it receives their removal.
    pub(crate) fn dump(self, value: &Value, now: Clock, payload: &mut Vec<u8>) {
        let now =
            Clock { is_expiry_paused: now.is_expiry_paused || self.has_field_deadlines(), ..now };
        match (value, self) {
            (Value::ExpiringHash(hash), _) if hash.is_over(now) => {}
            (Value::ExpiringHash(hash), _) if self != Target::Redis74 => {
                self.dump_fields(hash, now, payload)
            }
            (Value::Stream(stream), _) => {
                let form = match self {
                    Target::Redis62 => streams::WITHOUT_COUNTERS,
                    Target::Redis70 => streams::STREAM,
                    Target::Redis74 | Target::Valkey9 => streams::WITH_ACTIVE_TIMES,
                };
                streams::put(stream, form, now.wall_offset_millis(), payload);
            }
            _ => value.as_type().dump(now, payload),
        }
    }

    /// Appends a hash for a target other than Redis 7.4. For Valkey, each value is followed by its
    /// deadline, or -1 for none.
    fn dump_fields(self, hash: &ExpiringHash, now: Clock, payload: &mut Vec<u8>) {
        let has_times = self.has_field_deadlines();
        payload.push(if has_times { WITH_TIMES } else { HASH });
        put_length(hash.fields.len() - hash.count_expired(now), payload);
        for Element { member, value } in hash.fields.iter() {
            let deadline = hash.deadline(member);
            if !deadline.is_some_and(|deadline| deadline.is_over(now)) {
                put_string(member, payload);
                put_string(value, payload);
                if has_times {
                    payload.extend(deadline.map_or(-1, |it| on_wall(it, now)).to_le_bytes());
                }
            }
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["redis-6.2", "redis-7.0", "redis-7.4", "valkey-9"][*self as usize])
    }
}

/// Parses the name and any version of a server, such as `redis-8.2.1`.
impl FromStr for Target {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Target, &'static str> {
        const EXPECTED: &str =
            "expected redis-6.2 or later, or valkey-7.2 or later, such as redis-8.0";
        let (name, version) = text.split_once('-').ok_or(EXPECTED)?;
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().or(Err(EXPECTED)));
        let mut next = || numbers.next().unwrap_or(Ok(0));
        match (&*name.to_lowercase(), (next()?, next()?)) {
            ("valkey", (9.., _)) => Ok(Target::Valkey9),
            ("redis", (8.., _) | (7, 4..)) => Ok(Target::Redis74),
            ("redis" | "valkey", (7.., _)) => Ok(Target::Redis70),
            ("redis", (6, 2..)) => Ok(Target::Redis62),
            _ => Err(EXPECTED),
        }
    }
}

/// What a target cannot hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unsupported {
    /// The deadlines of the fields of this key, in this database.
    FieldDeadlines(u8, Box<[u8]>),
    /// The library of functions with this name.
    Library(String),
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unsupported::FieldDeadlines(database, key) => {
                let key = key[..key.len().min(256)].escape_ascii();
                write!(f, "the times to live of fields in the key \"{key}\" of database {database}")
            }
            Unsupported::Library(name) => write!(f, "the library of functions \"{name}\""),
        }
    }
}
