//! The code shared by all typed object handles: sends requests for one named object, and decodes
//! the replies.

use std::time::Duration;

use bytes::Bytes;
use messages::LogIndex;
use serde::Serialize;
use servers::os::clock::now;
use states::{Micros, Time};

use super::client::UnresolvedCommand;
use super::wire::{self, ItemPosition, Read, Receipt, Refusal, Taken, Write};
use super::{Batteries, Error, Kind, MAX_NAME, Value};

/// Maximum interval between the reads of a waiting call. The reads make the leader keep notifying
/// this node of each commit.
const MAX_POLL_INTERVAL: Micros = Micros(250_000);

pub fn micros(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1000).try_into().unwrap_or(u64::MAX)
}

#[derive(Clone, Debug)]
pub struct Handle {
    batteries: Batteries,
    kind: Kind,
    name: Bytes,
}

/// A drop guard for a write that takes an item or a lock. It undoes the write if it is dropped
/// before the reply is known.
struct UndoGuard<'a> {
    object: &'a Handle,
    write: Write,
    unresolved: Option<UnresolvedCommand>,
}

impl Drop for UndoGuard<'_> {
    fn drop(&mut self) {
        if let Some(command) = self.unresolved {
            let write = self.write.clone();
            self.object.in_background(|object| async move { object.undo(write, command).await });
        }
    }
}

impl Handle {
    pub fn new(batteries: &Batteries, kind: Kind, name: &str) -> Handle {
        Handle::with_name(batteries, kind, name.to_owned().into())
    }

    pub fn with_name(batteries: &Batteries, kind: Kind, name: Bytes) -> Handle {
        Handle { batteries: batteries.clone(), kind, name }
    }

    pub fn batteries(&self) -> &Batteries {
        &self.batteries
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn checked_name(&self) -> Result<&Bytes, Error> {
        if self.name.len() > MAX_NAME {
            return Err(Error::NameTooLong(self.name.len()));
        }
        Ok(&self.name)
    }

    pub fn name(&self) -> &Bytes {
        &self.name
    }

    pub async fn write<R: Value>(&self, write: Write) -> Result<R, Error> {
        self.result(&self.batteries.propose(&write, self.request(&write)?, &mut None).await?)
    }

    /// Like [`write`](Self::write), but gives up after `timeout` if there is no leader.
    pub async fn write_within<R: Value>(
        &self,
        write: Write,
        timeout: Duration,
    ) -> Result<R, Error> {
        let mut unresolved = None;
        let proposal = self.batteries.propose(&write, self.request(&write)?, &mut unresolved);
        let reply = self.batteries.unless_leaderless(timeout, proposal).await;
        self.result(&reply.map_err(|error| unresolved.map_or(error, Error::from))?)
    }

    /// Like [`write`](Self::write), but for a write that takes an item or a lock. If the call is
    /// cancelled or its outcome is unknown, the item is put back or the lock released.
    pub async fn write_or_undo<R: Value>(&self, write: Write) -> Result<R, Error> {
        let request = self.request(&write)?;
        self.batteries.wait_for_undos(&self.name).await;
        let mut guard = UndoGuard { object: self, write, unresolved: None };
        self.result(&self.batteries.propose(&guard.write, request, &mut guard.unresolved).await?)
    }

    /// Starts a background task that puts back an item or releases a lock. Its requests are retried
    /// for as long as the node runs.
    pub fn in_background<F>(&self, task: impl FnOnce(Handle) -> F)
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let batteries = self.batteries.clone().with_patience(Duration::MAX);
        let object = Handle { batteries, kind: self.kind, name: self.name.clone() };
        self.batteries.undos().start(self.name.clone(), task(object));
    }

