//! Streams, from level 10 on. Unlike a collection, a stream stays when it is empty.

pub mod serialized;

use std::sync::Arc;

use crate::memory::deadline::Clock;
use crate::memory::element::End;
use crate::memory::hasher::hash;
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::memory::stream::{Id, Stream};
use crate::types::decoder::{Decoded, Decoder};
use crate::types::traits::{Construct, Record, Tag, ValueType};

const TAG: Tag = [4, 0];

/// Size of what [`counters`] returns, in bytes.
const COUNTERS: usize = 7 * 8;

fn counters(stream: &Stream) -> Vec<u8> {
    let counts = [stream.len, stream.added, stream.last_assigned_number];
    encode_numbers(&[&counts[..], &stream.last.halves(), &stream.last_deleted.halves()].concat())
}

impl ValueType for Arc<Stream> {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn name(&self) -> &'static str {
        "stream"
    }

    fn encoding(&self) -> &'static str {
        "stream"
    }

    fn size(&self) -> usize {
        self.map.size()
    }

    fn memory(&self) -> usize {
        Stream::memory(self)
    }

    fn element_count(&self) -> Option<usize> {
        Some(self.map.len() + self.len as usize)
    }

    fn digest(&self) -> u64 {
        self.map.digest(hash(0, &counters(self)))
    }

    fn spans(&self) -> [&[u8]; 2] {
        [&self.key, &[]]
    }

    /// The bytes are the counters, and some elements of the map.
    fn record(&self, from: usize, room: usize) -> Record<'_> {
        let mut bytes = counters(self);
        let next = self.map.encode(from, room, &mut bytes);
        Record { tag: Some(TAG), bytes: bytes.into(), next }
    }

    fn dump(&self, now: Clock, payload: &mut Vec<u8>) {
        serialized::put(self, serialized::STREAM, now.wall_offset_millis(), payload);
    }

    /// `XCLAIM` needs an existing entry, so a pending entry that was deleted gets a temporary
    /// placeholder.
    fn requests(
        &self,
        _: usize,
        now: Clock,
        _: &mut Option<String>,
        put: &mut dyn FnMut(&[&[u8]]),
    ) {
        let mut put = |before: &str, words: &[&[u8]], after: String| {
            let [before, after] =
                [before, &after].map(|text| text.split_whitespace().map(str::as_bytes));
            let all = before.chain([&*self.key]).chain(words.iter().copied()).chain(after);
            put(&Vec::from_iter(all));
        };
        let all = Id::ZERO..=Id::MAX;
        let pending =
            self.groups().flat_map(|(_, group)| self.pending_among(group, None, all.clone()));
        let mut gone =
            Vec::from_iter(pending.map(|(id, _)| id).filter(|id| self.entry(*id).is_none()));
        gone.sort_unstable();
        gone.dedup();
        put("DEL", &[], String::new());
        // Creating and destroying a group is the only way to make an empty stream without using up
        // an id.
        put("XGROUP CREATE", &[], "g 0 MKSTREAM".into());
        put("XGROUP DESTROY", &[], "g".into());
        let mut fillers = gone.iter().peekable();
        for entry in self.entries(all.clone(), End::Front).map(Some).chain([None]) {
            while let Some(id) = fillers.next_if(|id| entry.is_none_or(|entry| **id < entry.id)) {
                put("XADD", &[], format!("{id} gone 1"));
            }
            if let Some(entry) = entry {
                let id = entry.id.to_string();
                let words = entry.words().map(|word| word as &[u8]);
                put(
                    "XADD",
                    &Vec::from_iter([id.as_bytes()].into_iter().chain(words)),
                    String::new(),
                );
            }
        }
        for (name, group) in self.groups() {
            let read = group.read.map_or(-1, |read| read as i64);
            put("XGROUP CREATE", &[name], format!("{} ENTRIESREAD {read}", group.last));
            for (consumer, _, pending) in
                self.exported_consumers(group, now.wall_offset_millis().saturating_neg())
            {
                put("XGROUP CREATECONSUMER", &[name, consumer], String::new());
                for (id, pending) in pending {
                    let (time, count) =
                        (pending.time_of_day(now.wall_offset_millis()), pending.deliveries);
                    put(
                        "XCLAIM",
                        &[name, consumer],
                        format!("0 {id} TIME {time} RETRYCOUNT {count} FORCE JUSTID"),
                    );
                }
            }
        }
        let first = self.entry_at(End::Front).map_or(Id::MAX, |entry| entry.id);
        // Unlike `XDEL`, a trim does not change the highest deleted id.
        put("XTRIM", &[], format!("MINID {first}"));
        gone.iter().filter(|id| **id >= first).for_each(|id| put("XDEL", &[], id.to_string()));
        let Stream { last, added, last_deleted, .. } = **self;
        put(
            "XSETID",
            &[],
            format!("{last} ENTRIESADDED {added} MAXDELETEDID {}", last_deleted.min(last)),
        );
    }
}

impl Construct for Arc<Stream> {
    fn renamed(self, key: &[u8]) -> Self {
        Arc::new(Stream { key: key.into(), ..Stream::clone(&self) })
    }

    fn copied(&self, key: &[u8]) -> Self {
        Arc::new(Stream { key: key.into(), map: self.map.copied(), ..**self })
    }

    fn of_rdb(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Self>> {
        Some(serialized::read(key, form, decoder)?.map(Arc::new))
    }

    fn of_record(key: &[u8], tag: Tag, bytes: &[u8], earlier: Option<Self>) -> Option<Self> {
        let (counters, elements) = bytes.split_at_checked(COUNTERS).filter(|_| tag == TAG)?;
        let [len, added, last_assigned_number, millis, sequence, deleted_millis, deleted_sequence] =
            decode_numbers(counters);
        let (last, last_deleted) =
            (Id::new(millis, sequence), Id::new(deleted_millis, deleted_sequence));
        let mut map = earlier.map(|earlier| Arc::unwrap_or_clone(earlier).map).unwrap_or_default();
        map.decode(elements)?;
        Some(Arc::new(Stream {
            key: key.into(),
            len,
            last,
            last_deleted,
            added,
            last_assigned_number,
            map,
        }))
    }
}
