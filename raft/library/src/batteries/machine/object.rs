//! Executes reads and writes on a single replicated object. A rejected write changes nothing.

use std::mem;

use bytes::Bytes;

use super::blocks::Blocks;
use crate::At;
use crate::batteries::wire::{
    ItemPosition, Kind, MAX_TAKEN_BYTES, Pair, Read, Receipt, Refusal, Taken, Write, answer,
};

const PAGE_ITEMS: usize = 1000;
/// Size in bytes at which a page of results is complete.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug)]
pub enum Object {
    Counter(i64),
    /// A map or a set.
    Table(Kind, Blocks<Pair>),
    /// A list or a queue: its items, and the leased items keyed by receipt.
    Sequence(Kind, Blocks<Bytes>, Blocks<Pair>),
    Lock(Option<Lease>),
}

#[derive(Clone, Copy, Debug)]
pub struct Lease {
    pub token: u64,
    /// The first log time at which the lock is free.
    pub end: u64,
}

impl Object {
    pub fn initial(kind: Kind) -> Object {
        match kind {
            Kind::Counter => Object::Counter(0),
            Kind::Map | Kind::Set => Object::Table(kind, Blocks::default()),
            Kind::List | Kind::Queue => {
                Object::Sequence(kind, Blocks::default(), Blocks::default())
            }
            Kind::Lock => Object::Lock(None),
        }
    }

    /// Returns whether the object is in its initial state at the log time `now`.
    pub fn is_initial(&self, now: u64) -> bool {
        match self {
            Object::Counter(number) => *number == 0,
            Object::Table(_, pairs) => pairs.len() == 0,
            Object::Sequence(_, items, lent) => items.len() + lent.len() == 0,
            Object::Lock(lease) => lease.is_none_or(|lease| lease.end <= now),
        }
    }

    /// Returns the log time at which the object's earliest lease expires.
    pub fn next_expiry(&self) -> Option<u64> {
        match self {
            Object::Lock(lease) => lease.map(|lease| lease.end),
            Object::Sequence(.., lent) => Some(u64::from_be_bytes(*lent.get(0)?.0.first_chunk()?)),
            Object::Counter(_) | Object::Table(..) => None,
        }
    }

    /// Ends the object's earliest lease. A leased item returns to the front of its queue.
    pub fn end_lease(&mut self) {
        match self {
            Object::Lock(lease) => *lease = None,
            Object::Sequence(_, items, lent) => {
                lent.remove(0).into_iter().for_each(|(_, item)| items.insert(0, item))
            }
            Object::Counter(_) | Object::Table(..) => {}
        }
    }

    pub fn require(&self, expected: Kind) -> Result<(), Refusal> {
        let kind = match self {
            Object::Counter(_) => Kind::Counter,
            Object::Table(kind, _) | Object::Sequence(kind, ..) => *kind,
            Object::Lock(_) => Kind::Lock,
        };
        if kind == expected { Ok(()) } else { Err(Refusal::WrongKind(kind)) }
    }

    pub fn write(&mut self, at: At, write: Write) -> Result<Vec<u8>, Refusal> {
        match self {
            Object::Counter(number) => write_counter(number, write),
            Object::Table(_, pairs) => write_table(pairs, write),
            Object::Sequence(_, items, lent) => write_lending(items, lent, at, write),
            Object::Lock(lease) => write_lock(lease, at, write),
        }
    }

    pub fn read(&self, read: Read) -> Result<Vec<u8>, Refusal> {
        Ok(match (self, read) {
            (Object::Counter(number), Read::Number) => answer(number),
            (Object::Table(_, pairs), Read::Length) => answer(pairs.len()),
            (Object::Table(_, pairs), Read::Get(key)) => answer(pairs.value(&key)),
            (Object::Table(_, pairs), Read::Contains(key)) => answer(pairs.value(&key).is_some()),
            (Object::Table(_, pairs), Read::PairsAfter(key)) => {
                answer(page(pairs.after(key), |(key, value)| key.len() + value.len()))
            }
            (Object::Sequence(_, items, _), Read::Length) => answer(items.len()),
            (Object::Sequence(_, items, _), Read::Item(place)) => {
                answer(items.get(index_of(place, items)))
            }
            (Object::Sequence(_, items, _), Read::ItemsFrom(index)) => {
                answer(page(items.starting_at(index), Bytes::len))
            }
            (Object::Sequence(.., lent), Read::Lent(receipt)) => answer(lent.value(&receipt.key())),
            (Object::Lock(lease), Read::Holder) => answer(lease.map(|lease| lease.token)),
            _ => return Err(Refusal::NotUnderstood),
        })
    }
}

