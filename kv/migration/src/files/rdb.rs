//! Reads an RDB: a head, records, and a checksum. A record is a key with its value, or begins with
//! a mark. The store decodes the values.

use std::io::BufRead;

use store::arguments::{self, Arguments};
use store::rdb_loading::{Decoder, Flaw, Loaded, NEWEST_OF_REDIS, OF_VALKEY};
use store::scope::DATABASES;

use super::parsing::{Item, Reading, shown_key};
use super::unsupported::Loss;
use crate::quoting::shown;

// The marks.
const HASH_TEMPLATE: u8 = 242;
/// Valkey has this number for slots that are being moved to the server.
const DATA_OF_MODULES_FOR_KEY: u8 = 243;
const SIZES_OF_SLOT: u8 = 244;
const LIBRARY: u8 = 245;
const EARLY_LIBRARY: u8 = 246;
const DATA_OF_MODULE: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const FACT: u8 = 250;
const SIZES_OF_DATABASE: u8 = 251;
const DEADLINE: u8 = 252;
const DEADLINE_IN_SECONDS: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

// The types that the store lacks.
const OF_EARLY_MODULE: u8 = 6;
const OF_MODULE: u8 = 7;
const ARRAY: u8 = 28;
const RATE_LIMITER: u8 = 33;

/// The types of hashes that KeyDB writes.
const HASHES: [u8; 2] = [4, 13];

/// The facts that only describe the server that wrote the file.
const DESCRIPTIVE: &str = "redis-ver valkey-ver redis-bits ctime used-mem repl-id repl-offset \
    repl-masters aof-preamble slot-info mvcc-tstamp";

/// The first version with a checksum.
const WITH_CHECKSUM: u16 = 5;

/// Returns whether these first bytes are those of an RDB.
pub fn begins(head: &[u8]) -> bool {
    head.starts_with(b"REDIS") || head.starts_with(b"VALKEY")
}

/// Why the reading stops.
enum Stop {
    Flaw(Flaw),
    /// With a message that is complete.
    Told(anyhow::Error),
}

impl From<Flaw> for Stop {
    fn from(flaw: Flaw) -> Stop {
        Stop::Flaw(flaw)
    }
}

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Stop {
        Stop::Told(error)
    }
}

struct Snapshot<'a, 'b, 'c> {
    decoder: Decoder<'a>,
    reading: &'b mut Reading<'c>,
    database: u64,
    /// The key that is being read, or else the one before, with its database.
    key: Option<(Vec<u8>, u64)>,
    is_within_key: bool,
    /// The type of that key, if it was handed on.
    kept: Option<u8>,
    /// Its member whose deadline the next fact states.
    member: Vec<u8>,
    // What marks have said of the next key.
    until: Option<i64>,
    has_data_of_modules: bool,
}

/// Reads an RDB, and no byte behind it.
pub fn read(input: &mut dyn BufRead, reading: &mut Reading) -> anyhow::Result<()> {
    let mut snapshot = Snapshot {
        decoder: Decoder::of_file(input),
        reading,
        database: 0,
        key: None,
        is_within_key: false,
        kept: None,
        member: Vec::new(),
        until: None,
        has_data_of_modules: false,
    };
    snapshot.all().map_err(|stop| match stop {
        Stop::Told(error) => error,
        Stop::Flaw(flaw) => snapshot.tell(flaw),
    })
}

