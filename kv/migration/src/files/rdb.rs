//! Reads an RDB file: a header, records, and a checksum. A record is either a key with its value,
//! or begins with an opcode. The store decodes the values.

use std::io::BufRead;

use store::arguments::{self, Arguments};
use store::rdb_loading::{DecodeError, Decoder, LoadedKey, NEWEST_REDIS_VERSION, VALKEY_VERSION};
use store::scope::DATABASES;

use super::parsing::{Item, ReadContext, describe_key};
use super::unsupported::UnsupportedData;
use crate::quoting::quote_word;

// Opcodes.
const HASH_TEMPLATE: u8 = 242;
/// Valkey uses this opcode for slots that are being migrated to the server.
const KEY_METADATA: u8 = 243;
const SLOT_INFO: u8 = 244;
const LIBRARY: u8 = 245;
const PRERELEASE_LIBRARY: u8 = 246;
const MODULE_AUX: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX_FIELD: u8 = 250;
const RESIZE_DB: u8 = 251;
const EXPIRE_TIME_MS: u8 = 252;
const EXPIRE_TIME_SECONDS: u8 = 253;
const SELECT_DB: u8 = 254;
const END_OF_FILE: u8 = 255;

// Value types that the store does not support.
const TYPE_PRERELEASE_MODULE: u8 = 6;
const TYPE_MODULE: u8 = 7;
const TYPE_ARRAY: u8 = 28;
const TYPE_RATE_LIMITER: u8 = 33;

/// The types of hashes that KeyDB writes.
const HASH_TYPES: [u8; 2] = [4, 13];

/// The auxiliary fields that only describe the server that wrote the file.
const DESCRIPTIVE_AUX_FIELDS: &str = "redis-ver valkey-ver redis-bits ctime used-mem repl-id repl-offset \
    repl-masters aof-preamble slot-info mvcc-tstamp";

/// The first version with a checksum.
const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;

/// Returns whether these first bytes are those of an RDB.
pub fn has_signature(head: &[u8]) -> bool {
    head.starts_with(b"REDIS") || head.starts_with(b"VALKEY")
}

/// Why reading has failed.
enum ReadError {
    Flaw(DecodeError),
    /// An error whose message is already complete.
    Reported(anyhow::Error),
}

impl From<DecodeError> for ReadError {
    fn from(flaw: DecodeError) -> ReadError {
        ReadError::Flaw(flaw)
    }
}

impl From<anyhow::Error> for ReadError {
    fn from(error: anyhow::Error) -> ReadError {
        ReadError::Reported(error)
    }
}

struct RdbReader<'a, 'b, 'c> {
    decoder: Decoder<'a>,
    context: &'b mut ReadContext<'c>,
    database: u64,
    /// The key that is being read, or else the previous key, with its database.
    key: Option<(Vec<u8>, u64)>,
    is_within_key: bool,
    /// The type of that key, if it was passed to the sink.
    kept_type: Option<u8>,
    /// The member of that key whose expiry time the next auxiliary field states (KeyDB).
    member: Vec<u8>,
    // What opcodes have specified for the next key.
    expires_at: Option<i64>,
    has_data_of_modules: bool,
}

/// Reads an RDB, and consumes no byte after it.
pub fn read(input: &mut dyn BufRead, context: &mut ReadContext) -> anyhow::Result<()> {
    let mut reader = RdbReader {
        decoder: Decoder::of_file(input),
        context,
        database: 0,
        key: None,
        is_within_key: false,
        kept_type: None,
        member: Vec::new(),
        expires_at: None,
        has_data_of_modules: false,
    };
    reader.read_all().map_err(|stop| match stop {
        ReadError::Reported(error) => error,
        ReadError::Flaw(flaw) => reader.describe_flaw(flaw),
    })
}