fn write_counter(number: &mut i64, write: Write) -> Result<Vec<u8>, Refusal> {
    Ok(match write {
        Write::Add(amount) => {
            *number = number.checked_add(amount).ok_or(Refusal::Overflow)?;
            answer(*number)
        }
        Write::Set(new) => answer(mem::replace(number, new)),
        _ => return Err(Refusal::NotUnderstood),
    })
}

fn write_table(pairs: &mut Blocks<Pair>, write: Write) -> Result<Vec<u8>, Refusal> {
    Ok(match write {
        Write::Put(key, value) => answer(pairs.put(key, value).is_some()),
        Write::PutIf(key, old, _) if pairs.value(&key) != old.as_ref() => answer(false),
        Write::PutIf(key, _, value) => {
            pairs.put(key, value);
            answer(true)
        }
        Write::Clear => {
            pairs.clear();
            answer(())
        }
        _ => return Err(Refusal::NotUnderstood),
    })
}

fn write_lending(
    items: &mut Blocks<Bytes>,
    lent: &mut Blocks<Pair>,
    at: At,
    write: Write,
) -> Result<Vec<u8>, Refusal> {
    match write {
        Write::Lend(micros) => Ok(answer(items.remove(0).map(|item| {
            let receipt =
                Receipt { end: at.time.0.saturating_add(micros), revision: at.revision() };
            lent.put(receipt.key(), Some(item.clone()));
            (receipt, (item.len() <= MAX_TAKEN_BYTES).then_some(item))
        }))),
        Write::Acknowledge(receipt) => Ok(answer(lent.put(receipt.key(), None).is_some())),
        Write::Clear => {
            lent.clear();
            write_sequence(items, write)
        }
        _ => write_sequence(items, write),
    }
}

fn write_sequence(items: &mut Blocks<Bytes>, write: Write) -> Result<Vec<u8>, Refusal> {
    let length = items.len();
    Ok(match write {
        Write::Push(_, Some(capacity)) if length >= capacity => answer(None::<u64>),
        Write::Push(item, _) => {
            items.push(item);
            answer(items.len())
        }
        Write::Insert(index, _) if index > length => {
            return Err(Refusal::OutOfRange(index, length));
        }
        Write::Insert(index, item) => {
            items.insert(index, item);
            answer(())
        }
        Write::Replace(index, item) => {
            *items.get_mut(index).ok_or(Refusal::OutOfRange(index, length))? = item;
            answer(())
        }
        Write::Take(place) => {
            let index = index_of(place, items);
            answer(match items.get(index) {
                Some(item) if item.len() > MAX_TAKEN_BYTES => Taken::TooLong,
                _ => items.remove(index).map_or(Taken::Nothing, Taken::Value),
            })
        }
        Write::TakeIf(place, item) => {
            let index = index_of(place, items);
            answer(items.get(index) == Some(&item) && items.remove(index).is_some())
        }
        Write::Clear => {
            items.clear();
            answer(())
        }
        _ => return Err(Refusal::NotUnderstood),
    })
}

fn write_lock(held: &mut Option<Lease>, at: At, write: Write) -> Result<Vec<u8>, Refusal> {
    let holder = held.map(|lease| lease.token);
    let lease = |token, micros| Some(Lease { token, end: at.time.0.saturating_add(micros) });
    Ok(match write {
        Write::Acquire(_) if holder.is_some() => answer(None::<u64>),
        Write::Acquire(micros) => {
            // Revisions rise along the log, so a free lock need not remember its last token.
            *held = lease(at.revision(), micros);
            answer(at.revision())
        }
        Write::Renew(token, _) | Write::Release(token) if holder != Some(token) => answer(false),
        Write::Renew(token, micros) => {
            *held = lease(token, micros);
            answer(true)
        }
        Write::Release(_) => {
            *held = None;
            answer(true)
        }
        _ => return Err(Refusal::NotUnderstood),
    })
}

fn index_of(place: ItemPosition, items: &Blocks<Bytes>) -> u64 {
    match place {
        ItemPosition::Index(index) => index,
        ItemPosition::Last => items.len().saturating_sub(1),
    }
}

fn page<'a, T>(items: impl Iterator<Item = &'a T>, size: impl Fn(&T) -> usize) -> Vec<&'a T> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items.take(PAGE_ITEMS) {
        page.push(item);
        bytes += size(item);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    page
}
