//! `XREAD` and `XREADGROUP`. These handlers never block. The server retries them for blocked
//! clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use messages::Level;

use super::nack::{owners_of_released, vacate_placeholder};
use super::pending::next_delivery_count;
use super::replies::{no_key_or_group, put_array, put_entries, put_entry, put_id};
use super::{claiming, ids, replica_effects};
use crate::commands::collection_helpers::FEWER_ELEMENTS_HINT;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, THIRTEENTH, row};
use crate::keyspace::store::Store;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::deadline::TimeBase;
use crate::memory::element::End::{Back, Front};
use crate::memory::stream::groups::{Group, Pending, TIME_INDEX_ENTRY_BYTES};
use crate::memory::stream::{Id, Stream};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{BLOCKING, STREAM};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{READS, keys};
use crate::protocol::keys::Keys;
use crate::protocol::numbers::{integer, timeout_in_millis};
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("xread", -4, TENTH, &[STREAM, BLOCKING], keys(Keys::Streams, READS), PerArgument,
        "count N streams x N | block 1 streams x w $ 0")
        .reads(xread),
    row("xreadgroup", -7, TENTH, &[STREAM, BLOCKING], keys(Keys::Streams, READS), PerArgument,
        "group g K count N streams x > | group g K streams x 0 | group g K block 1 noack streams x >")
        .without_notification().writes(xreadgroup),
];

/// In place of an id, asks for the last entry of a stream.
pub const LAST_ENTRY_ID: &[u8] = b"+";

/// The parsed arguments of `XREAD` or `XREADGROUP`.
pub struct StreamReadArgs<'a> {
    /// The argument of `BLOCK`.
    pub timeout: Option<Duration>,
    pub count: usize,
    /// The names of the group and of the consumer.
    pub group: Option<[&'a [u8]; 2]>,
    /// The argument of `CLAIM`, in milliseconds.
    pub min_idle: Option<i64>,
    needs_acknowledgement: bool,
    keys: Arguments<'a>,
    ids: Arguments<'a>,
}

