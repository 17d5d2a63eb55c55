//! Executes reads and writes on a single replicated object. A rejected write changes nothing.

use std::mem;

use bytes::Bytes;

use super::blocks::Blocks;
use super::sequence::Sequence;
use crate::batteries::wire::{Kind, Pair, Read, Refusal, Write, answer};
use crate::{At, Level};

const PAGE_ITEMS: usize = 1000;
/// Size in bytes at which a page of results is complete.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug)]
pub enum Object {
    Counter(i64),
    /// A map or a set.
    Table(Kind, Blocks<Pair>),
    /// A list or a queue.
    Sequence(Kind, Sequence),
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
            Kind::List | Kind::Queue => Object::Sequence(kind, Sequence::default()),
            Kind::Lock => Object::Lock(None),
        }
    }

    /// Returns whether the object is in its initial state at the log time `now`.
    pub fn is_initial(&self, now: u64) -> bool {
        match self {
            Object::Counter(number) => *number == 0,
            Object::Table(_, pairs) => pairs.len() == 0,
            Object::Sequence(_, sequence) => sequence.is_empty(),
            Object::Lock(lease) => lease.is_none_or(|lease| lease.end <= now),
        }
    }

    /// Returns the log time at which the object's earliest lease expires.
    pub fn next_expiry(&self) -> Option<u64> {
        match self {
            Object::Lock(lease) => lease.map(|lease| lease.end),
            Object::Sequence(_, sequence) => sequence.next_expiry(),
            Object::Counter(_) | Object::Table(..) => None,
        }
    }

    /// Ends the object's earliest lease. A leased item returns to the front of its queue.
    pub fn end_lease(&mut self) {
        match self {
            Object::Lock(lease) => *lease = None,
            Object::Sequence(_, sequence) => sequence.end_earliest_lease(),
            Object::Counter(_) | Object::Table(..) => {}
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Object::Counter(_) => Kind::Counter,
            Object::Table(kind, _) | Object::Sequence(kind, ..) => *kind,
            Object::Lock(_) => Kind::Lock,
        }
    }

    pub fn require(&self, expected: Kind) -> Result<(), Refusal> {
        if self.kind() == expected { Ok(()) } else { Err(Refusal::WrongKind(self.kind())) }
    }

    pub fn write(&mut self, at: At, level: Level, write: Write) -> Result<Vec<u8>, Refusal> {
        match self {
            Object::Counter(number) => write_counter(number, write),
            Object::Table(_, pairs) => write_table(pairs, write),
            Object::Sequence(_, sequence) => sequence.write(at, level, write),
            Object::Lock(lease) => write_lock(lease, at, write),
        }
    }

    pub fn read(&self, read: Read) -> Result<Vec<u8>, Refusal> {
        Ok(match (self, read) {
            (Object::Counter(number), Read::Number) => answer(number),
            (Object::Table(_, pairs), Read::Length) => answer(pairs.len()),
            (Object::Table(_, pairs), Read::Get(key)) => answer(pairs.value(&key)),
            (Object::Table(_, pairs), Read::Contains(key)) => answer(pairs.value(&key).is_some()),
            (Object::Table(_, pairs), Read::PairsAfter(key)) => answer(page_of_pairs(pairs, key)),
            (Object::Sequence(_, sequence), read) => return sequence.read(read),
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

pub fn page_of_pairs(pairs: &Blocks<Pair>, after: Option<Bytes>) -> Vec<&Pair> {
    page(pairs.after(after), |(key, value)| key.len() + value.len())
}

pub fn page<'a, T>(items: impl Iterator<Item = &'a T>, size: impl Fn(&T) -> usize) -> Vec<&'a T> {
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