impl Snapshot<'_, '_, '_> {
    fn shown_key(&self) -> String {
        let Some((key, database)) = &self.key else { return "before the first key".to_owned() };
        format!("{}{}", if self.is_within_key { "" } else { "behind " }, shown_key(key, *database))
    }

    fn tell(&self, flaw: Flaw) -> anyhow::Error {
        let cause = match flaw {
            Flaw::Unreadable(error) => return self.reading.unreadable(&error),
            Flaw::Cut => format!(
                "the file ends after {} bytes: it is truncated, or a length in it is wrong",
                self.decoder.offset()
            ),
            Flaw::UnknownType(form) => format!(
                "unknown type {form}: the file is damaged, or was not written by Redis or Valkey"
            ),
            Flaw::Invalid(what) => format!("the file is damaged: {what}"),
            _ => "the file is damaged".to_owned(),
        };
        self.reading.fault(format_args!("{}: {cause}", self.shown_key()))
    }

    fn refuse(&self, cause: &str) -> Result<(), Stop> {
        Err(self.reading.fault(cause).into())
    }

    fn all(&mut self) -> Result<(), Stop> {
        self.head()?;
        loop {
            (self.reading.offset, self.is_within_key) = (self.decoder.offset(), false);
            match self.decoder.take()? {
                [END] => return self.end(),
                [HASH_TEMPLATE] if self.decoder.has_templates() => {
                    self.decoder.define_template()?
                }
                [mark @ DATA_OF_MODULES_FOR_KEY..END] => self.marked(mark)?,
                [form] => self.key(form)?,
            }
            if self.decoder.take_lack().is_some() {
                return Err(Flaw::Invalid("a string outside of keys exceeds 64 MiB").into());
            }
        }
    }

    fn head(&mut self) -> Result<(), Stop> {
        let head: [u8; 9] = self.decoder.take()?;
        let version = |name: &str| -> Option<u16> {
            str::from_utf8(head.strip_prefix(name.as_bytes())?).ok()?.parse().ok()
        };
        self.decoder.version = match (version("REDIS"), version("VALKEY")) {
            (Some(known @ 1..=NEWEST_OF_REDIS), _) | (_, Some(known @ OF_VALKEY)) => known,
            (Some(newer @ 1..), _) | (_, Some(newer @ OF_VALKEY..)) => {
                return self.refuse(&format!(
                    "RDB version {newer} is newer than this program supports: it reads up to \
                     {NEWEST_OF_REDIS} (Redis 8.10), and {OF_VALKEY} (Valkey 9.1)"
                ));
            }
            _ => return self.refuse("it has no RDB header"),
        };
        Ok(())
    }

    fn end(&mut self) -> Result<(), Stop> {
        if self.decoder.version >= WITH_CHECKSUM {
            let (right, stated) = (self.decoder.checksum(), self.decoder.take()?);
            // A server may be told to compute none.
            if ![right, 0].contains(&u64::from_le_bytes(stated)) {
                return self.refuse("checksum mismatch: the file is damaged before this offset");
            }
        }
        self.reading.offset = self.decoder.offset();
        Ok(())
    }

    fn skip_numbers(&mut self, count: usize) -> Result<(), Flaw> {
        (0..count).try_for_each(|_| self.decoder.number().map(drop))
    }

    fn marked(&mut self, mark: u8) -> Result<(), Stop> {
        match mark {
            DATABASE => self.database = self.decoder.number()?,
            DEADLINE => self.until = Some(self.decoder.time()?).filter(|time| *time != -1),
            DEADLINE_IN_SECONDS => {
                self.until = Some(i64::from(i32::from_le_bytes(self.decoder.take()?)) * 1000);
            }
            FREQUENCY => _ = self.decoder.take::<1>()?,
            IDLE_TIME => self.skip_numbers(1)?,
            SIZES_OF_DATABASE => self.skip_numbers(2)?,
            SIZES_OF_SLOT => self.skip_numbers(3)?,
            FACT => self.fact()?,
            LIBRARY => {
                let source = self.decoder.string()?;
                self.request(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &source])?;
            }
            EARLY_LIBRARY => self.refuse(
                "it contains functions saved by a release candidate of Redis 7.0, which Redis \
                 itself no longer reads",
            )?,
            DATA_OF_MODULE => {
                let module = self.skip_module()?;
                self.reading.lose(Loss::Modules, || format!("data of the module {module}"))?;
            }
            _ if self.decoder.is_of_valkey() => self.refuse(
                "it was saved while slots were being migrated to the server, and has only some of \
                 their keys; save it again after the slot migration",
            )?,
            _ => {
                for _ in 0..self.decoder.number()? {
                    self.decoder.take::<4>()?;
                    self.skip_fields_of_module()?;
                }
                self.has_data_of_modules = true;
            }
        }
        Ok(())
    }

    fn fact(&mut self) -> Result<(), Stop> {
        let (name, value) = (self.decoder.string()?, self.decoder.string()?);
        let summary = &mut self.reading.summary;
        match &name[..] {
            b"aof-base" => summary.is_only_base = value == b"1",
            b"repl-stream-db" => {
                let number = store::reply::parse_decimal(&value).and_then(|it| it.try_into().ok());
                summary.stream_database = number.unwrap_or(0);
            }
            // Up to Redis 6.2, commands that follow may name a script by its hash.
            b"lua" => self.request(0, &[b"SCRIPT", b"LOAD", &value])?,
            b"keydb-subexpire-key" => self.member = value,
            b"keydb-subexpire-when" => self.expire_member(&value)?,
            _ if DESCRIPTIVE.split(' ').any(|known| known.as_bytes() == name) => {}
            _ => _ = summary.unknown_fact.get_or_insert_with(|| shown(&name)),
        }
        Ok(())
    }

    fn expire_member(&mut self, until: &[u8]) -> anyhow::Result<()> {
        let Some(((key, database), form)) = self.key.clone().zip(self.kept) else { return Ok(()) };
        let member = std::mem::take(&mut self.member);
        if HASHES.contains(&form) {
            let words: [&[u8]; 6] = [b"HPEXPIREAT", &key, until, b"FIELDS", b"1", &member];
            return self.request(database as u8, &words);
        }
        self.reading.lose(Loss::MemberTtls, || {
            format!("KeyDB's EXPIREMEMBER of {} in {}", shown(&member), shown_key(&key, database))
        })
    }

    fn request(&mut self, database: u8, words: &[&[u8]]) -> anyhow::Result<()> {
        let request = arguments::encode(words.iter().copied());
        self.reading.put(database, Item::Request(Arguments::again(&request)))
    }

    fn key(&mut self, form: u8) -> Result<(), Stop> {
        let (database, until) = (self.database, self.until.take());
        let key = self.decoder.string()?;
        (self.is_within_key, self.kept) = (true, None);
        let (key, _) = self.key.insert((key, database));
        let value = match Loaded::read(&mut self.decoder, form, key, until) {
            Ok(value) => Ok(value),
            Err(Flaw::UnknownType(_)) => Err(Some(self.skip_foreign(form)?)),
            Err(Flaw::Empty) => Err(None),
            Err(flaw) => return Err(flaw.into()),
        };
        let lack = self.decoder.take_lack();
        let has_data_of_modules = std::mem::take(&mut self.has_data_of_modules);
        let mut lose = |loss, what: &str| {
            let (key, _) = self.key.as_ref().expect("just read");
            self.reading.lose(loss, || format!("{}{what}", shown_key(key, database)))
        };
        match (value, &lack) {
            _ if database >= DATABASES.into() => lose(Loss::Databases, "")?,
            (Err(Some((loss, what))), _) => lose(loss, &what)?,
            (_, Some(Flaw::TooLong)) => lose(Loss::LongStrings, "")?,
            (Err(None), _) => {}
            (Ok(value), _) => {
                if lack.is_some() {
                    lose(Loss::Producers, ", which has IDMP producer IDs")?;
                }
                if has_data_of_modules {
                    lose(Loss::Modules, ", to which modules have added data")?;
                }
                self.reading.put(database as u8, Item::Key(value))?;
                self.reading.summary.keys += 1;
                self.kept = Some(form);
            }
        }
        Ok(())
    }

    /// Skips a value of a type that the store lacks. Returns the kind, and more words for the key.
    fn skip_foreign(&mut self, form: u8) -> Result<(Loss, String), Stop> {
        match form {
            OF_MODULE => Ok((Loss::Modules, format!(", of the module {}", self.skip_module()?))),
            ARRAY if !self.decoder.is_of_valkey() => {
                self.skip_array()?;
                Ok((Loss::Arrays, String::new()))
            }
            OF_EARLY_MODULE => {
                let cause = "only the module that wrote it can determine its length";
                Err(self.reading.fault(format_args!("{}: {cause}", self.shown_key())).into())
            }
            RATE_LIMITER if self.decoder.has_templates() => {
                let cause = "it is a GCRA rate limiter, which cannot be loaded or skipped; delete \
                             it, and save the file again";
                Err(self.reading.fault(format_args!("{}: {cause}", self.shown_key())).into())
            }
            _ => Err(Flaw::UnknownType(form).into()),
        }
    }

    /// Returns the name of the module's type: nine letters of six bits, before ten of a version.
    fn skip_module(&mut self) -> Result<String, Flaw> {
        const LETTERS: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let id = self.decoder.number()?;
        self.skip_fields_of_module()?;
        Ok((0..9).map(|at| char::from(LETTERS[(id >> (58 - 6 * at)) as usize % 64])).collect())
    }

    fn skip_fields_of_module(&mut self) -> Result<(), Flaw> {
        loop {
            match self.decoder.number()? {
                0 => break,
                1 | 2 => self.skip_numbers(1)?,
                3 => _ = self.decoder.take::<4>()?,
                4 => _ = self.decoder.take::<8>()?,
                5 => drop(self.decoder.string()?),
                _ => return Err(Flaw::Invalid("the module data is invalid")),
            }
        }
        self.decoder.take_lack();
        Ok(())
    }

    /// An array may have a cursor. Each element has its index and its kind.
    fn skip_array(&mut self) -> Result<(), Flaw> {
        let (count, has_cursor) = (self.decoder.number()?, self.decoder.number()? != 0);
        self.skip_numbers(has_cursor.into())?;
        (0..count).try_for_each(|_| match (self.decoder.number()?, self.decoder.number()?) {
            (_, 0 | 3) => self.decoder.string().map(drop),
            (_, 1 | 2) => self.decoder.take::<8>().map(drop),
            _ => Err(Flaw::Invalid("an array element has an unknown type")),
        })
    }
}
