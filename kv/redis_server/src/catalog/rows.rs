//! The commands of the store and those of the server, as one list.

use std::sync::LazyLock;

use store::arguments::Arguments;
use store::categories::{Categories, NONE};
use store::rows::{self as stored, EMULATED_COMMANDS, KeyUses};

use crate::commands::{self, Kind};

const CONTAINER_SUMMARY: &str = "Has subcommands.";
const WRITE_SUMMARY: &str = "Enters the log, and is answered when a majority has it on disk.";

/// A command or a subcommand.
pub struct CommandInfo {
    pub name: &'static str,
    pub arity: i32,
    pub categories: Categories,
    pub keys: KeyUses,
    pub summary: &'static str,
    /// Whether the store executes it.
    pub is_store_command: bool,
    pub is_write: bool,
    /// Whether the command may add data, which Redis flags as `denyoom`.
    pub grows: bool,
    /// Whether scripts may call the command.
    pub is_for_scripts: bool,
    /// Whether clients may send the command before they have authenticated.
    pub is_allowed_without_auth: bool,
    pub subcommands: Vec<CommandInfo>,
}

impl CommandInfo {
    fn from_store(command: &stored::Row) -> CommandInfo {
        let (categories, summary) = match command.subcommands {
            [] if command.is_write() => (command.categories(), WRITE_SUMMARY),
            [] => (command.categories(), "Reads the store, and does not enter the log."),
            _ => (NONE.with_implied(), CONTAINER_SUMMARY),
        };
        CommandInfo {
            name: command.name,
            arity: command.arity,
            categories,
            keys: command.keys,
            summary,
            is_store_command: true,
            is_write: command.is_write(),
            grows: command.grows,
            is_for_scripts: command.is_allowed_in_scripts(),
            is_allowed_without_auth: false,
            subcommands: command.subcommands.iter().map(CommandInfo::from_store).collect(),
        }
    }

    fn from_server(command: &commands::Command) -> CommandInfo {
        let (summary, subcommands) = match command.kind {
            Kind::Container(rows) => {
                (CONTAINER_SUMMARY, rows.iter().map(CommandInfo::from_server).collect())
            }
            Kind::Session(_) => (WRITE_SUMMARY, Vec::new()),
            _ => ("Is handled by the node that the client is connected to.", Vec::new()),
        };
        CommandInfo {
            name: command.name,
            arity: command.arity,
            categories: command.categories.with_implied(),
            keys: command.keys(),
            summary,
            is_store_command: false,
            is_write: false,
            grows: false,
            is_for_scripts: EMULATED_COMMANDS.contains(&command.name),
            is_allowed_without_auth: command.is_allowed_without_auth(),
            subcommands,
        }
    }

    pub fn is_in_category(&self, category: &str) -> bool {
        Categories::named(category.as_bytes())
            .is_some_and(|named| self.categories.intersects(named))
    }
}

/// Returns all commands, in alphabetical order.
pub fn all() -> &'static [CommandInfo] {
    static ALL: LazyLock<Vec<CommandInfo>> = LazyLock::new(|| {
        let mut rows: Vec<CommandInfo> = stored::all().map(CommandInfo::from_store).collect();
        for own in commands::COMMANDS.iter().map(CommandInfo::from_server) {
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

pub fn with_subcommands() -> impl Iterator<Item = &'static CommandInfo> {
    all().iter().flat_map(|row| std::iter::once(row).chain(&row.subcommands))
}

/// Finds `command` or `command|subcommand`, in any case.
pub fn find(name: &[u8]) -> Option<&'static CommandInfo> {
    with_subcommands().find(|row| name.eq_ignore_ascii_case(row.name.as_bytes()))
}

/// Removes the name of a command or subcommand from the front of a request, and returns its
/// description.
pub fn take_command(request: &mut Arguments) -> Option<&'static CommandInfo> {
    let row = find(request.shift()).filter(|row| !row.name.contains('|'))?;
    if row.subcommands.is_empty() || request.len() == 0 {
        return Some(row);
    }
    find(&[row.name.as_bytes(), b"|", request.shift()].concat())
}