    async fn undo(&self, write: Write, command: UnresolvedCommand) -> Result<(), Error> {
        let Some(reply) = self.batteries.outcome(command).await? else { return Ok(()) };
        // A refused write has taken nothing.
        match write {
            Write::Take(place) if let Ok(Taken::Value(item)) = self.result(&reply) => {
                self.put_back(place, item).await
            }
            Write::TakeIf(place, item) if self.result(&reply) == Ok(true) => {
                self.put_back(place, item).await
            }
            Write::Lend(_)
                if let Ok(Some((receipt, _))) =
                    self.result::<Option<(Receipt, Option<Bytes>)>>(&reply) =>
            {
                self.give_back(receipt).await
            }
            Write::Acquire(_) if let Ok(Some(token)) = self.result(&reply) => {
                self.write::<bool>(Write::Release(token)).await.map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Inserts an item where it was taken, or at the end if the list has become too short for that.
    pub async fn put_back(&self, place: ItemPosition, item: Bytes) -> Result<(), Error> {
        if let ItemPosition::Index(index) = place {
            match self.write(Write::Insert(index, item.clone())).await {
                Err(Error::OutOfRange { .. }) => {}
                result => return result,
            }
        }
        self.write::<u64>(Write::Push(item, None)).await.map(drop)
    }

    /// Undoes the lease of an item. One from before level 15 can only expire.
    pub async fn give_back(&self, receipt: Receipt) -> Result<(), Error> {
        if receipt.attempts > 0 {
            self.write::<bool>(Write::GiveBack(receipt)).await?;
        }
        Ok(())
    }

    pub async fn read<R: Value>(&self, read: Read) -> Result<R, Error> {
        self.result(&self.batteries.query(self.request(read)?).await?)
    }

    pub async fn is_empty(&self) -> Result<bool, Error> {
        Ok(self.read::<u64>(Read::Length).await? == 0)
    }

    pub async fn item(&self, place: ItemPosition) -> Result<Option<Bytes>, Error> {
        self.read(Read::Item(place)).await
    }

    /// Removes and returns an item. An item that is too large for a session to cache is read first,
    /// and then removed if it is still there.
    pub async fn take(&self, place: ItemPosition) -> Result<Option<Bytes>, Error> {
        match self.write_or_undo(Write::Take(place)).await? {
            Taken::Nothing => return Ok(None),
            Taken::Value(value) => return Ok(Some(value)),
            Taken::TooLong => {}
        }
        while let Some(value) = self.item(place).await? {
            if self.write_or_undo(Write::TakeIf(place, value.clone())).await? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Repeats `attempt` whenever the node has applied new entries, until it returns a value or
    /// `timeout` expires. The attempt should read before it writes, so that waiting adds nothing to
    /// the log.
    pub async fn wait_for<T, F>(
        &self,
        timeout: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<Option<T>, Error>>,
    {
        self.batteries.unless_leaderless(timeout, self.repeat(timeout, attempt)).await
    }

    async fn repeat<T, F>(
        &self,
        timeout: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<Option<T>, Error>>,
    {
        let (mailbox, turns) = (self.batteries.node().await?, self.batteries.turns(&self.name));
        let end = Time(now().0.saturating_add(micros(timeout)));
        let _first = tokio::select! {
            biased;
            turn = turns.wait() => Some(turn),
            () = mailbox.applied_beyond(LogIndex(u64::MAX), end) => None,
        };
        loop {
            self.batteries.wait_for_undos(&self.name).await;
            let mailbox = self.batteries.node().await?; // healing replaces the node
            let applied = mailbox.published().status().applied_index;
            let found = attempt().await?;
            if found.is_some() || now() >= end {
                return Ok(found);
            }
            mailbox.applied_beyond(applied, end.min(now() + MAX_POLL_INTERVAL)).await;
        }
    }

    pub fn request(&self, action: impl Serialize) -> Result<Bytes, Error> {
        Ok(wire::encode(&(self.kind, self.checked_name()?, action)).into())
    }

    pub fn result<R: Value>(&self, reply: &[u8]) -> Result<R, Error> {
        let result: Result<R, Refusal> = wire::decode(reply).ok_or(Error::NotUnderstood)?;
        result.map_err(|refusal| match refusal {
            Refusal::NotUnderstood => Error::NotUnderstood,
            Refusal::WrongKind(found) => Error::wrong_kind(&self.name, found, self.kind),
            Refusal::Overflow => Error::Overflow,
            Refusal::OutOfRange(index, length) => Error::OutOfRange { index, length },
        })
    }
}