impl<'a> StreamReadArgs<'a> {
    pub fn parse(
        mut rest: Arguments<'a>,
        has_group: bool,
        level: Level,
    ) -> Result<StreamReadArgs<'a>> {
        let mut least_idle = None;
        let (mut timeout, mut count, mut group, mut needs_acknowledgement) = (None, 0, None, true);
        let only_in_group = |option| {
            format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            )
        };
        loop {
            match (&rest.shift().to_ascii_uppercase()[..], rest.len()) {
                (b"BLOCK", 1..) => timeout = Some(timeout_in_millis(rest.shift())?),
                (b"COUNT", 1..) => count = integer(rest.shift())?,
                (b"STREAMS", 1..) => break,
                (b"GROUP", 2..) if has_group => group = Some(rest.shift_array()),
                (b"GROUP", 2..) => return Err(only_in_group("GROUP").into()),
                (b"CLAIM", 1..) if level >= THIRTEENTH && !has_group => {
                    return Err(only_in_group("CLAIM").into());
                }
                (b"CLAIM", 1..) if level >= THIRTEENTH => {
                    least_idle = Some(idle_time(rest.shift())?)
                }
                (b"NOACK", _) if has_group => needs_acknowledgement = false,
                (b"NOACK", _) => return Err(only_in_group("NOACK").into()),
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        if rest.len() % 2 == 1 {
            return Err("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.".into());
        }
        if has_group && group.is_none() {
            return Err("ERR Missing GROUP option for XREADGROUP".into());
        }
        let keys = rest.first(rest.len() / 2);
        rest.nth(keys.len() - 1);
        let count = if count > 0 { count as usize } else { usize::MAX };
        Ok(StreamReadArgs {
            timeout,
            count,
            group,
            min_idle: least_idle,
            needs_acknowledgement,
            keys,
            ids: rest,
        })
    }

    /// Iterates over the keys, each with the id after which it is read; `None` for `$` and `>`.
    /// [`LAST_ENTRY_ID`] counts as zero, since any entry may be the last.
    pub fn sources(&self) -> impl Iterator<Item = (&'a [u8], Result<Option<Id>>)> + use<'a> {
        let has_group = self.group.is_some();
        self.keys.clone().zip(self.ids.clone().map(move |id| match (id, has_group) {
            (b"$", false) | (b">", true) => Ok(None),
            (LAST_ENTRY_ID, false) => Ok(Some(Id::ZERO)),
            (b"$" | LAST_ENTRY_ID, true) => Err(format!("ERR The {0} ID is meaningless in the context of XREADGROUP: you want \
                to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. \
                The {0} ID would just return an empty result set.", id.escape_ascii()).into()),
            (b">", false) => Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP \
                <group> <consumer> option.".into()),
            _ => ids::parse(id).map(Some),
        }))
    }
}

fn idle_time(word: &[u8]) -> Result<i64> {
    match integer(word) {
        Ok(millis @ 0..) => Ok(millis),
        Ok(_) => Err("ERR min-idle-time must be a positive integer".into()),
        Err(_) => Err("ERR min-idle-time is not an integer or out of range".into()),
    }
}

/// Appends the reply for the streams that have something. `put` appends the entries of one.
fn put_streams<T>(
    view: View,
    reply: &mut Vec<u8>,
    streams: &[(&[u8], &Stream, T)],
    mut put: impl FnMut(&mut Vec<u8>, &Stream, &T) -> Result,
) -> Result {
    let begin = reply.len();
    if streams.is_empty() {
        reply::null_array(reply)
    } else {
        reply::keyed(reply, streams.len())
    }
    streams.iter().try_for_each(|(key, stream, which)| {
        reply::array(reply, 2);
        reply::bulk(reply, key);
        put(reply, stream, which)?;
        view.check_reply(reply.len() - begin, FEWER_ELEMENTS_HINT)
    })
}

fn xread(view: View, call: &mut Call) -> Result {
    let reading = StreamReadArgs::parse(call.arguments.clone(), false, view.store.state.level)?;
    let mut filled = Vec::new();
    for ((key, id), word) in reading.sources().zip(reading.ids.clone()) {
        view.try_spend(STREAM_BLOCK_WORK)?;
        if let (Some(stream), Some(id)) = (view.stream(key)?, id?)
            && stream.entries(id.after(), Front).next().is_some()
        {
            let ids = if word == LAST_ENTRY_ID { stream.id_at(Back)..=Id::MAX } else { id.after() };
            filled.push((key, stream, ids));
        }
    }
    put_streams(view, call.reply, &filled, |reply, stream, ids| {
        put_entries(view, reply, stream.entries(ids.clone(), Front).take(reading.count))
    })
}

/// The entries that a consumer gets from one stream.
struct Delivery {
    /// The group's state after the delivery.
    group: Group,
    /// With `CLAIM`, the pending entries that it takes over. They precede `ids`.
    claimed: Option<Vec<Id>>,
    ids: Vec<Id>,
    /// Whether the consumer is re-reading its own pending entries.
    is_history: bool,
}

fn group_of<'a>(view: View<'a>, key: &[u8], name: &[u8]) -> Result<(&'a Stream, Group)> {
    // Below level 11, a consumer that was blocked gets the special errors that only Redis 7.0 has.
    let has_slept = view.store.request.has_waited && view.store.state.level < Level::ELEVENTH;
    let stream = view.stream(key);
    if has_slept && !matches!(stream, Ok(Some(_))) {
        return Err("UNBLOCKED the stream key no longer exists".into());
    }
    match stream?.and_then(|stream| Some((stream, stream.group(name)?))) {
        Some(found) => Ok(found),
        None if has_slept => {
            Err("NOGROUP the consumer group this client was blocked on no longer exists".into())
        }
        None => Err(no_key_or_group(key, name, " in XREADGROUP with GROUP option")),
    }
}

