//! The snapshot format of the replicated objects: a sequence of records, ordered by object name and
//! split into chunks. Records are persisted in files, so a record's name, fields and meaning must
//! never change.

use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Objects;
use super::object::{Lease, Object};
use crate::Chunks;
use crate::batteries::wire::{self, Kind};

/// Size in bytes at which a chunk is complete.
const CHUNK_BYTES: usize = 64 << 10;
/// An upper bound on a record's size in bytes, excluding its name, key and value.
const RECORD_OVERHEAD: usize = 32;

#[derive(Serialize, Deserialize)]
enum Record {
    Time(u64),
    Counter(Bytes, i64),
    /// The name, the token and the end of the lease.
    Lock(Bytes, u64, u64),
    /// The object to which the following pairs or items belong.
    Collection(Bytes, Kind),
    Pair(Bytes, Bytes),
    Item(Bytes),
    /// A receipt and its item, from level 10 on.
    Lent(Bytes, Bytes),
}

impl Record {
    fn size(&self) -> usize {
        let content = match self {
            Record::Time(_) => 0,
            Record::Counter(name, _) | Record::Lock(name, ..) | Record::Collection(name, _) => {
                name.len()
            }
            Record::Pair(key, value) | Record::Lent(key, value) => key.len() + value.len(),
            Record::Item(item) => item.len(),
        };
        RECORD_OVERHEAD + content
    }
}

/// An iterator over the records of a snapshot that remain to be written.
pub struct Records(Box<dyn Iterator<Item = Record> + Send>);

impl Records {
    pub fn of(objects: &Objects) -> Records {
        let all = objects.by_name.iter_snapshot().flat_map(|(name, object)| records(name, &object));
        Records(Box::new(once(Record::Time(objects.now)).chain(all)))
    }
}

impl Chunks for Records {
    fn next(&mut self) -> Option<Vec<u8>> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while bytes < CHUNK_BYTES
            && let Some(record) = self.0.next()
        {
            bytes += record.size();
            chunk.push(record);
        }
        (!chunk.is_empty()).then(|| wire::encode(&chunk))
    }
}

fn records(name: Bytes, object: &Object) -> Box<dyn Iterator<Item = Record> + Send> {
    match object {
        Object::Counter(number) => Box::new(once(Record::Counter(name, *number))),
        Object::Lock(lease) => {
            Box::new(lease.map(|lease| Record::Lock(name, lease.token, lease.end)).into_iter())
        }
        Object::Table(kind, pairs) => {
            let pairs = pairs.iter_snapshot().map(|(key, value)| Record::Pair(key, value));
            Box::new(once(Record::Collection(name, *kind)).chain(pairs))
        }
        Object::Sequence(kind, items, lent) => {
            let lent = lent.iter_snapshot().map(|(receipt, item)| Record::Lent(receipt, item));
            Box::new(
                once(Record::Collection(name, *kind))
                    .chain(items.iter_snapshot().map(Record::Item))
                    .chain(lent),
            )
        }
    }
}

/// Returns the values of a map, or the items of a list or a queue, including the leased ones.
pub fn values(object: &Object) -> impl Iterator<Item = Bytes> + use<> {
    let is_set = matches!(object, Object::Table(Kind::Set, _));
    records(Bytes::new(), object).filter_map(move |record| match record {
        Record::Pair(_, value) if !is_set => Some(value),
        Record::Item(item) | Record::Lent(_, item) => Some(item),
        _ => None,
    })
}

/// Restores one snapshot chunk. Returns `None` if the chunk is malformed or out of order.
pub fn restore(objects: &mut Objects, chunk: &[u8]) -> Option<()> {
    for record in wire::decode::<Vec<Record>>(chunk)? {
        match record {
            Record::Time(now) => objects.now = now,
            Record::Counter(name, number) => append(objects, name, Object::Counter(number))?,
            Record::Lock(name, token, end) => {
                append(objects, name, Object::Lock(Some(Lease { token, end })))?;
            }
            Record::Collection(name, kind) => append(objects, name, Object::initial(kind))?,
            Record::Pair(key, value) => {
                let Object::Table(_, pairs) = last(objects)? else { return None };
                pairs.put(key, Some(value));
            }
            Record::Item(item) => {
                let Object::Sequence(_, items, _) = last(objects)? else { return None };
                items.push(item);
            }
            Record::Lent(receipt, item) => {
                let name = objects.by_name.last_mut()?.0.clone();
                let mut object = objects.remove(&name)?;
                let Object::Sequence(.., lent) = Arc::make_mut(&mut object) else { return None };
                lent.put(receipt, Some(item));
                objects.insert(name, object);
            }
        }
    }
    Some(())
}

fn append(objects: &mut Objects, name: Bytes, object: Object) -> Option<()> {
    let is_in_order = objects.by_name.last_mut().is_none_or(|(last, _)| *last < name);
    is_in_order.then(|| objects.insert(name, Arc::new(object)))
}

fn last(objects: &mut Objects) -> Option<&mut Object> {
    objects.by_name.last_mut().map(|(_, object)| Arc::make_mut(object))
}
