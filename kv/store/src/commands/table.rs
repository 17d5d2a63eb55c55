//! The combined command table, and the lookup by name. The lookup's hash table is built at compile
//! time, because every request uses it.

use messages::Level;

use crate::commands::row::{self, ResolveError, Row};
use crate::commands::{
    bitfield, bits, blocking, bounded_counters, change_feed, channels, conditional, databases,
    dump_restore, expiry, field_expiry, floats, geo, hashes, hyperloglog, keys, lcs, link, lists,
    scan, scripts, sets, sort, sorted_sets, streams, string_ranges, strings, users,
};
use crate::protocol::arguments::Arguments;
use crate::protocol::scope::Scope;

const TABLES: &[&[Row]] = &[
    strings::COMMANDS,
    keys::COMMANDS,
    expiry::COMMANDS,
    string_ranges::COMMANDS,
    bits::COMMANDS,
    bitfield::COMMANDS,
    floats::COMMANDS,
    bounded_counters::COMMANDS,
    lcs::COMMANDS,
    scan::COMMANDS,
    dump_restore::COMMANDS,
    databases::COMMANDS,
    scripts::COMMANDS,
    scripts::functions::COMMANDS,
    users::COMMANDS,
    hashes::COMMANDS,
    lists::COMMANDS,
    sets::COMMANDS,
    sorted_sets::COMMANDS,
    sorted_sets::ranges::COMMANDS,
    sorted_sets::combined::COMMANDS,
    sort::COMMANDS,
    geo::COMMANDS,
    geo::search::COMMANDS,
    hyperloglog::COMMANDS,
    streams::COMMANDS,
    streams::groups::COMMANDS,
    streams::info::COMMANDS,
    streams::pending::COMMANDS,
    streams::reading::COMMANDS,
    streams::deletions::COMMANDS,
    streams::nack::COMMANDS,
    blocking::COMMANDS,
    channels::COMMANDS,
    field_expiry::COMMANDS,
    conditional::COMMANDS,
    change_feed::COMMANDS,
    link::COMMANDS,
];

/// Slots of the lookup: a power of two, well above the number of commands.
const SLOTS: usize = 1024;

static INDEX: [Option<&Row>; SLOTS] = index(TABLES);

/// Hashes a name without regard to case.
const fn slot(name: &[u8]) -> usize {
    let last = name[name.len() - 1] | 0x20;
    let middle = name[name.len() / 2] | 0x20;
    let first = name[0] | 0x20;
    let word = u32::from_le_bytes([first, middle, last, name.len() as u8]);
    (word.wrapping_mul(0x9e37_79b9) >> (u32::BITS - SLOTS.ilog2())) as usize
}

const fn index(mut tables: &[&'static [Row]]) -> [Option<&'static Row>; SLOTS] {
    let mut index: [Option<&Row>; SLOTS] = [None; SLOTS];
    while let [table, others @ ..] = tables {
        let mut rows = *table;
        while let [row, later @ ..] = rows {
            let mut slot = slot(row.name.as_bytes());
            while let Some(other) = index[slot] {
                assert!(!other.name.eq_ignore_ascii_case(row.name), "two rows have one name");
                slot = (slot + 1) % SLOTS;
            }
            (index[slot], rows) = (Some(row), later);
        }
        tables = others;
    }
    index
}

/// Finds a command by its name, in any case.
#[inline]
pub fn find(name: &[u8]) -> Option<&'static Row> {
    let mut slot = if name.is_empty() { return None } else { slot(name) };
    while let Some(row) = INDEX[slot] {
        let is_same = |(known, given): (u8, &u8)| known == given.to_ascii_lowercase();
        if row.name.len() == name.len() && row.name.bytes().zip(name).all(is_same) {
            return Some(row);
        }
        slot = (slot + 1) % SLOTS;
    }
    None
}

/// Returns the command or subcommand that executes a request at a level, and its arguments.
///
/// # Errors
/// If there is none.
#[inline]
pub fn resolve(
    request: Arguments<'_>,
    level: Level,
) -> Result<(&'static Row, Arguments<'_>), ResolveError> {
    row::resolve(find, request, level)
}

/// Returns the keys that a query names; `None` if the query may depend on any key.
pub fn keys_of(query: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let mut request = Arguments::decode(query)?;
    Scope::take(&mut request);
    let named = find(request.clone().shift())?;
    let (row, arguments) = resolve(request, Level::NEWEST).unwrap_or((named, Arguments::none()));
    row.keys.places.of(arguments)
}

/// All commands.
pub fn all() -> impl Iterator<Item = &'static Row> {
    TABLES.iter().copied().flatten()
}

/// All subcommands, and all commands that have none.
pub fn runnable() -> impl Iterator<Item = &'static Row> {
    all().flat_map(|row| match row.subcommands {
        [] => std::slice::from_ref(row),
        subcommands => subcommands,
    })
}
