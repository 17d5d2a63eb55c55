//! All commands of the store, and the lookup by name. It is built at compile time, as each request
//! needs it.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use messages::Level;

use super::arguments::Arguments;
use super::categories::{
    ADMIN, BITMAP, Categories, GEO, HASH, HYPERLOGLOG, KEYSPACE, LIST, NONE, READ, SCRIPTING, SET,
    SORTED_SET, STRING, WRITE,
};
use super::scope::Scope;
use super::{
    bitfield, bits, databases, expiry, floats, geo, hashes, hyperloglog, keys, lcs, lists, ranges,
    reply, scan, scripts, serialized, sets, sort, sorted_sets, strings, users,
};

pub use super::command::{Action, Command, Keys, takes};

/// Rows, with the category of those that state no other subject.
type Table = (Categories, &'static [Command]);
/// A row, with the category of its table.
type Listed = (Categories, &'static Command);

const TABLES: &[Table] = &[
    (STRING, strings::COMMANDS),
    (KEYSPACE, keys::COMMANDS),
    (KEYSPACE, expiry::COMMANDS),
    (KEYSPACE, keys::LATER),
    (STRING, ranges::COMMANDS),
    (BITMAP, bits::COMMANDS),
    (BITMAP, bitfield::COMMANDS),
    (STRING, floats::COMMANDS),
    (STRING, lcs::COMMANDS),
    (KEYSPACE, scan::COMMANDS),
    (KEYSPACE, serialized::COMMANDS),
    (KEYSPACE, databases::COMMANDS),
    (SCRIPTING, scripts::COMMANDS),
    (SCRIPTING, scripts::FUNCTION),
    (ADMIN, users::COMMANDS),
    (HASH, hashes::COMMANDS),
    (LIST, lists::COMMANDS),
    (SET, sets::COMMANDS),
    (SORTED_SET, sorted_sets::COMMANDS),
    (SORTED_SET, sorted_sets::ranges::COMMANDS),
    (SORTED_SET, sorted_sets::combined::COMMANDS),
    (LIST, sort::COMMANDS),
    (GEO, geo::COMMANDS),
    (GEO, geo::search::COMMANDS),
    (HYPERLOGLOG, hyperloglog::COMMANDS),
    (NONE, keys::MEMORY),
];

/// Slots of the lookup: a power of two, well above the number of commands.
const SLOTS: usize = 1024;

static INDEX: [Option<Listed>; SLOTS] = index(TABLES);

/// Hashes a name without regard to case.
const fn slot(name: &[u8]) -> usize {
    let last = name[name.len() - 1] | 0x20;
    let middle = name[name.len() / 2] | 0x20;
    let first = name[0] | 0x20;
    let word = u32::from_le_bytes([first, middle, last, name.len() as u8]);
    (word.wrapping_mul(0x9e37_79b9) >> (u32::BITS - SLOTS.ilog2())) as usize
}

const fn index(mut tables: &[Table]) -> [Option<Listed>; SLOTS] {
    let mut index = [None; SLOTS];
    while let [(category, table), others @ ..] = tables {
        let mut row = 0;
        while row < table.len() {
            let mut slot = slot(table[row].name.as_bytes());
            while index[slot].is_some() {
                slot = (slot + 1) % SLOTS;
            }
            index[slot] = Some((*category, &table[row]));
            row += 1;
        }
        tables = others;
    }
    index
}

/// Finds a command by its name, in any case.
#[inline]
pub fn find(name: &[u8]) -> Option<&'static Command> {
    listed(name).map(|(_, command)| command)
}

/// Returns all categories of a command or subcommand.
pub fn categories(command: &Command) -> Categories {
    let (outer, subcommand) = command.name.split_once('|').unwrap_or((command.name, ""));
    let of_table = listed(outer.as_bytes()).filter(|_| !command.marks.has_subject());
    let stated = command.marks.and(of_table.map_or(NONE, |(category, _)| category));
    let access = match command.action {
        _ if stated.meets(ADMIN.and(SCRIPTING)) || subcommand == "help" => NONE,
        Action::Write(_) => WRITE,
        Action::Read(_) => READ,
    };
    stated.and(access).completed()
}

#[inline]
fn listed(name: &[u8]) -> Option<Listed> {
    let mut slot = if name.is_empty() { return None } else { slot(name) };
    while let Some((category, command)) = INDEX[slot] {
        let is_same = |(known, given): (u8, &u8)| known == given.to_ascii_lowercase();
        if command.name.len() == name.len() && command.name.bytes().zip(name).all(is_same) {
            return Some((category, command));
        }
        slot = (slot + 1) % SLOTS;
    }
    None
}

/// The reason why a request cannot be executed.
#[derive(Clone, Copy, Debug)]
pub enum Invalid {
    /// The store has no such command.
    Unknown,
    /// The number of arguments is wrong for this command, or it has no such subcommand.
    For(&'static Command),
}

impl Invalid {
    /// Appends the error for the request.
    pub fn put(self, request: Arguments, reply: &mut Vec<u8>) {
        match self {
            Invalid::Unknown => reply::unknown_command(reply, request),
            Invalid::For(command) => command.refuse(request, reply),
        }
    }
}

/// Returns the command or subcommand that executes a request at a level, and its arguments.
///
/// # Errors
/// If there is none.
#[inline]
pub fn resolve(
    mut request: Arguments<'_>,
    level: Level,
) -> Result<(&'static Command, Arguments<'_>), Invalid> {
    let count = request.len();
    let exists = |command: &&Command| command.level <= level;
    let mut command = find(request.shift()).filter(exists).ok_or(Invalid::Unknown)?;
    if !command.rows.is_empty() && level >= Level::EIGHTH {
        command =
            subcommand(command, request.shift()).filter(exists).ok_or(Invalid::For(command))?;
    }
    if command.takes(count) { Ok((command, request)) } else { Err(Invalid::For(command)) }
}

#[cold]
fn subcommand(command: &Command, name: &[u8]) -> Option<&'static Command> {
    let begin = command.name.len() + 1;
    command.rows.iter().find(|row| name.eq_ignore_ascii_case(&row.name.as_bytes()[begin..]))
}

/// Returns the keys that a query names; `None` if the query may depend on any key.
pub fn keys_of(query: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let mut request = Arguments::decode(query)?;
    Scope::take(&mut request);
    let named = find(request.clone().shift())?;
    let (command, arguments) =
        resolve(request, Level::NEWEST).unwrap_or((named, Arguments::none()));
    command.keys.of(arguments)
}

/// Returns false if both requests name keys, and none of them the same.
pub fn may_share_keys(one: &[u8], other: &[u8]) -> bool {
    let named = |request| keys_of(request).map(BTreeSet::from_iter).filter(|keys| !keys.is_empty());
    named(one).zip(named(other)).is_none_or(|(one, other)| !one.is_disjoint(&other))
}

/// All commands.
pub fn all() -> &'static [Command] {
    static ALL: LazyLock<Vec<Command>> =
        LazyLock::new(|| TABLES.iter().flat_map(|(_, rows)| *rows).copied().collect());
    &ALL
}