fn xreadgroup(store: &mut Store, call: &mut Call) -> Result {
    let (view, level) = (store.view(), store.state.level);
    let reading = StreamReadArgs::parse(call.arguments.clone(), true, level)?;
    let [name, consumer] = reading.group.unwrap_or_default();
    let (mut deliveries, mut gathered) = (Vec::new(), 0);
    // A key may be listed twice, so track each key's updated group and newly pending entries.
    let (mut earlier, mut claimed_in) = (BTreeMap::new(), BTreeSet::new());
    let (mut index_updates, mut to_index) = (Vec::new(), 0);
    let mut least_idle = reading.min_idle;
    for (key, id) in reading.sources() {
        let ((stream, group), id) = (group_of(view, key, name)?, id?);
        // Redis ignores `CLAIM` for the first stream whose history is read, and for all later ones.
        least_idle = least_idle.filter(|_| id.is_none() || level < Level::FOURTEENTH);
        let (group, fresh) = earlier.entry(key).or_insert((group, Vec::new()));
        let most = reading.count.min(store.state.limits.scratch / size_of::<Id>());
        let claimed = match least_idle.filter(|_| id.is_none()) {
            Some(least_idle) if claimed_in.insert(key) => {
                let found = claiming::claimable(view, (stream, *group), least_idle, most)?;
                to_index += found.unindexed;
                if !group.has_index || !found.deleted.is_empty() {
                    index_updates.push((key, found.deleted));
                }
                Some(found.ids)
            }
            repeated => repeated.map(|_| Vec::new()),
        };
        let taken_over = claimed.as_ref().map_or(0, Vec::len);
        let ids = match id {
            None => Vec::from_iter(
                stream
                    .entries(group.last.after(), Front)
                    .take(most - taken_over)
                    .map(|entry| entry.id),
            ),
            Some(id) => {
                view.try_spend(fresh.len())?;
                let is_own = |number: &u64| {
                    level < Level::FOURTEENTH
                        || !owners_of_released(view, stream, *group).contains(number)
                };
                let known = stream.consumer(*group, consumer).map(|it| it.number).filter(is_own);
                let own = known
                    .into_iter()
                    .flat_map(|number| stream.pending_among(*group, Some(number), id.after()));
                let all = own
                    .take(most)
                    .map(|(id, _)| id)
                    .chain(fresh.iter().copied().filter(|new| *new > id));
                BTreeSet::from_iter(all).into_iter().take(most).collect()
            }
        };
        gathered += taken_over + ids.len();
        view.check_gathered(gathered)?;
        view.try_spend(
            (2 + taken_over + ids.len()) * STREAM_BLOCK_WORK + (name.len() + consumer.len()) / 16,
        )?;
        if id.is_none() {
            *group = stream.advanced(*group, &ids);
            fresh.extend(ids.iter().filter(|_| reading.needs_acknowledgement));
        }
        if id.is_some() || taken_over + ids.len() > 0 {
            deliveries.push((
                key,
                stream,
                Delivery { group: *group, claimed, ids, is_history: id.is_some() },
            ));
        }
    }
    let new =
        deliveries.iter().filter(|(.., each)| reading.needs_acknowledgement && !each.is_history);
    let new: usize = new.map(|(.., each)| each.ids.len() * each.group.bytes_per_pending()).sum();
    let known = earlier
        .iter()
        .filter_map(|(key, (group, _))| view.stream(key).ok()??.consumer(*group, consumer));
    let name_bytes = 3 * consumer.len();
    let needed = new + to_index * TIME_INDEX_ENTRY_BYTES + earlier.len() * name_bytes;
    store.check_room_to_drain(needed, known.count() * name_bytes)?;
    put_streams(view, call.reply, &deliveries, |reply, stream, delivery| {
        delivery.put(view, reply, stream)
    })?;
    let now = store.state.now.millis(TimeBase::Log);
    for (key, delivery) in
        Vec::from_iter(deliveries.into_iter().map(|(key, _, delivery)| (key, delivery)))
    {
        store.notify_if_new_consumer(key, delivery.group, consumer);
        store.edit_stream(key, |stream| delivery.record(stream, &reading, now, level));
        let mut delivered = delivery.claimed.unwrap_or_default();
        delivered.extend(delivery.ids);
        replica_effects::replicate_deliveries(store, [key, name, consumer], &delivered, &[]);
        earlier.remove(key);
    }
    for (key, (group, _)) in earlier {
        store.mark_consumer_seen(key, group, consumer);
        replica_effects::replicate_deliveries(store, [key, name, consumer], &[], &[]);
    }
    for (key, deleted) in index_updates {
        store.edit_stream(key, |stream| stream.update_index(name, &deleted));
    }
    Ok(())
}

impl Delivery {
    fn put(&self, view: View, reply: &mut Vec<u8>, stream: &Stream) -> Result {
        if let Some(claimed) = &self.claimed {
            let claimed = claimed.iter().map(|id| (*id, stream.pending(self.group, *id)));
            let all = claimed.chain(self.ids.iter().map(|id| (*id, None)));
            let entries = all.filter_map(|(id, pending)| Some((stream.entry(id)?, pending)));
            return put_array(view, reply, entries, |reply, (entry, pending)| {
                claiming::put_entry(view, reply, entry, pending);
            });
        }
        if let (false, Some(first)) = (self.is_history, self.ids.first()) {
            return put_entries(
                view,
                reply,
                stream.entries(*first..=Id::MAX, Front).take(self.ids.len()),
            );
        }
        put_array(view, reply, &self.ids, |reply, id| match stream.entry(*id) {
            Some(entry) => put_entry(reply, entry),
            None => {
                reply::array(reply, 2);
                put_id(reply, *id);
                reply::null_array(reply);
            }
        })
    }

    fn record(&self, stream: &mut Stream, reading: &StreamReadArgs, now: i64, level: Level) {
        let ([name, consumer], group) = (reading.group.unwrap_or_default(), self.group);
        let claimed = self.claimed.as_deref().unwrap_or_default();
        let is_active = (!self.is_history && reading.needs_acknowledgement) || !claimed.is_empty();
        vacate_placeholder(stream, group, consumer, level);
        let consumer = stream.touch_consumer(group, consumer, now, is_active.then_some(now));
        stream.set_group(name, group.last, group.read);
        let own = self.ids.iter().map(|id| (*id, self.is_history));
        for (id, was_pending) in claimed.iter().map(|id| (*id, true)).chain(own) {
            let before = match was_pending {
                true => stream.entry(id).and(stream.pending(group, id)).map(|it| it.deliveries),
                false => reading.needs_acknowledgement.then_some(0),
            };
            if let Some(before) = before {
                let deliveries = next_delivery_count(before, level);
                stream.deliver(group, id, Pending { consumer, delivered: now, deliveries });
            }
        }
    }
}
