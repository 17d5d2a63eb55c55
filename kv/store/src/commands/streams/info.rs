//! `XINFO`: describes a stream, its groups and their consumers.

use super::nack::{count_visible_consumers, visible_consumers};
use super::replies::{
    no_group, put_array, put_entries, put_entry, put_id, subcommand_syntax_error,
};
use crate::commands::collection_helpers::FEWER_ELEMENTS_HINT;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, container, help, row};
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::deadline::TimeBase;
use crate::memory::element::End::{Back, Front};
use crate::memory::stream::groups::Group;
use crate::memory::stream::{Id, Stream};
use crate::protocol::categories::STREAM;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{NO_KEYS, READS, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply;

pub const COMMANDS: &[Row] = &[container("xinfo", TENTH, &[STREAM], XINFO)];

#[rustfmt::skip]
const XINFO: &[Row] = &[
    row("xinfo|stream", -3, TENTH, &[STREAM], key(READS), PerArgument, "x | x full count N")
        .reads(stream),
    row("xinfo|groups", 3, TENTH, &[STREAM], key(READS), PerArgument, "x")
        .reads(groups),
    row("xinfo|consumers", 4, TENTH, &[STREAM], key(READS), PerArgument, "x g")
        .reads(consumers),
    row("xinfo|help", 2, TENTH, &[STREAM], NO_KEYS, PerArgument, "")
        .reads(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "XINFO <subcommand> <key> [<argument> ...]",
    "STREAM [FULL [COUNT <count>]]: the stream; with FULL, also its entries and all about its groups.",
    "GROUPS: its groups.",
    "CONSUMERS <group>: the consumers of one.",
];

/// Appends the name of a map field, and returns the buffer so that the caller can append the value.
fn field<'a>(reply: &'a mut Vec<u8>, name: &str) -> &'a mut Vec<u8> {
    reply::bulk(reply, name.as_bytes());
    reply
}

fn existing_stream<'a>(view: View<'a>, key: &[u8]) -> Result<&'a Stream> {
    Ok(view.stream(key)?.ok_or("ERR no such key")?)
}

fn put_position(view: View, reply: &mut Vec<u8>, stream: &Stream, group: Group) {
    view.spend(STREAM_BLOCK_WORK);
    put_id(field(reply, "last-delivered-id"), group.last);
    for (name, number) in
        [("entries-read", group.read.map(|read| read as i64)), ("lag", stream.lag(group))]
    {
        match number {
            Some(number) => reply::integer(field(reply, name), number),
            None => reply::null(field(reply, name)),
        }
    }
}

fn groups(view: View, call: &mut Call) -> Result {
    let stream = existing_stream(view, call.shift())?;
    put_array(view, call.reply, stream.groups(), |reply, (name, group)| {
        reply::map(reply, 6);
        reply::bulk(field(reply, "name"), name);
        reply::count(field(reply, "consumers"), count_visible_consumers(view, stream, group));
        reply::count(field(reply, "pending"), stream.count_pending(group, None));
        put_position(view, reply, stream, group);
    })
}

fn consumers(view: View, call: &mut Call) -> Result {
    let [key, name] = call.arguments.shift_array();
    let (stream, now) = (existing_stream(view, key)?, view.now.millis(TimeBase::Log));
    let group = stream.group(name).ok_or_else(|| no_group(key, name))?;
    put_array(
        view,
        call.reply,
        visible_consumers(view, stream, group),
        |reply, (name, consumer)| {
            reply::map(reply, 4);
            reply::bulk(field(reply, "name"), name);
            reply::count(
                field(reply, "pending"),
                stream.count_pending(group, Some(consumer.number)),
            );
            let since = |time| now.saturating_sub(time).max(0);
            reply::integer(field(reply, "idle"), since(consumer.seen));
            reply::integer(field(reply, "inactive"), consumer.active.map_or(-1, since));
        },
    )
}

