//! The commands of the store and those of the server, as one list.

use std::sync::LazyLock;

use store::arguments::Arguments;
use store::categories::{Categories, NONE};
use store::rows::{self as stored, EMULATED, KeyUses};

use crate::commands::{self, Kind};

const CONTAINER: &str = "Has subcommands.";
const LOGGED: &str = "Enters the log, and is answered when a majority has it on disk.";

/// A command or a subcommand.
pub struct Row {
    pub name: &'static str,
    pub arity: i32,
    pub categories: Categories,
    pub keys: KeyUses,
    pub summary: &'static str,
    /// Whether the store executes it.
    pub is_stored: bool,
    pub is_write: bool,
    pub grows: bool,
    pub is_for_scripts: bool,
    /// Whether clients may send the command before they have authenticated.
    pub is_free: bool,
    pub subcommands: Vec<Row>,
}

impl Row {
    fn stored(command: &stored::Row) -> Row {
        let (categories, summary) = match command.subcommands {
            [] if command.is_write() => (command.categories(), LOGGED),
            [] => (command.categories(), "Reads the store, and does not enter the log."),
            _ => (NONE.completed(), CONTAINER),
        };
        Row {
            name: command.name,
            arity: command.arity,
            categories,
            keys: command.keys,
            summary,
            is_stored: true,
            is_write: command.is_write(),
            grows: command.grows,
            is_for_scripts: command.is_for_scripts(),
            is_free: false,
            subcommands: command.subcommands.iter().map(Row::stored).collect(),
        }
    }

    fn own(command: &commands::Command) -> Row {
        let (summary, subcommands) = match command.kind {
            Kind::Container(rows) => (CONTAINER, rows.iter().map(Row::own).collect()),
            Kind::Session(_) => (LOGGED, Vec::new()),
            _ => ("Is handled by the node that the client is connected to.", Vec::new()),
        };
        Row {
            name: command.name,
            arity: command.arity,
            categories: command.marks.completed(),
            keys: command.keys(),
            summary,
            is_stored: false,
            is_write: false,
            grows: false,
            is_for_scripts: EMULATED.contains(&command.name),
            is_free: command.is_free(),
            subcommands,
        }
    }

    pub fn is_in(&self, category: &str) -> bool {
        Categories::named(category.as_bytes()).is_some_and(|named| self.categories.meets(named))
    }
}

/// Returns all commands, in alphabetical order.
pub fn all() -> &'static [Row] {
    static ALL: LazyLock<Vec<Row>> = LazyLock::new(|| {
        let mut rows: Vec<Row> = stored::all().map(Row::stored).collect();
        for own in commands::COMMANDS.iter().map(Row::own) {
            match rows.iter_mut().find(|row| row.name == own.name) {
                Some(shared) => shared.subcommands.extend(own.subcommands),
                None => rows.push(own),
            }
        }
        rows.sort_by_key(|row| row.name);
        rows
    });
    &ALL
}

pub fn with_subcommands() -> impl Iterator<Item = &'static Row> {
    all().iter().flat_map(|row| std::iter::once(row).chain(&row.subcommands))
}

/// Finds `command` or `command|subcommand`, in any case.
pub fn find(name: &[u8]) -> Option<&'static Row> {
    with_subcommands().find(|row| name.eq_ignore_ascii_case(row.name.as_bytes()))
}

/// Removes the name of a command or subcommand from the front of a request, and returns its
/// description.
pub fn take(request: &mut Arguments) -> Option<&'static Row> {
    let row = find(request.shift()).filter(|row| !row.name.contains('|'))?;
    if row.subcommands.is_empty() || request.len() == 0 {
        return Some(row);
    }
    find(&[row.name.as_bytes(), b"|", request.shift()].concat())
}
