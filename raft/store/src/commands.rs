//! All commands of the store, and the lookup by name. It is built at compile time, as each request
//! needs it.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::arguments::Arguments;
use super::{expiry, keys, strings};

pub use super::command::{Action, Command, Keys, takes};

const TABLES: &[&[Command]] = &[strings::COMMANDS, keys::COMMANDS, expiry::COMMANDS];

/// Slots of the lookup: a power of two, well above the number of commands.
const SLOTS: usize = 512;

static INDEX: [Option<&Command>; SLOTS] = index(TABLES);

/// Hashes a name without regard to case.
const fn slot(name: &[u8]) -> usize {
    let last = name[name.len() - 1] | 0x20;
    let middle = name[name.len() / 2] | 0x20;
    let first = name[0] | 0x20;
    (first as usize * 7 + middle as usize * 31 + last as usize * 3 + name.len() * 11) % SLOTS
}

const fn index(mut tables: &[&'static [Command]]) -> [Option<&'static Command>; SLOTS] {
    let mut index = [None; SLOTS];
    while let [table, others @ ..] = tables {
        let mut row = 0;
        while row < table.len() {
            let mut slot = slot(table[row].name.as_bytes());
            while index[slot].is_some() {
                slot = (slot + 1) % SLOTS;
            }
            index[slot] = Some(&table[row]);
            row += 1;
        }
        tables = others;
    }
    index
}

/// Finds a command by its name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    let mut slot = if name.is_empty() { return None } else { slot(name) };
    while let Some(command) = INDEX[slot] {
        if command.name.as_bytes().eq_ignore_ascii_case(name) {
            return Some(command);
        }
        slot = (slot + 1) % SLOTS;
    }
    None
}

/// Returns the keys that a query names; `None` if the query may depend on any key.
pub fn keys_of(query: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let mut arguments = Arguments::decode(query)?;
    let command = find(arguments.shift())?;
    command.keys.of(arguments)
}

/// Returns false if both requests name keys, and none of them the same.
pub fn may_share_keys(one: &[u8], other: &[u8]) -> bool {
    let named = |request| keys_of(request).map(BTreeSet::from_iter).filter(|keys| !keys.is_empty());
    named(one).zip(named(other)).is_none_or(|(one, other)| !one.is_disjoint(&other))
}

/// All commands.
pub fn all() -> &'static [Command] {
    static ALL: LazyLock<Vec<Command>> = LazyLock::new(|| TABLES.concat());
    &ALL
}
