//! Commands that involve more than one database.

use crate::commands::row::Price::Free;
use crate::commands::row::{Call, NINTH, Row, STRING_COPY_PRICE, row};
use crate::events::keys::KeyEvent;
use crate::keyspace::database::counted_bytes;
use crate::keyspace::store::Store;
use crate::keyspace::work_costs;
use crate::protocol::categories::{self, DANGEROUS, FAST};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{ANY_KEY, CHANGES, READS, REPLACES, key, mixed_keys};
use crate::protocol::keys::Keys::Two;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scope::DATABASES;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("move", 3, NINTH, &[categories::KEYSPACE, FAST], key(CHANGES), STRING_COPY_PRICE, "K 1")
        .event_name("").writes(move_key),
    row("copy", -3, NINTH, &[categories::KEYSPACE], mixed_keys(Two, READS, REPLACES), STRING_COPY_PRICE,
        "K K db 1 replace")
        .event_name("copy_to").grows(copy),
    row("swapdb", 3, NINTH, &[categories::KEYSPACE, FAST, DANGEROUS], ANY_KEY, Free, "0 1")
        .writes(swapdb),
];

/// The query whose reply is a string with the lines of `INFO keyspace`.
pub const KEYSPACE_QUERY: &[u8] = b"\x01\x08keyspace";

const SAME_OBJECT: &str = "ERR source and destination objects are the same";

/// Parses the number of a database.
///
/// # Errors
/// The text of Redis's error, if there is no such database.
pub fn parse_database_number(argument: &[u8]) -> std::result::Result<u8, &'static str> {
    check_database_number(parse_i32(argument)?)
}

fn parse_i32(argument: &[u8]) -> std::result::Result<i32, &'static str> {
    i32::try_from(reply::parse_decimal(argument).ok_or(reply::NOT_AN_INTEGER)?)
        .or(Err("ERR value is out of range, value must between -2147483648 and 2147483647"))
}

fn check_database_number(number: i32) -> std::result::Result<u8, &'static str> {
    let number = u8::try_from(number).ok().filter(|number| *number < DATABASES);
    number.ok_or("ERR DB index is out of range")
}

/// Answers [`KEYSPACE_QUERY`]. As in Redis, an `avg_ttl` of 0 means that there is no estimate.
pub fn put_keyspace(store: &Store, reply: &mut Vec<u8>) {
    let mut lines = String::new();
    for (number, database) in store.state.databases.iter().enumerate() {
        let (keys, expires) = (database.pairs.len(), database.deadlines.count());
        if keys > 0 {
            lines += &format!("db{number}:keys={keys},expires={expires},avg_ttl=0");
            // Add `subexpiry` only if it is nonzero, because older metrics exporters drop lines
            // with four fields.
            lines += &match database.field_deadlines.count() {
                0 => "\r\n".to_owned(),
                hashes => format!(",subexpiry={hashes}\r\n"),
            };
        }
    }
    reply::bulk(reply, lines.as_bytes());
}

fn move_key(store: &mut Store, call: &mut Call) -> Result {
    let (key, target) = (call.shift(), parse_database_number(call.shift())?);
    if target == store.request.scope.database {
        return Err(SAME_OBJECT.into());
    }
    let is_taken = store.view().of_database(target).contains(key);
    let moved = if is_taken { None } else { store.remove_as(key, KeyEvent::default()) };
    reply::boolean(call.reply, moved.is_some());
    if let Some(pair) = moved {
        store.in_database(target, |store| store.put(key, pair.renamed(key)));
        store.notify("move_from", key);
        store.in_database(target, |store| store.notify("move_to", key));
    }
    Ok(())
}

fn copy(store: &mut Store, call: &mut Call) -> Result {
    let (old, new) = (call.shift(), call.shift());
    let (mut target, mut replaces) = (store.request.scope.database, false);
    while let Some(option) = call.arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"REPLACE" => replaces = true,
            b"DB" => target = parse_database_number(call.arguments.next().ok_or(SYNTAX_ERROR)?)?,
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    if (new, target) == (old, store.request.scope.database) {
        return Err(SAME_OBJECT.into());
    }
    let may_write_target = replaces || !store.view().of_database(target).contains(new);
    let copied = store.pair(old).filter(|_| may_write_target).cloned();
    if let Some(pair) = &copied {
        store.check_room(counted_bytes(pair.memory(), pair.overcounted(), store.state.level))?;
        store.view().spend(work_costs::of(pair.value()));
        store.in_database(target, |store| store.put(new, pair.copied(new)));
    }
    reply::boolean(call.reply, copied.is_some());
    Ok(())
}

fn swapdb(store: &mut Store, call: &mut Call) -> Result {
    let one = parse_i32(call.shift()).or(Err("ERR invalid first DB index"))?;
    let other = parse_i32(call.shift()).or(Err("ERR invalid second DB index"))?;
    let (one, other) = (check_database_number(one)?, check_database_number(other)?);
    if one != other {
        store.swap(one, other);
    }
    reply::ok(call.reply);
    Ok(())
}
