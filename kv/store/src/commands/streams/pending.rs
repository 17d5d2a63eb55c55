//! Commands on the entries that a group has delivered, and that are not acknowledged.

use std::collections::BTreeSet;

use messages::Level;

use super::nack::{owners_of_released, vacate_placeholder, visible_consumers};
use super::replies::{no_key_or_group, put_array, put_entry, put_id};
use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, THIRTEENTH, row};
use crate::keyspace::store::Store;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::deadline::TimeBase;
use crate::memory::stream::groups::{Group, NO_CONSUMER, Pending};
use crate::memory::stream::{Id, Stream};
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, READS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR, quotable};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("xack", -4, TENTH, &[STREAM, FAST], key(UPDATES), PerArgument, "x g N N")
        .without_notification().writes(xack),
    row("xpending", -3, TENTH, &[STREAM], key(READS), PerArgument, "x g | x g idle 0 - + N K")
        .reads(xpending),
    row("xclaim", -6, TENTH, &[STREAM, FAST], key(UPDATES), PerArgument, "x g K 0 N N | x g K 0 N force justid")
        .without_notification().writes(xclaim),
    row("xautoclaim", -6, TENTH, &[STREAM, FAST], key(DELETES), PerArgument, "x g K 0 - count N")
        .without_notification().writes(xautoclaim),
];

pub fn existing_group<'a>(view: View<'a>, key: &[u8], name: &[u8]) -> Result<(&'a Stream, Group)> {
    let found = view.stream(key)?.and_then(|stream| Some((stream, stream.group(name)?)));
    found.ok_or_else(|| no_key_or_group(key, name, ""))
}

/// Counts another delivery. From level 13 on, the count stays at the maximum that `XNACK FATAL`
/// sets.
pub fn next_delivery_count(deliveries: u64, level: Level) -> u64 {
    deliveries.saturating_add(1).min(if level >= THIRTEENTH { i64::MAX as u64 } else { u64::MAX })
}

/// Returns the milliseconds since an entry's last delivery.
pub fn idle(view: View, pending: Pending) -> i64 {
    idle_since(view, pending.delivered)
}

pub fn idle_since(view: View, delivered: i64) -> i64 {
    view.now.millis(TimeBase::Log).saturating_sub(delivered).max(0)
}

fn xack(store: &mut Store, call: &mut Call) -> Result {
    let [key, name] = call.arguments.shift_array();
    let Some(group) = store.view().stream(key)?.and_then(|stream| stream.group(name)) else {
        reply::count(call.reply, 0);
        return Ok(());
    };
    let ids = ids::parse_all(call.arguments.clone())?;
    let count = store
        .edit_stream(key, |stream| ids.iter().filter(|id| stream.acknowledge(group, **id)).count());
    reply::count(call.reply, count);
    Ok(())
}

fn xpending(view: View, call: &mut Call) -> Result {
    let [key, name] = call.arguments.shift_array();
    if call.arguments.len() == 0 {
        return summary(view, call.reply, existing_group(view, key, name)?);
    }
    let (mut min_idle, mut rest) = (0, call.arguments.clone());
    if let Some(behind) = rest.strip_name(b"IDLE").filter(|_| (3..=6).contains(&rest.len())) {
        rest = behind;
        min_idle = integer(rest.shift())?;
    }
    if rest.len() < 3 || call.arguments.len() > 6 {
        return Err(SYNTAX_ERROR.into());
    }
    let [start, end, count] = rest.shift_array();
    let (count, ids) = (integer(count)?.max(0) as usize, ids::parse_range(start, end)?);
    let (stream, group) = existing_group(view, key, name)?;
    let released = owners_of_released(view, stream, group);
    let number_of = |name| stream.consumer(group, name).map(|known| known.number);
    let consumer = rest.next().map(|name| number_of(name).filter(|it| !released.contains(it)));
    let is_released = |pending: &Pending| released.contains(&pending.consumer);
    let all = stream.pending_among(group, consumer.flatten(), ids).inspect(|_| view.spend(1));
    let listed = all.filter(|(_, it)| is_released(it) || idle(view, *it) >= min_idle);
    let listed = listed.take(if consumer == Some(None) { 0 } else { count });
    put_array(view, call.reply, listed, |reply, (id, pending)| {
        reply::array(reply, 4);
        put_id(reply, id);
        reply::bulk(reply, stream.name_of(group, pending.consumer));
        reply::integer(reply, if is_released(&pending) { -1 } else { idle(view, pending) });
        reply::count(reply, pending.deliveries as usize);
    })
}

