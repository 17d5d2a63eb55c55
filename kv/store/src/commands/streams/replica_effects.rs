//! Generates the commands that replicate stream changes to Redis replicas, based on the stream's
//! state after a command. The original commands cannot be forwarded, because ids, trims and
//! deliveries depend on the time and on block boundaries, which differ on a replica.

use crate::keyspace::replica_writer::ReplicaWriter;
use crate::keyspace::store::Store;
use crate::memory::stream::groups::{Group, NO_CONSUMER};
use crate::memory::stream::{Id, Stream};
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;
use crate::types::value::Value;

#[inline]
fn replicate(store: &mut Store, key: &[u8], write: impl Fn(&mut ReplicaWriter, &Stream)) {
    store.replicate_change(key, |writer, pair| {
        if let Some(Value::Stream(stream)) = pair.full_value() {
            write(writer, stream);
        }
    });
}

/// Writes a command that consists of the space-separated words of `before`, then `names`, then the
/// words of `after`.
fn put(writer: &mut ReplicaWriter, before: &str, names: &[&[u8]], after: &str) {
    let [before, after] = [before, after].map(|text| text.split_whitespace().map(str::as_bytes));
    writer.put(&Vec::from_iter(before.chain(names.iter().copied()).chain(after)));
}

/// Returns `options`, or nothing if the replica is Redis 6.2, which has no entry counters.
fn counter_options(writer: &ReplicaWriter, options: String) -> String {
    if writer.target() > Target::Redis62 { options } else { String::new() }
}

/// Replicates the addition of the stream's last entry if `words` is not empty, and a trim if
/// `removed` is not zero.
pub fn replicate_add_and_trim(store: &mut Store, key: &[u8], words: Arguments, removed: u64) {
    replicate(store, key, |writer, stream| {
        let (id, words) = (stream.last.to_string(), words.clone().map(|word| word as &[u8]));
        writer.put_list(&[b"XADD", key, id.as_bytes()], words);
        if removed > 0 {
            put(writer, "XTRIM", &[key], &format!("MAXLEN {}", stream.len));
        }
    });
}

/// Replicates a trim, after acknowledging the entries `acknowledged` in all groups.
pub fn replicate_trim(store: &mut Store, key: &[u8], acknowledged: &[Id]) {
    replicate(store, key, |writer, stream| {
        acknowledge(writer, stream, None, acknowledged);
        put(writer, "XTRIM", &[key], &format!("MAXLEN {}", stream.len));
    });
}

/// Replicates the acknowledgement of entries in `group` (or in all groups if it is `None`), and the
/// deletion of entries.
pub fn replicate_deletions(
    store: &mut Store,
    key: &[u8],
    group: Option<&[u8]>,
    acknowledged: &[Id],
    deleted: &[Id],
) {
    replicate(store, key, |writer, stream| {
        acknowledge(writer, stream, group, acknowledged);
        if !deleted.is_empty() {
            put(writer, "XDEL", &[key], &join_ids(deleted.iter()));
        }
    });
}

fn acknowledge(writer: &mut ReplicaWriter, stream: &Stream, group: Option<&[u8]>, ids: &[Id]) {
    let mut tell = |name| put(writer, "XACK", &[&stream.key, name], &join_ids(ids.iter()));
    match group {
        _ if ids.is_empty() => {}
        Some(name) => tell(name),
        None => stream.groups().for_each(|(name, _)| tell(name)),
    }
}

pub fn replicate_last_id(store: &mut Store, key: &[u8]) {
    replicate(store, key, |writer, Stream { last, added, last_deleted, .. }| {
        let last_deleted = last_deleted.min(last);
        let options =
            counter_options(writer, format!("ENTRIESADDED {added} MAXDELETEDID {last_deleted}"));
        put(writer, "XSETID", &[key], &format!("{last} {options}"));
    });
}

fn position(writer: &ReplicaWriter, Group { last, read, .. }: Group) -> String {
    let read = read.map_or(-1, |read| read as i64);
    format!("{last} {}", counter_options(writer, format!("ENTRIESREAD {read}")))
}

/// Replicates the creation of a group, or a change of its position.
pub fn replicate_group(store: &mut Store, names @ [key, name]: [&[u8]; 2], is_new: bool) {
    replicate(store, key, |writer, stream| {
        let Some(position) = stream.group(name).map(|group| position(writer, group)) else {
            return;
        };
        match is_new {
            true => put(writer, "XGROUP CREATE", &names, &format!("{position} MKSTREAM")),
            false => put(writer, "XGROUP SETID", &names, &position),
        }
    });
}

/// Replicates a consumer's read or claim: the consumer's existence, the entries `taken`, the
/// dropped pending entries `gone`, and the group's position.
pub fn replicate_deliveries(
    store: &mut Store,
    names @ [key, name, consumer]: [&[u8]; 3],
    taken: &[Id],
    gone: &[Id],
) {
    replicate(store, key, |writer, stream| {
        let Some(group) = stream.group(name) else { return };
        let own = stream.consumer(group, consumer).map(|known| known.number);
        let lead = writer.now.wall_offset_millis();
        let pending = taken.iter().filter_map(|id| {
            // Skip deleted entries, because `XCLAIM` would drop them from the replica's pending
            // list.
            let pending = stream.entry(*id).and(stream.pending(group, *id))?;
            let is_released = consumer.is_empty() && pending.consumer == NO_CONSUMER;
            (Some(pending.consumer) == own || is_released)
                .then_some((*id, (pending.time_of_day(lead), pending.deliveries)))
        });
        let pending = Vec::from_iter(pending);
        if pending.is_empty() {
            put(writer, "XGROUP CREATECONSUMER", &names, "");
        }
        for alike in pending.chunk_by(|one, next| one.1 == next.1) {
            let ids = join_ids(alike.iter().map(|(id, _)| id));
            let (time, count) = alike[0].1;
            let options = format!("TIME {time} RETRYCOUNT {count} FORCE JUSTID");
            put(writer, "XCLAIM", &names, &format!("0 {ids} {options}"));
        }
        if !gone.is_empty() {
            put(writer, "XACK", &[key, name], &join_ids(gone.iter()));
        }
        put(writer, "XGROUP SETID", &[key, name], &position(writer, group));
    });
}

fn join_ids<'a>(ids: impl Iterator<Item = &'a Id>) -> String {
    Vec::from_iter(ids.map(Id::to_string)).join(" ")
}
