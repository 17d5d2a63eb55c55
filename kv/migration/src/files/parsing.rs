//! What the readers of snapshots and of commands share: where things go, and how a fault is told.

use std::collections::BTreeMap;
use std::{fmt, io};

use console::exit::{self, Failure};
use store::arguments::Arguments;
use store::rdb_loading::Loaded;

use super::source;
use super::unsupported::{Drops, Loss};
use crate::quoting::shown;

/// A part of the content.
pub enum Item<'a> {
    Key(Loaded),
    Request(Arguments<'a>),
}

/// Takes an item, with the number of its database.
pub type Sink<'a> = &'a mut dyn FnMut(u8, Item) -> anyhow::Result<()>;

/// The error of a sink that is about the item. The reader adds where that is.
#[derive(Debug)]
pub struct RejectedItem(pub String);

impl fmt::Display for RejectedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for RejectedItem {}

/// What was read. As text, it has a line for each thing that people should know.
#[derive(Debug, Default)]
pub struct Summary {
    /// Number of keys that came from snapshots.
    pub keys: u64,
    /// The database that is selected where a master's stream follows the snapshot.
    pub stream_database: u64,
    /// How often each kind was left out, and where first.
    pub(super) dropped: BTreeMap<Loss, (u64, String)>,
    /// The name of the first auxiliary field of a snapshot whose meaning is not known.
    pub(super) unknown_fact: Option<String>,
    /// Whether a snapshot says that append-only files belong to it, and no command has followed.
    pub(super) is_only_base: bool,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (loss, (count, first)) in &self.dropped {
            let more = if *count > 1 { format!(", and {} more", count - 1) } else { String::new() };
            writeln!(f, "dropped ({loss}): {first}{more}")?;
        }
        if let Some(name) = &self.unknown_fact {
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

/// The state of reading.
pub struct Reading<'a> {
    /// The present file, and the place of the present item in its unpacked content.
    pub name: String,
    pub offset: u64,
    pub summary: Summary,
    drops: &'a Drops,
    sink: Sink<'a>,
}

impl<'a> Reading<'a> {
    pub fn new(name: &str, drops: &'a Drops, sink: Sink<'a>) -> Reading<'a> {
        Reading { name: name.to_owned(), offset: 0, summary: Summary::default(), drops, sink }
    }

    pub fn fault(&self, cause: impl fmt::Display) -> anyhow::Error {
        let text = format!("{}, at byte {}: {cause}", self.name, self.offset);
        Failure::new(exit::DATA, text).into()
    }

    pub fn unreadable(&self, error: &io::Error) -> anyhow::Error {
        source::unreadable(&self.name, error).into()
    }

    pub fn put(&mut self, database: u8, item: Item) -> anyhow::Result<()> {
        (self.sink)(database, item).map_err(|error| match error.downcast::<RejectedItem>() {
            Ok(unfit) => self.fault(unfit),
            Err(other) => other,
        })
    }

    /// Leaves something out, or fails if that is not allowed.
    pub fn lose(&mut self, loss: Loss, what: impl FnOnce() -> String) -> anyhow::Result<()> {
        if !self.drops.allow(loss) {
            return Err(self.fault(format_args!("{}: {}", what(), loss.advice())));
        }
        self.summary.dropped.entry(loss).or_insert_with(|| (0, what())).0 += 1;
        Ok(())
    }
}

pub fn shown_key(key: &[u8], database: u64) -> String {
    format!("key {} of database {database}", shown(key))
}
