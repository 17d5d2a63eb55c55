//! States the changes of streams for replicas, by what a stream holds after a command. Ids, trims and
//! deliveries depend on the time and on where blocks end, which differ in a replica.

use crate::keyspace::replica_writer::Tap;
use crate::keyspace::store::Store;
use crate::memory::stream::groups::{Group, NOBODY};
use crate::memory::stream::{Id, Stream};
use crate::protocol::arguments::Arguments;
use crate::types::export_target::Target;
use crate::types::value::Value;

#[inline]
fn state(store: &mut Store, key: &[u8], write: impl Fn(&mut Tap, &Stream)) {
    store.state_change(key, |tap, pair| {
        if let Some(Value::Stream(stream)) = pair.held() {
            write(tap, stream);
        }
    });
}

/// Writes a command. The blanks in `before` and `after` separate words.
fn put(tap: &mut Tap, before: &str, names: &[&[u8]], after: &str) {
    let [before, after] = [before, after].map(|text| text.split_whitespace().map(str::as_bytes));
    tap.put(&Vec::from_iter(before.chain(names.iter().copied()).chain(after)));
}

/// Returns options about counters, unless the target has none.
fn counters(tap: &Tap, options: String) -> String {
    if tap.target() > Target::Redis62 { options } else { String::new() }
}

/// The stream has got its last entry, if there are `words`, and has lost `removed` first ones.
pub fn entries(store: &mut Store, key: &[u8], words: Arguments, removed: u64) {
    state(store, key, |tap, stream| {
        let (id, words) = (stream.last.to_string(), words.clone().map(|word| word as &[u8]));
        tap.put_list(&[b"XADD", key, id.as_bytes()], words);
        if removed > 0 {
            put(tap, "XTRIM", &[key], &format!("MAXLEN {}", stream.len));
        }
    });
}

/// The stream has lost its first entries, of which some are `acknowledged` in all groups.
pub fn trim(store: &mut Store, key: &[u8], acknowledged: &[Id]) {
    state(store, key, |tap, stream| {
        acknowledge(tap, stream, None, acknowledged);
        put(tap, "XTRIM", &[key], &format!("MAXLEN {}", stream.len));
    });
}

/// Some entries are `acknowledged` in a group, or else in all, and some are `deleted`.
pub fn deletions(
    store: &mut Store,
    key: &[u8],
    group: Option<&[u8]>,
    acknowledged: &[Id],
    deleted: &[Id],
) {
    state(store, key, |tap, stream| {
        acknowledge(tap, stream, group, acknowledged);
        if !deleted.is_empty() {
            put(tap, "XDEL", &[key], &listed(deleted.iter()));
        }
    });
}

fn acknowledge(tap: &mut Tap, stream: &Stream, group: Option<&[u8]>, ids: &[Id]) {
    let mut tell = |name| put(tap, "XACK", &[&stream.key, name], &listed(ids.iter()));
    match group {
        _ if ids.is_empty() => {}
        Some(name) => tell(name),
        None => stream.groups().for_each(|(name, _)| tell(name)),
    }
}

pub fn last_id(store: &mut Store, key: &[u8]) {
    state(store, key, |tap, Stream { last, added, last_deleted, .. }| {
        let last_deleted = last_deleted.min(last);
        let options = counters(tap, format!("ENTRIESADDED {added} MAXDELETEDID {last_deleted}"));
        put(tap, "XSETID", &[key], &format!("{last} {options}"));
    });
}

fn position(tap: &Tap, Group { last, read, .. }: Group) -> String {
    let read = read.map_or(-1, |read| read as i64);
    format!("{last} {}", counters(tap, format!("ENTRIESREAD {read}")))
}

/// A group was made or moved.
pub fn group(store: &mut Store, names @ [key, name]: [&[u8]; 2], is_new: bool) {
    state(store, key, |tap, stream| {
        let Some(position) = stream.group(name).map(|group| position(tap, group)) else { return };
        match is_new {
            true => put(tap, "XGROUP CREATE", &names, &format!("{position} MKSTREAM")),
            false => put(tap, "XGROUP SETID", &names, &position),
        }
    });
}

/// A consumer was seen, may have got the entries `taken`, and has dropped the pending ones that are
/// `gone`. Its group may have moved.
pub fn deliveries(
    store: &mut Store,
    names @ [key, name, consumer]: [&[u8]; 3],
    taken: &[Id],
    gone: &[Id],
) {
    state(store, key, |tap, stream| {
        let Some(group) = stream.group(name) else { return };
        let own = stream.consumer(group, consumer).map(|known| known.number);
        let lead = tap.now.lead();
        let pending = taken.iter().filter_map(|id| {
            // A claim of an entry that was deleted would drop it.
            let pending = stream.entry(*id).and(stream.pending(group, *id))?;
            let is_released = consumer.is_empty() && pending.consumer == NOBODY;
            (Some(pending.consumer) == own || is_released)
                .then_some((*id, (pending.time_of_day(lead), pending.deliveries)))
        });
        let pending = Vec::from_iter(pending);
        if pending.is_empty() {
            put(tap, "XGROUP CREATECONSUMER", &names, "");
        }
        for alike in pending.chunk_by(|one, next| one.1 == next.1) {
            let ids = listed(alike.iter().map(|(id, _)| id));
            let (time, count) = alike[0].1;
            let options = format!("TIME {time} RETRYCOUNT {count} FORCE JUSTID");
            put(tap, "XCLAIM", &names, &format!("0 {ids} {options}"));
        }
        if !gone.is_empty() {
            put(tap, "XACK", &[key, name], &listed(gone.iter()));
        }
        put(tap, "XGROUP SETID", &[key, name], &position(tap, group));
    });
}

fn listed<'a>(ids: impl Iterator<Item = &'a Id>) -> String {
    Vec::from_iter(ids.map(Id::to_string)).join(" ")
}