fn summary(view: View, reply: &mut Vec<u8>, (stream, group): (&Stream, Group)) -> Result {
    let span = stream.pending_span(group);
    reply::array(reply, 4);
    reply::count(reply, span.map_or(0, |(count, _)| count));
    let Some((_, [first, last])) = span else {
        [reply::null, reply::null, reply::null_array].into_iter().for_each(|put| put(reply));
        return Ok(());
    };
    put_id(reply, first);
    put_id(reply, last);
    view.try_spend(stream.count_consumers(group) * STREAM_BLOCK_WORK)?;
    let counts = visible_consumers(view, stream, group)
        .map(|(name, each)| (name, stream.count_pending(group, Some(each.number))));
    put_array(view, reply, counts.filter(|(_, count)| *count > 0), |reply, (name, count)| {
        reply::array(reply, 2);
        reply::bulk(reply, name);
        reply::bulk(reply, count.to_string().as_bytes());
    })
}

/// The planned effects of `XCLAIM` or `XAUTOCLAIM`. The reply is written before they are applied,
/// because nothing may change if the reply is too long.
#[derive(Default)]
struct Claim {
    /// The entries that the consumer gets.
    taken: Vec<Id>,
    /// The pending entries whose messages are gone. They are dropped.
    gone: Vec<Id>,
    /// Whether entries with deleted messages are claimed instead of dropped, as masters before
    /// Redis 7 do.
    keeps_deleted: bool,
    wants_only_ids: bool,
    /// The time of the delivery, if not now.
    time: Option<i64>,
    deliveries: Option<u64>,
    /// The `LASTID` option. The group's last delivered id advances to it if it is greater.
    last: Id,
    /// The owners of released entries, which may be claimed at any time.
    released: [u64; 2],
}

impl Claim {
    fn consider(
        &mut self,
        view: View,
        stream: &Stream,
        id: Id,
        pending: Pending,
        min_idle: i64,
    ) -> Result {
        view.try_spend(2 * STREAM_BLOCK_WORK)?;
        if stream.entry(id).is_none() && !self.keeps_deleted {
            self.gone.push(id);
        } else if idle(view, pending) >= min_idle || self.released.contains(&pending.consumer) {
            self.taken.push(id);
        }
        view.check_gathered(self.gone.len() + self.taken.len())
    }

    fn put_taken(&self, view: View, reply: &mut Vec<u8>, stream: &Stream) -> Result {
        put_array(view, reply, &self.taken, |reply, id| {
            match stream.entry(*id).filter(|_| !self.wants_only_ids) {
                Some(entry) => put_entry(reply, entry),
                None => put_id(reply, *id),
            }
        })
    }

    fn apply(self, store: &mut Store, names @ [key, name, consumer]: [&[u8]; 3], group: Group) {
        if self.taken.is_empty() && self.gone.is_empty() && self.last <= group.last {
            store.mark_consumer_seen(key, group, consumer);
            return replica_effects::replicate_deliveries(store, names, &[], &[]);
        }
        let (now, is_fed) = (store.state.now.millis(TimeBase::Log), store.is_replaying_source());
        let (delivered, level) = (self.time.map_or(now, |time| time.min(now)), store.state.level);
        store.notify_if_new_consumer(key, group, consumer);
        store.edit_stream(key, |stream| {
            let read = match is_fed && self.last > group.last && self.taken == [self.last] {
                // Up to Redis 7.0, a master replicates a read only as this `XCLAIM`, so advance the
                // read counter here.
                true => stream.advanced(group, &self.taken).read,
                false => group.read,
            };
            stream.set_group(name, group.last.max(self.last), read);
            self.gone.iter().for_each(|id| _ = stream.acknowledge(group, *id));
            vacate_placeholder(stream, group, consumer, level);
            let consumer =
                stream.touch_consumer(group, consumer, now, self.taken.first().map(|_| now));
            for id in &self.taken {
                let before = stream.pending(group, *id).map_or(1, |pending| pending.deliveries);
                let counted =
                    if self.wants_only_ids { before } else { next_delivery_count(before, level) };
                let deliveries = self.deliveries.unwrap_or(counted);
                stream.deliver(group, *id, Pending { consumer, delivered, deliveries });
            }
        });
        replica_effects::replicate_deliveries(store, names, &self.taken, &self.gone);
    }
}

