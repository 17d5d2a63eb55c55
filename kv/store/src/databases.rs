//! Commands that involve more than one database.

use messages::Level;

use super::arguments::Arguments;
use super::categories::{DANGEROUS, FAST};
use super::command::{Command, Handled, Keys, fallible, integer, since, write};
use super::reply::{self, SYNTAX_ERROR};
use super::scope::DATABASES;
use super::{Store, work};

pub(crate) const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        write("move", 3, Keys::First, fallible!(move_key)).with(FAST),
        write("copy", -3, Keys::Two, fallible!(copy)),
        write("swapdb", 3, Keys::Unnamed, fallible!(swapdb)).with(FAST.and(DANGEROUS)),
    ],
);

/// The query whose reply is a string with the lines of `INFO keyspace`.
pub const KEYSPACE: &[u8] = b"\x01\x08keyspace";

const SAME: &str = "ERR source and destination objects are the same";

/// Parses the number of a database.
///
/// # Errors
/// The text of Redis's error, if there is no such database.
pub fn number(argument: &[u8]) -> Handled<u8> {
    existing(narrow(argument)?)
}

fn narrow(argument: &[u8]) -> Handled<i32> {
    i32::try_from(integer(argument)?)
        .or(Err("ERR value is out of range, value must between -2147483648 and 2147483647"))
}

fn existing(number: i32) -> Handled<u8> {
    let number = u8::try_from(number).ok().filter(|number| *number < DATABASES);
    number.ok_or("ERR DB index is out of range")
}

/// Answers [`KEYSPACE`]. For Redis, too, an `avg_ttl` of 0 means that there is no estimate.
pub(crate) fn put_keyspace(store: &Store, reply: &mut Vec<u8>) {
    let mut lines = String::new();
    for (number, database) in store.databases.iter().enumerate() {
        let (keys, expires) = (database.pairs.len(), database.deadlines.count());
        if keys > 0 {
            lines += &format!("db{number}:keys={keys},expires={expires},avg_ttl=0\r\n");
        }
    }
    reply::bulk(reply, lines.as_bytes());
}

fn move_key(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, target) = (arguments.shift(), number(arguments.shift())?);
    if target == store.scope.database {
        return Err(SAME);
    }
    let is_taken = store.view().of_database(target).contains(key);
    let moved = if is_taken { None } else { store.remove(key) };
    if let Some(pair) = &moved {
        store.in_database(target, |store| store.set_like(key, pair));
    }
    reply::boolean(reply, moved.is_some());
    Ok(())
}

fn copy(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (old, new) = (arguments.shift(), arguments.shift());
    let (mut target, mut replaces) = (store.scope.database, false);
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"REPLACE" => replaces = true,
            b"DB" => target = number(arguments.next().ok_or(SYNTAX_ERROR)?)?,
            _ => return Err(SYNTAX_ERROR),
        }
    }
    if (new, target) == (old, store.scope.database) {
        return Err(SAME);
    }
    let is_free = replaces || !store.view().of_database(target).contains(new);
    let copied = store.pair(old).filter(|_| is_free).cloned();
    if let Some(pair) = &copied {
        store.view().spend(pair.collection().map_or(0, work::of));
        store.in_database(target, |store| store.set_like(new, pair));
    }
    reply::boolean(reply, copied.is_some());
    Ok(())
}

fn swapdb(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let one = narrow(arguments.shift()).or(Err("ERR invalid first DB index"))?;
    let other = narrow(arguments.shift()).or(Err("ERR invalid second DB index"))?;
    let (one, other) = (existing(one)?, existing(other)?);
    if one != other {
        for number in [one, other] {
            store.in_database(number, |store| store.database().swapped = store.revision);
        }
        store.databases.swap(one.into(), other.into());
    }
    reply::ok(reply);
    Ok(())
}
