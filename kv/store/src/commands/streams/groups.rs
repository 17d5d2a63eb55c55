//! `XGROUP`: makes and removes the groups of a stream, and their consumers.

use super::nack::owners_of_released;
use super::replies::{no_group, subcommand_syntax_error};
use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, container, help, row};
use crate::keyspace::store::Store;
use crate::memory::deadline::TimeBase;
use crate::memory::stream::groups::Group;
use crate::memory::stream::{Id, Stream};
use crate::protocol::categories::STREAM;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, INSERTS, NO_KEYS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply;

pub const COMMANDS: &[Row] = &[container("xgroup", TENTH, &[STREAM], XGROUP)];

#[rustfmt::skip]
const XGROUP: &[Row] = &[
    row("xgroup|create", -5, TENTH, &[STREAM], key(INSERTS), PerArgument, "x g 0 mkstream | x K $")
        .event_name("xgroup-create").grows(create),
    row("xgroup|setid", -5, TENTH, &[STREAM], key(UPDATES), PerArgument, "x g N")
        .event_name("xgroup-setid").writes(setid),
    row("xgroup|destroy", 4, TENTH, &[STREAM], key(DELETES), PerArgument, "x K")
        .event_name("xgroup-destroy").writes(destroy),
    row("xgroup|createconsumer", 5, TENTH, &[STREAM], key(INSERTS), PerArgument, "x g K")
        .event_name("xgroup-createconsumer").grows(createconsumer),
    row("xgroup|delconsumer", 5, TENTH, &[STREAM], key(DELETES), PerArgument, "x g K")
        .event_name("xgroup-delconsumer").writes(delconsumer),
    row("xgroup|help", 2, TENTH, &[STREAM], NO_KEYS, PerArgument, "")
        .reads(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "XGROUP <subcommand> <key> <group> [<argument> ...]",
    "CREATE <id> | $ [MKSTREAM] [ENTRIESREAD <count>]: makes a group that gets the entries after the id.",
    "SETID <id> | $ [ENTRIESREAD <count>]: moves it there.",
    "DESTROY: removes it, with its pending entries.",
    "CREATECONSUMER <name>, DELCONSUMER <name>: adds a consumer; removes one, with its pending entries.",
];

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you \
    may want to use the MKSTREAM option to create an empty stream automatically.";

fn existing_group<'a>(store: &'a Store, key: &[u8], name: &[u8]) -> Result<(&'a Stream, Group)> {
    let stream = store.view().stream(key)?.ok_or(NO_KEY)?;
    Ok((stream, stream.group(name).ok_or_else(|| no_group(key, name))?))
}

/// Returns whether the options have `MKSTREAM`, and the number of entries read.
fn options(call: &mut Call, may_make: bool) -> Result<(bool, Option<u64>)> {
    let (mut makes, mut read) = (false, -1);
    while let Some(option) = call.arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"MKSTREAM" if may_make => makes = true,
            b"ENTRIESREAD" if call.arguments.len() > 0 => read = integer(call.shift())?,
            _ => return Err(subcommand_syntax_error(call.row.name)),
        }
        if read < -1 {
            return Err("ERR value for ENTRIESREAD must be positive or -1".into());
        }
    }
    Ok((makes, read.try_into().ok()))
}

fn create(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, id] = call.arguments.shift_array();
    let (makes, read) = options(call, true)?;
    let stream = store.view().stream(key)?;
    let last = stream.map(|stream| stream.last).or(makes.then_some(Id::ZERO)).ok_or(NO_KEY)?;
    let last = if id == b"$" { last } else { ids::parse(id)? };
    if stream.is_some_and(|stream| stream.group(name).is_some()) {
        return Err("BUSYGROUP Consumer Group name already exists".into());
    }
    store.edit_stream(key, |stream| _ = stream.set_group(name, last, read));
    replica_effects::replicate_group(store, [key, name], true);
    reply::ok(call.reply);
    Ok(())
}

fn setid(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, id] = call.arguments.shift_array();
    let ((_, read), (stream, _)) = (options(call, false)?, existing_group(store, key, name)?);
    let last = if id == b"$" { stream.last } else { ids::parse_bound(id, 0)? };
    store.edit_stream(key, |stream| _ = stream.set_group(name, last, read));
    replica_effects::replicate_group(store, [key, name], false);
    reply::ok(call.reply);
    Ok(())
}

fn destroy(store: &mut Store, call: &mut Call) -> Result {
    let [key, name] = call.arguments.shift_array();
    let group = store.view().stream(key)?.ok_or(NO_KEY)?.group(name);
    if let Some(group) = group {
        store.edit_stream(key, |stream| stream.remove_group(name, group));
    }
    reply::boolean(call.reply, group.is_some());
    Ok(())
}

fn createconsumer(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, consumer] = call.arguments.shift_array();
    let ((stream, group), now) =
        (existing_group(store, key, name)?, store.state.now.millis(TimeBase::Log));
    let is_new = stream.consumer(group, consumer).is_none();
    if is_new {
        store.check_room(3 * consumer.len())?;
        store.edit_stream(key, |stream| stream.touch_consumer(group, consumer, now, None));
    }
    reply::boolean(call.reply, is_new);
    Ok(())
}

fn delconsumer(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, consumer] = call.arguments.shift_array();
    let (stream, group) = existing_group(store, key, name)?;
    let released = owners_of_released(store.view(), stream, group);
    let number = stream.consumer(group, consumer).map(|known| known.number);
    let number = number.filter(|number| !released.contains(number));
    reply::count(call.reply, number.map_or(0, |_| stream.count_pending(group, number)));
    if let Some(number) = number {
        store.edit_stream(key, |stream| stream.remove_consumer(group, consumer, number));
        if consumer.is_empty() {
            // A replica would drop the released entries too, so it gets the whole stream instead.
            store.send_changes_to_redis_replicas();
        }
    }
    Ok(())
}
