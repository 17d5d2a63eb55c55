//! What the RDB and AOF readers share: the sink for their items, and the reporting of errors.

use std::collections::BTreeMap;
use std::{fmt, io};

use console::exit::{self, Failure};
use store::arguments::Arguments;
use store::rdb_loading::LoadedKey;

use super::source;
use super::unsupported::{AllowedDrops, UnsupportedData};
use crate::quoting::quote_word;

/// A key or a command that was read from a file.
pub enum Item<'a> {
    Key(LoadedKey),
    Request(Arguments<'a>),
}

/// A callback that receives an item and the number of its database.
pub type Sink<'a> = &'a mut dyn FnMut(u8, Item) -> anyhow::Result<()>;

/// An error by which a sink rejects an item. The reader adds the item's location.
#[derive(Debug)]
pub struct RejectedItem(pub String);

impl fmt::Display for RejectedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for RejectedItem {}

/// A summary of what was read. Its `Display` output has a line for each thing that the user should
/// know.
#[derive(Debug, Default)]
pub struct Summary {
    /// Number of keys that came from snapshots.
    pub keys: u64,
    /// The database that is selected where a master's stream follows the snapshot.
    pub stream_database: u64,
    /// For each kind of data that was skipped: how often, and a description of the first case.
    pub(super) dropped: BTreeMap<UnsupportedData, (u64, String)>,
    /// The name of the first auxiliary field of a snapshot whose meaning is not known.
    pub(super) unknown_aux_field: Option<String>,
    /// Whether a snapshot says that append-only files belong to it, and no command has followed.
    pub(super) is_only_base: bool,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (loss, (count, first)) in &self.dropped {
            let more = if *count > 1 { format!(", and {} more", count - 1) } else { String::new() };
            writeln!(f, "dropped ({loss}): {first}{more}")?;
        }
        if let Some(name) = &self.unknown_aux_field {
            writeln!(f, "skipped unknown auxiliary fields, such as {name}")?;
        }
        if self.is_only_base {
            writeln!(
                f,
                "this was only the base file of a multi-part AOF: later writes are in the \
                 incremental files"
            )?;
        }
        Ok(())
    }
}

/// The state that is shared while files are read.
pub struct ReadContext<'a> {
    /// The name of the current file.
    pub name: String,
    /// The offset of the current item in the file's decompressed content.
    pub offset: u64,
    pub summary: Summary,
    drops: &'a AllowedDrops,
    sink: Sink<'a>,
}

impl<'a> ReadContext<'a> {
    pub fn new(name: &str, drops: &'a AllowedDrops, sink: Sink<'a>) -> ReadContext<'a> {
        ReadContext { name: name.to_owned(), offset: 0, summary: Summary::default(), drops, sink }
    }

    pub fn data_error(&self, cause: impl fmt::Display) -> anyhow::Error {
        let text = format!("{}, at byte {}: {cause}", self.name, self.offset);
        Failure::new(exit::DATA, text).into()
    }

    pub fn unreadable(&self, error: &io::Error) -> anyhow::Error {
        source::unreadable(&self.name, error).into()
    }

    pub fn put(&mut self, database: u8, item: Item) -> anyhow::Result<()> {
        (self.sink)(database, item).map_err(|error| match error.downcast::<RejectedItem>() {
            Ok(unfit) => self.data_error(unfit),
            Err(other) => other,
        })
    }

    /// Records that something is skipped, or fails if `--drop` does not allow it.
    pub fn skip_or_fail(
        &mut self,
        loss: UnsupportedData,
        what: impl FnOnce() -> String,
    ) -> anyhow::Result<()> {
        if !self.drops.allow(loss) {
            return Err(self.data_error(format_args!("{}: {}", what(), loss.advice())));
        }
        self.summary.dropped.entry(loss).or_insert_with(|| (0, what())).0 += 1;
        Ok(())
    }
}

pub fn describe_key(key: &[u8], database: u64) -> String {
    format!("key {} of database {database}", quote_word(key))
}