fn xclaim(store: &mut Store, call: &mut Call) -> Result {
    let (names @ [key, name, consumer], view) = (call.arguments.shift_array(), store.view());
    let (stream, group) = existing_group(view, key, name)?;
    let min_idle =
        integer(call.shift()).or(Err("ERR Invalid min-idle-time argument for XCLAIM"))?;
    let ids = Vec::from_iter(call.arguments.clone().map_while(|word| ids::parse(word).ok()));
    let mut options = call.arguments.clone().skip(ids.len());
    let (mut claim, mut forces) = (Claim::default(), false);
    while let Some(option) = options.next() {
        let (name, has_value) = (option.to_ascii_uppercase(), options.len() > 0);
        let mut number = || {
            let invalid =
                |_| format!("ERR Invalid {} option argument for XCLAIM", name.escape_ascii());
            integer(options.next().unwrap_or_default()).map_err(invalid)
        };
        let from_wall_time =
            |time: i64| (time >= 0).then(|| time.saturating_sub(view.now.wall_offset_millis()));
        match &name[..] {
            b"FORCE" => forces = true,
            b"JUSTID" => claim.wants_only_ids = true,
            b"KEEPDELETED" if store.is_lenient() => claim.keeps_deleted = true,
            b"IDLE" if has_value => {
                claim.time = Some(view.now.millis(TimeBase::Log).saturating_sub(number()?))
                    .filter(|time| *time >= 0);
            }
            b"TIME" if has_value => claim.time = from_wall_time(number()?),
            b"RETRYCOUNT" if has_value => claim.deliveries = number()?.try_into().ok(),
            b"LASTID" if has_value => claim.last = ids::parse(options.next().unwrap_or_default())?,
            _ => {
                return Err([b"ERR Unrecognized XCLAIM option '", quotable(option, 128), b"'"]
                    .concat()
                    .into());
            }
        }
    }
    claim.released = owners_of_released(view, stream, group);
    let forced =
        forces.then_some(Pending { consumer: NO_CONSUMER, delivered: i64::MIN, deliveries: 1 });
    // If an id is repeated, the second claim must see the idle time that the first one set.
    let idle_after = claim.time.map_or(0, |time| idle_since(view, time));
    let is_taken_once = idle_after < min_idle && view.store.state.level >= Level::FOURTEENTH;
    let mut named = BTreeSet::new();
    for id in ids.into_iter().filter(|id| !is_taken_once || named.insert(*id)) {
        if let Some(pending) = stream.pending(group, id).or(forced) {
            claim.consider(view, stream, id, pending, min_idle)?;
        }
    }
    check_room(store, stream, group, consumer, if forces { claim.taken.len() } else { 0 })?;
    claim.put_taken(view, call.reply, stream)?;
    claim.apply(store, names, group);
    Ok(())
}

/// Checks that there is memory for the consumer and for `new` additional pending entries.
fn check_room(store: &Store, stream: &Stream, group: Group, consumer: &[u8], new: usize) -> Result {
    let name_bytes = 3 * consumer.len();
    let present = stream.consumer(group, consumer).map_or(0, |_| name_bytes);
    store.check_room_to_drain(name_bytes + new * group.bytes_per_pending(), present)
}

fn xautoclaim(store: &mut Store, call: &mut Call) -> Result {
    /// `XAUTOCLAIM` scans at most this many pending entries for each one that it may claim.
    const SCAN_FACTOR: usize = 10;
    let (names @ [key, name, consumer], view) = (call.arguments.shift_array(), store.view());
    let min_idle =
        integer(call.shift()).or(Err("ERR Invalid min-idle-time argument for XAUTOCLAIM"))?;
    let (ids, mut count, mut claim) =
        (ids::parse_range(call.shift(), b"+")?, 100, Claim::default());
    while let Some(option) = call.arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"JUSTID" => claim.wants_only_ids = true,
            b"COUNT" if call.arguments.len() > 0 => {
                let number =
                    integer(call.shift()).ok().filter(|count| (1..=i64::MAX / 16).contains(count));
                count = number.ok_or("ERR COUNT must be > 0")? as usize;
            }
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    let (stream, group) = existing_group(view, key, name)?;
    claim.released = owners_of_released(view, stream, group);
    let mut left = stream.pending_among(group, None, ids);
    for (id, pending) in left.by_ref().take(count * SCAN_FACTOR) {
        claim.consider(view, stream, id, pending, min_idle)?;
        if claim.taken.len() + claim.gone.len() == count {
            break;
        }
    }
    check_room(store, stream, group, consumer, 0)?;
    reply::array(call.reply, 3);
    put_id(call.reply, { left }.next().map_or(Id::ZERO, |(id, _)| id));
    claim.put_taken(view, call.reply, stream)?;
    put_array(view, call.reply, claim.gone.iter().copied(), put_id)?;
    claim.apply(store, names, group);
    Ok(())
}