impl RdbReader<'_, '_, '_> {
    fn describe_key(&self) -> String {
        let Some((key, database)) = &self.key else { return "before the first key".to_owned() };
        format!(
            "{}{}",
            if self.is_within_key { "" } else { "behind " },
            describe_key(key, *database)
        )
    }

    fn describe_flaw(&self, flaw: DecodeError) -> anyhow::Error {
        let cause = match flaw {
            DecodeError::Unreadable(error) => return self.context.unreadable(&error),
            DecodeError::Truncated => format!(
                "the file ends after {} bytes: it is truncated, or a length in it is wrong",
                self.decoder.offset()
            ),
            DecodeError::UnknownType(value_type) => format!(
                "unknown type {value_type}: the file is damaged, or was not written by Redis or Valkey"
            ),
            DecodeError::Invalid(what) => format!("the file is damaged: {what}"),
            _ => "the file is damaged".to_owned(),
        };
        self.context.data_error(format_args!("{}: {cause}", self.describe_key()))
    }

    fn refuse(&self, cause: &str) -> Result<(), ReadError> {
        Err(self.context.data_error(cause).into())
    }

    fn read_all(&mut self) -> Result<(), ReadError> {
        self.read_header()?;
        loop {
            (self.context.offset, self.is_within_key) = (self.decoder.offset(), false);
            match self.decoder.take()? {
                [END_OF_FILE] => return self.read_checksum(),
                [HASH_TEMPLATE] if self.decoder.has_templates() => {
                    self.decoder.define_template()?
                }
                [opcode @ KEY_METADATA..END_OF_FILE] => self.read_opcode(opcode)?,
                [value_type] => self.read_key(value_type)?,
            }
            if self.decoder.take_rejection().is_some() {
                return Err(DecodeError::Invalid("a string outside of keys exceeds 64 MiB").into());
            }
        }
    }

    fn read_header(&mut self) -> Result<(), ReadError> {
        let head: [u8; 9] = self.decoder.take()?;
        let version = |name: &str| -> Option<u16> {
            str::from_utf8(head.strip_prefix(name.as_bytes())?).ok()?.parse().ok()
        };
        self.decoder.version = match (version("REDIS"), version("VALKEY")) {
            (Some(known @ 1..=NEWEST_REDIS_VERSION), _) | (_, Some(known @ VALKEY_VERSION)) => {
                known
            }
            (Some(newer @ 1..), _) | (_, Some(newer @ VALKEY_VERSION..)) => {
                return self.refuse(&format!(
                    "RDB version {newer} is newer than this program supports: it reads up to \
                     {NEWEST_REDIS_VERSION} (Redis 8.10), and {VALKEY_VERSION} (Valkey 9.1)"
                ));
            }
            _ => return self.refuse("it has no RDB header"),
        };
        Ok(())
    }

    fn read_checksum(&mut self) -> Result<(), ReadError> {
        if self.decoder.version >= FIRST_VERSION_WITH_CHECKSUM {
            let (right, stated) = (self.decoder.checksum(), self.decoder.take()?);
            // A server that is configured to skip the checksum writes 0.
            if ![right, 0].contains(&u64::from_le_bytes(stated)) {
                return self.refuse("checksum mismatch: the file is damaged before this offset");
            }
        }
        self.context.offset = self.decoder.offset();
        Ok(())
    }

    fn skip_numbers(&mut self, count: usize) -> Result<(), DecodeError> {
        (0..count).try_for_each(|_| self.decoder.number().map(drop))
    }

    fn read_opcode(&mut self, opcode: u8) -> Result<(), ReadError> {
        match opcode {
            SELECT_DB => self.database = self.decoder.number()?,
            EXPIRE_TIME_MS => {
                self.expires_at = Some(self.decoder.time()?).filter(|time| *time != -1)
            }
            EXPIRE_TIME_SECONDS => {
                self.expires_at = Some(i64::from(i32::from_le_bytes(self.decoder.take()?)) * 1000);
            }
            FREQUENCY => _ = self.decoder.take::<1>()?,
            IDLE_TIME => self.skip_numbers(1)?,
            RESIZE_DB => self.skip_numbers(2)?,
            SLOT_INFO => self.skip_numbers(3)?,
            AUX_FIELD => self.read_aux_field()?,
            LIBRARY => {
                let source = self.decoder.string()?;
                self.request(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &source])?;
            }
            PRERELEASE_LIBRARY => self.refuse(
                "it contains functions saved by a release candidate of Redis 7.0, which Redis \
                 itself no longer reads",
            )?,
            MODULE_AUX => {
                let module = self.skip_module()?;
                self.context.skip_or_fail(UnsupportedData::Modules, || {
                    format!("data of the module {module}")
                })?;
            }
            _ if self.decoder.is_valkey() => self.refuse(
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

    fn read_aux_field(&mut self) -> Result<(), ReadError> {
        let (name, value) = (self.decoder.string()?, self.decoder.string()?);
        let summary = &mut self.context.summary;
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
            _ if DESCRIPTIVE_AUX_FIELDS.split(' ').any(|known| known.as_bytes() == name) => {}
            _ => _ = summary.unknown_aux_field.get_or_insert_with(|| quote_word(&name)),
        }
        Ok(())
    }

    fn expire_member(&mut self, expires_at: &[u8]) -> anyhow::Result<()> {
        let Some(((key, database), value_type)) = self.key.clone().zip(self.kept_type) else {
            return Ok(());
        };
        let member = std::mem::take(&mut self.member);
        if HASH_TYPES.contains(&value_type) {
            let words: [&[u8]; 6] = [b"HPEXPIREAT", &key, expires_at, b"FIELDS", b"1", &member];
            return self.request(database as u8, &words);
        }
        self.context.skip_or_fail(UnsupportedData::MemberTtls, || {
            format!(
                "KeyDB's EXPIREMEMBER of {} in {}",
                quote_word(&member),
                describe_key(&key, database)
            )
        })
    }

    fn request(&mut self, database: u8, words: &[&[u8]]) -> anyhow::Result<()> {
        let request = arguments::encode(words.iter().copied());
        self.context.put(database, Item::Request(Arguments::decode_unchecked(&request)))
    }

    fn read_key(&mut self, value_type: u8) -> Result<(), ReadError> {
        let (database, expires_at) = (self.database, self.expires_at.take());
        let key = self.decoder.string()?;
        (self.is_within_key, self.kept_type) = (true, None);
        let (key, _) = self.key.insert((key, database));
        let value = match LoadedKey::read(&mut self.decoder, value_type, key, expires_at) {
            Ok(value) => Ok(value),
            Err(DecodeError::UnknownType(_)) => Err(Some(self.skip_unsupported_value(value_type)?)),
            Err(DecodeError::Empty) => Err(None),
            Err(flaw) => return Err(flaw.into()),
        };
        let lack = self.decoder.take_rejection();
        let has_data_of_modules = std::mem::take(&mut self.has_data_of_modules);
        let mut skip_or_fail = |loss, what: &str| {
            let (key, _) = self.key.as_ref().expect("just read");
            self.context.skip_or_fail(loss, || format!("{}{what}", describe_key(key, database)))
        };
        match (value, &lack) {
            _ if database >= DATABASES.into() => skip_or_fail(UnsupportedData::Databases, "")?,
            (Err(Some((loss, what))), _) => skip_or_fail(loss, &what)?,
            (_, Some(DecodeError::TooLong)) => skip_or_fail(UnsupportedData::LongStrings, "")?,
            (Err(None), _) => {}
            (Ok(value), _) => {
                if lack.is_some() {
                    skip_or_fail(UnsupportedData::Producers, ", which has IDMP producer IDs")?;
                }
                if has_data_of_modules {
                    skip_or_fail(UnsupportedData::Modules, ", to which modules have added data")?;
                }
                self.context.put(database as u8, Item::Key(value))?;
                self.context.summary.keys += 1;
                self.kept_type = Some(value_type);
            }
        }
        Ok(())
    }

    /// Skips a value of a type that the store does not support. Returns the kind of loss, and text
    /// to append to the key's description.
    fn skip_unsupported_value(
        &mut self,
        value_type: u8,
    ) -> Result<(UnsupportedData, String), ReadError> {
        match value_type {
            TYPE_MODULE => {
                Ok((UnsupportedData::Modules, format!(", of the module {}", self.skip_module()?)))
            }
            TYPE_ARRAY if !self.decoder.is_valkey() => {
                self.skip_array()?;
                Ok((UnsupportedData::Arrays, String::new()))
            }
            TYPE_PRERELEASE_MODULE => {
                let cause = "only the module that wrote it can determine its length";
                Err(self
                    .context
                    .data_error(format_args!("{}: {cause}", self.describe_key()))
                    .into())
            }
            TYPE_RATE_LIMITER if self.decoder.has_templates() => {
                let cause = "it is a GCRA rate limiter, which cannot be loaded or skipped; delete \
                             it, and save the file again";
                Err(self
                    .context
                    .data_error(format_args!("{}: {cause}", self.describe_key()))
                    .into())
            }
            _ => Err(DecodeError::UnknownType(value_type).into()),
        }
    }

    /// Skips a module's value, and returns the name of its type. The ID holds nine six-bit letters,
    /// followed by a ten-bit version.
    fn skip_module(&mut self) -> Result<String, DecodeError> {
        const LETTERS: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let id = self.decoder.number()?;
        self.skip_fields_of_module()?;
        Ok((0..9).map(|at| char::from(LETTERS[(id >> (58 - 6 * at)) as usize % 64])).collect())
    }

    fn skip_fields_of_module(&mut self) -> Result<(), DecodeError> {
        loop {
            match self.decoder.number()? {
                0 => break,
                1 | 2 => self.skip_numbers(1)?,
                3 => _ = self.decoder.take::<4>()?,
                4 => _ = self.decoder.take::<8>()?,
                5 => drop(self.decoder.string()?),
                _ => return Err(DecodeError::Invalid("the module data is invalid")),
            }
        }
        self.decoder.take_rejection();
        Ok(())
    }

    /// Skips an array. It may have a cursor, and each element has an index and a type.
    fn skip_array(&mut self) -> Result<(), DecodeError> {
        let (count, has_cursor) = (self.decoder.number()?, self.decoder.number()? != 0);
        self.skip_numbers(has_cursor.into())?;
        (0..count).try_for_each(|_| match (self.decoder.number()?, self.decoder.number()?) {
            (_, 0 | 3) => self.decoder.string().map(drop),
            (_, 1 | 2) => self.decoder.take::<8>().map(drop),
            _ => Err(DecodeError::Invalid("an array element has an unknown type")),
        })
    }
}