fn stream(view: View, call: &mut Call) -> Result {
    const DEFAULT_COUNT: usize = 10;
    let stream = existing_stream(view, call.shift())?;
    let words = Vec::from_iter(call.arguments.by_ref().take(4).map(<[u8]>::to_ascii_uppercase));
    let full = match Vec::from_iter(words.iter().map(Vec::as_slice))[..] {
        [] => None,
        [b"FULL"] => Some(DEFAULT_COUNT),
        [b"FULL", b"COUNT", b"0"] => Some(usize::MAX),
        [b"FULL", b"COUNT", count] => Some(integer(count)?.try_into().unwrap_or(DEFAULT_COUNT)),
        _ => return Err(subcommand_syntax_error(call.row.name)),
    };
    let (begin, reply) = (call.reply.len(), &mut *call.reply);
    reply::map(reply, if full.is_some() { 9 } else { 10 });
    reply::count(field(reply, "length"), stream.len as usize);
    reply::count(field(reply, "radix-tree-keys"), stream.blocks().len());
    reply::count(field(reply, "radix-tree-nodes"), stream.blocks().len() + 1);
    put_id(field(reply, "last-generated-id"), stream.last);
    put_id(field(reply, "max-deleted-entry-id"), stream.last_deleted);
    reply::count(field(reply, "entries-added"), stream.added as usize);
    put_id(field(reply, "recorded-first-entry-id"), stream.id_at(Front));
    let Some(count) = full else {
        reply::count(field(reply, "groups"), stream.count_groups());
        for (name, end) in [("first-entry", Front), ("last-entry", Back)] {
            match stream.entry_at(end) {
                Some(entry) => put_entry(field(reply, name), entry),
                None => reply::null(field(reply, name)),
            }
        }
        return view.check_reply(reply.len() - begin, FEWER_ELEMENTS_HINT);
    };
    put_entries(
        view,
        field(reply, "entries"),
        stream.entries(Id::ZERO..=Id::MAX, Front).take(count),
    )?;
    reply::array(field(reply, "groups"), stream.count_groups());
    let full = FullInfoReply { view, stream, count, begin };
    stream.groups().try_for_each(|(name, group)| full.put_group(reply, name, group))
}

/// Writes the reply to `XINFO STREAM FULL`. `begin` is the reply's offset in the buffer, and
/// `count` limits the length of each list of entries.
struct FullInfoReply<'a> {
    view: View<'a>,
    stream: &'a Stream,
    count: usize,
    begin: usize,
}

impl FullInfoReply<'_> {
    fn put_group(&self, reply: &mut Vec<u8>, name: &[u8], group: Group) -> Result {
        reply::map(reply, 7);
        reply::bulk(field(reply, "name"), name);
        put_position(self.view, reply, self.stream, group);
        self.put_pending(reply, group, None)?;
        reply::array(
            field(reply, "consumers"),
            count_visible_consumers(self.view, self.stream, group),
        );
        visible_consumers(self.view, self.stream, group).try_for_each(|(name, consumer)| {
            let to_wall_time = |time: i64| time.saturating_add(self.view.now.wall_offset_millis());
            reply::map(reply, 5);
            reply::bulk(field(reply, "name"), name);
            reply::integer(field(reply, "seen-time"), to_wall_time(consumer.seen));
            reply::integer(field(reply, "active-time"), consumer.active.map_or(-1, to_wall_time));
            self.put_pending(reply, group, Some(consumer.number))
        })
    }

    fn put_pending(&self, reply: &mut Vec<u8>, group: Group, consumer: Option<u64>) -> Result {
        let FullInfoReply { view, stream, count, begin } = *self;
        reply::count(field(reply, "pel-count"), stream.count_pending(group, consumer));
        let listed = stream.pending_among(group, consumer, Id::ZERO..=Id::MAX).take(count);
        put_array(view, field(reply, "pending"), listed, |reply, (id, pending)| {
            reply::array(reply, if consumer.is_some() { 3 } else { 4 });
            put_id(reply, id);
            if consumer.is_none() {
                reply::bulk(reply, stream.name_of(group, pending.consumer));
            }
            reply::integer(reply, pending.time_of_day(view.now.wall_offset_millis()));
            reply::count(reply, pending.deliveries as usize);
        })?;
        view.check_reply(reply.len() - begin, FEWER_ELEMENTS_HINT)
    }
}
