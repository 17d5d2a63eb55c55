//! The snapshot format of the replicated objects: a sequence of records, ordered by object name and
//! split into chunks. Records are persisted in files, so a record's name, fields and meaning must
//! never change.

use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Objects;
use super::object::{Lease, Object};
use super::sequence::{Item, Loan};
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
    /// An item that was leased before, and its number of attempts, from level 15 on.
    Returned(Bytes, u32),
    /// A receipt, its item, the number of attempts and the end of the lease, from level 15 on.
    Loan(Bytes, Bytes, u32, u64),
}

impl Record {
    fn size(&self) -> usize {
        let content = match self {
            Record::Time(_) => 0,
            Record::Counter(name, _) | Record::Lock(name, ..) | Record::Collection(name, _) => {
                name.len()
            }
            Record::Pair(key, value) | Record::Lent(key, value) | Record::Loan(key, value, ..) => {
                key.len() + value.len()
            }
            Record::Item(item) | Record::Returned(item, _) => item.len(),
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
        Object::Sequence(kind, sequence) => {
            let items = sequence.items.iter_snapshot().map(|Item { value, attempts }| {
                if attempts == 0 { Record::Item(value) } else { Record::Returned(value, attempts) }
            });
            let loans = sequence.loans().iter_snapshot().map(|(receipt, Loan { item, end })| {
                match item.attempts == 0 && first_end(&receipt) == Some(end) {
                    true => Record::Lent(receipt, item.value),
                    false => Record::Loan(receipt, item.value, item.attempts, end),
                }
            });
            Box::new(once(Record::Collection(name, *kind)).chain(items).chain(loans))
        }
    }
}

/// Returns the values of a map, or the items of a list or a queue, including the leased ones.
pub fn values(object: &Object) -> impl Iterator<Item = Bytes> + use<> {
    let is_set = matches!(object, Object::Table(Kind::Set, _));
    records(Bytes::new(), object).filter_map(move |record| match record {
        Record::Pair(_, value) if !is_set => Some(value),
        Record::Item(item) | Record::Returned(item, _) => Some(item),
        Record::Lent(_, item) | Record::Loan(_, item, ..) => Some(item),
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
            Record::Item(value) => restore_item(objects, value, 0)?,
            Record::Returned(value, attempts) => restore_item(objects, value, attempts)?,
            Record::Lent(receipt, value) => {
                let end = first_end(&receipt)?;
                restore_loan(objects, receipt, Item { value, attempts: 0 }, end)?;
            }
            Record::Loan(receipt, value, attempts, end) => {
                restore_loan(objects, receipt, Item { value, attempts }, end)?;
            }
        }
    }
    Some(())
}

fn append(objects: &mut Objects, name: Bytes, object: Object) -> Option<()> {
    let is_in_order = objects.by_name.last_mut().is_none_or(|(last, _)| *last < name);
    is_in_order.then(|| objects.insert(name, Arc::new(object)))
}

fn restore_item(objects: &mut Objects, value: Bytes, attempts: u32) -> Option<()> {
    let Object::Sequence(_, sequence) = last(objects)? else { return None };
    sequence.items.push(Item { value, attempts });
    Some(())
}

fn restore_loan(objects: &mut Objects, receipt: Bytes, item: Item, end: u64) -> Option<()> {
    let name = objects.by_name.last_mut()?.0.clone();
    let mut object = objects.remove(&name)?;
    let Object::Sequence(_, sequence) = Arc::make_mut(&mut object) else { return None };
    sequence.add_loan(receipt, Loan { item, end });
    objects.insert(name, object);
    Some(())
}

/// Returns when the lease with this receipt ends unless it is extended.
fn first_end(receipt: &[u8]) -> Option<u64> {
    receipt.first_chunk().copied().map(u64::from_be_bytes)
}

fn last(objects: &mut Objects) -> Option<&mut Object> {
    objects.by_name.last_mut().map(|(_, object)| Arc::make_mut(object))
}
