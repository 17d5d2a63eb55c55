//! Commits transactions, and prevents the starvation of transactions that conflict repeatedly.
//!
//! A commit that fails again *reserves* the keys that it has read. Until the reservation is
//! released or its lease expires, younger transactions cannot write those keys. Older transactions
//! can, and take the reservation over, so the oldest always succeeds. Each reservation is a lock
//! whose token is the transaction's age.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;

use super::Objects;
use super::object::{Lease, Object};
use crate::At;
use crate::batteries::wire::commit::{
    Commit, CommitOutcome, MAX_RESERVATION_LEASE, MAX_RESERVATIONS, MAX_WRITES, Priority, Step,
    reservation,
};
use crate::batteries::wire::{Kind, MAX_NAME, MAX_VALUE, Refusal, Write};

impl Objects {
    pub(super) fn commit(&mut self, at: At, commit: Commit) -> Result<CommitOutcome, Refusal> {
        if !is_within_limits(&commit) {
            return Err(Refusal::NotUnderstood);
        }
        self.release(commit.priority.as_ref());
        if let Some(failure) = self.wrong_kind(&commit).or_else(|| self.ended_lease(&commit)) {
            return Ok(failure);
        }
        let Commit { conditions, writes, priority, steps } = commit;
        let age = priority.as_ref().and_then(|it| it.age).unwrap_or(at.revision());
        let older = |name: Bytes| Some((self.holder(&name).filter(|it| *it < age)?, name));
        let blocker = (writes.iter())
            .flat_map(|(map, key, _)| {
                once(None).chain(once(Some(key))).map(|it| reservation(map, it))
            })
            .find_map(older);
        if blocker.is_none() && self.conditions_hold(&conditions) {
            for (name, key, value) in writes {
                self.write_object(at, Kind::Map, name, Write::Put(key, value))?;
            }
            for step in steps {
                let (name, write) = match step {
                    Step::Push(name, item) => (name, Write::Push(item, None)),
                    Step::Acknowledge(name, receipt) => (name, Write::Acknowledge(receipt)),
                    Step::RequireHolder(..) => continue,
                };
                self.write_object(at, Kind::Queue, name, write)?;
            }
            return Ok(CommitOutcome::Committed);
        }
        if let Some(Priority { reserve, lease, .. }) = priority {
            let end = self.now.saturating_add(lease.min(MAX_RESERVATION_LEASE));
            for name in reserve {
                if self.holder(&name).is_none_or(|holder| holder > age) {
                    self.remove(&name);
                    self.insert(name, Arc::new(Object::Lock(Some(Lease { token: age, end }))));
                }
            }
        }
        Ok(CommitOutcome::Conflict { age, blocker })
    }

    /// Finds an object that exists with another kind, or that the commit uses as two kinds.
    fn wrong_kind(&self, Commit { writes, steps, .. }: &Commit) -> Option<CommitOutcome> {
        let mut kinds = BTreeMap::new();
        let maps = writes.iter().map(|(name, ..)| (Kind::Map, name));
        maps.chain(steps.iter().map(Step::object)).find_map(|(kind, name)| {
            let stored = || self.live_object(name).map_or(kind, |object| object.kind());
            let found = *kinds.entry(name).or_insert_with(stored);
            (found != kind).then(|| CommitOutcome::WrongKind(name.clone(), found))
        })
    }

    fn ended_lease(&self, commit: &Commit) -> Option<CommitOutcome> {
        let has_ended = |step: &&Step| match step {
            Step::Push(..) => false,
            Step::Acknowledge(name, receipt) => match self.live_object(name).map(Arc::as_ref) {
                Some(Object::Sequence(_, queue)) => queue.loans().value(&receipt.key()).is_none(),
                _ => true,
            },
            Step::RequireHolder(name, token) => self.holder(name) != Some(*token),
        };
        let step = commit.steps.iter().find(has_ended)?;
        Some(CommitOutcome::LeaseEnded(step.object().1.clone()))
    }

    fn release(&mut self, priority: Option<&Priority>) {
        let Some(Priority { age: Some(age), release, .. }) = priority else { return };
        for name in release {
            if self.holder(name) == Some(*age) {
                self.remove(name);
            }
        }
    }

    fn holder(&self, name: &Bytes) -> Option<u64> {
        match **self.live_object(name)? {
            Object::Lock(lease) => lease.map(|lease| lease.token),
            _ => None,
        }
    }
}

fn is_within_limits(Commit { writes, priority, steps, .. }: &Commit) -> bool {
    let are_reservations = |names: &[Bytes]| {
        let is_reservation = |name: &Bytes| name.len() == 9 && name[0] == 0xff;
        names.len() <= MAX_RESERVATIONS && names.iter().all(is_reservation)
    };
    let is_storable = |step: &Step| match step {
        Step::Push(name, item) => name.len() <= MAX_NAME && item.len() <= MAX_VALUE,
        Step::Acknowledge(name, _) | Step::RequireHolder(name, _) => name.len() <= MAX_NAME,
    };
    writes.len() + steps.len() <= MAX_WRITES
        && steps.iter().all(is_storable)
        && priority.iter().all(|it| are_reservations(&it.reserve) && are_reservations(&it.release))
        && writes.iter().all(|(name, key, value)| {
            name.len() <= MAX_NAME
                && key.len().max(value.as_ref().map_or(0, Bytes::len)) <= MAX_VALUE
        })
}
