//! Commits transactions, and prevents the starvation of transactions that conflict repeatedly.
//!
//! A commit that fails again *reserves* the keys that it has read. Until the reservation is
//! released or its lease expires, younger transactions cannot write those keys. Older transactions
//! can, and take the reservation over, so the oldest always succeeds. Each reservation is a lock
//! whose token is the transaction's age.

use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;

use super::Objects;
use super::object::{Lease, Object};
use crate::At;
use crate::batteries::wire::commit::{
    Commit, CommitOutcome, Condition, MAX_BYTES_READ, MAX_READS, MAX_RESERVATION_LEASE,
    MAX_RESERVATIONS, MAX_WRITES, Priority, fingerprint, reservation,
};
use crate::batteries::wire::{Kind, MAX_NAME, MAX_VALUE, Refusal, Write};

impl Objects {
    /// Returns whether all reads would still get the same replies.
    pub(super) fn conditions_hold(&self, conditions: &[Condition]) -> bool {
        let mut bytes = 0;
        conditions.len() <= MAX_READS
            && conditions.iter().all(|(name, read, expected)| {
                self.read_object(Kind::Map, name, read.clone()).is_ok_and(|reply| {
                    bytes += reply.len();
                    bytes <= MAX_BYTES_READ && fingerprint(&reply) == *expected
                })
            })
    }

    pub(super) fn commit(&mut self, at: At, commit: Commit) -> Result<CommitOutcome, Refusal> {
        if !is_within_limits(&commit) {
            return Err(Refusal::NotUnderstood);
        }
        let Commit { conditions, writes, priority } = commit;
        for (name, ..) in &writes {
            if let Some(Err(Refusal::WrongKind(found))) =
                self.live_object(name).map(|object| object.require(Kind::Map))
            {
                self.release(priority.as_ref());
                return Ok(CommitOutcome::WrongKind(name.clone(), found));
            }
        }
        self.release(priority.as_ref());
        let age = priority.as_ref().and_then(|it| it.age).unwrap_or(at.revision());
        let older = |name: Bytes| Some((self.reserved_by(&name).filter(|it| *it < age)?, name));
        let blocker = (writes.iter())
            .flat_map(|(map, key, _)| {
                once(None).chain(once(Some(key))).map(|it| reservation(map, it))
            })
            .find_map(older);
        if blocker.is_none() && self.conditions_hold(&conditions) {
            for (name, key, value) in writes {
                self.write_object(at, Kind::Map, name, Write::Put(key, value))?;
            }
            return Ok(CommitOutcome::Committed);
        }
        if let Some(Priority { reserve, lease, .. }) = priority {
            let end = self.now.saturating_add(lease.min(MAX_RESERVATION_LEASE));
            for name in reserve {
                if self.reserved_by(&name).is_none_or(|holder| holder > age) {
                    self.remove(&name);
                    self.insert(name, Arc::new(Object::Lock(Some(Lease { token: age, end }))));
                }
            }
        }
        Ok(CommitOutcome::Conflict { age, blocker })
    }

    fn release(&mut self, priority: Option<&Priority>) {
        let Some(Priority { age: Some(age), release, .. }) = priority else { return };
        for name in release {
            if self.reserved_by(name) == Some(*age) {
                self.remove(name);
            }
        }
    }

    fn reserved_by(&self, name: &Bytes) -> Option<u64> {
        match **self.live_object(name)? {
            Object::Lock(lease) => lease.map(|lease| lease.token),
            _ => None,
        }
    }
}

fn is_within_limits(Commit { writes, priority, .. }: &Commit) -> bool {
    let are_reservations = |names: &[Bytes]| {
        let is_reservation = |name: &Bytes| name.len() == 9 && name[0] == 0xff;
        names.len() <= MAX_RESERVATIONS && names.iter().all(is_reservation)
    };
    writes.len() <= MAX_WRITES
        && priority.iter().all(|it| are_reservations(&it.reserve) && are_reservations(&it.release))
        && writes.iter().all(|(name, key, value)| {
            name.len() <= MAX_NAME
                && key.len().max(value.as_ref().map_or(0, Bytes::len)) <= MAX_VALUE
        })
}
