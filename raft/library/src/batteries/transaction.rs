//! Serializable transactions, with optimistic concurrency control.
//!
//! A transaction reads a snapshot of this node's replica, and buffers its writes. If it has none, it
//! ends there. Otherwise its commit carries a fingerprint of each read, and takes effect only if all
//! of them still match.

mod attempt;

use std::collections::BTreeSet;
use std::mem;
use std::time::{Duration, Instant};

use bytes::Bytes;

pub(super) use self::attempt::Attempt;
use super::handle::{Handle, micros};
use super::turns::Turn;
use super::value::{decode, encode_checked};
use super::wire::commit::{
    Commit, CommitOutcome, Condition, MAX_RESERVATIONS, Priority, Step, reservation,
};
use super::wire::{Pair, Read, Write};
use super::{Batteries, EncodesAs, Error, Hold, Kind, Map, Queue, Receipt, Value};

/// Maximum number of times that a transaction runs.
pub const MAX_ATTEMPTS: u32 = 100;
/// A reservation lasts for this long, plus twice the duration of the attempt that has failed.
const RESERVATION_MARGIN: Duration = Duration::from_millis(500);

impl Batteries {
    /// Runs `function` as a serializable transaction over any of the cluster's maps and queues.
    ///
    /// The function runs here, so it need not be deterministic. It reads one snapshot, which has
    /// every write that was acknowledged before the call. Its writes take effect together, at most
    /// once, and only if nothing that it has read has changed. Otherwise it runs again. If it
    /// returns an error or only reads, nothing is written, and it does not run again.
    ///
    /// Pass an `async move |tx|` closure, and clone the maps that you need afterwards. With a
    /// closure that borrows them, the compiler cannot prove that the future is `Send`, as
    /// `tokio::spawn` requires.
    ///
    /// # Errors
    /// Returns the function's own error, [`Error::Conflict`] after [`MAX_ATTEMPTS`] runs, or the
    /// error of a failed request.
    pub async fn transact<T, E: From<Error>>(
        &self,
        mut function: impl AsyncFnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut transaction = self.transaction();
        loop {
            transaction.begin().await?;
            let result = function(&mut transaction).await;
            if result.is_err() {
                transaction.discard();
            }
            if transaction.commit().await? {
                return result;
            }
        }
    }

    /// Returns a transaction for a caller that runs the loop of [`transact`](Self::transact) itself.
    pub fn transaction(&self) -> Transaction {
        Transaction {
            maps: Handle::new(self, Kind::Map, ""),
            attempt: Attempt::default(),
            begun: Instant::now(),
            attempts: 0,
            age: None,
            contested: None,
            reserved: Vec::new(),
            blocker: None,
            turn: None,
        }
    }
}

/// Reads and writes that take effect together. See [`Batteries::transact`].
///
/// Reads see the transaction's own writes, and never wait.
#[derive(Debug)]
pub struct Transaction {
    /// Sends the requests that concern all maps.
    maps: Handle,
    attempt: Attempt,
    begun: Instant,
    attempts: u32,
    age: Option<u64>,
    /// The name of the turn to wait for after the first conflict.
    contested: Option<Bytes>,
    reserved: Vec<Bytes>,
    /// The age and the reservation of the older transaction that blocked the last commit.
    blocker: Option<(u64, Bytes)>,
    /// Makes a node retry only one transaction at a time for each key, since only one could succeed.
    turn: Option<Turn>,
}

impl Transaction {
    /// Returns the value of a key.
    pub async fn get<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
    ) -> Result<Option<V>, Error> {
        self.attempt.get(map.0.checked_name()?, encode_checked::<K>(key)?)?.map(decode).transpose()
    }

    /// Returns the number of entries. It conflicts with every write that changes this number.
    pub async fn len<K, V>(&mut self, map: &Map<K, V>) -> Result<u64, Error> {
        self.attempt.len(map.0.checked_name()?)
    }

    /// Returns all entries, ordered by their encoded keys. It conflicts with every write to the map.
    pub async fn entries<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
    ) -> Result<Vec<(K, V)>, Error> {
        decode_all(self.attempt.entries(map.0.checked_name()?)?)
    }

    /// Returns the first `limit` entries whose keys begin with `prefix` and come after `after`,
    /// ordered by their keys. It conflicts only with writes within the range that it has covered.
    pub async fn scan<V: Value>(
        &mut self,
        map: &Map<String, V>,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, V)>, Error> {
        decode_all(self.attempt.scan(map.0.checked_name()?, prefix, after, limit)?)
    }

    /// Like [`scan`](Self::scan), but returns only the keys.
    pub async fn scan_keys<V>(
        &mut self,
        map: &Map<String, V>,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        let pairs = self.attempt.scan(map.0.checked_name()?, prefix, after, limit)?;
        pairs.into_iter().map(|(key, _)| decode(key)).collect()
    }

    /// Sets the value of a key.
    pub fn insert<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
        value: &(impl EncodesAs<V> + ?Sized),
    ) -> Result<(), Error> {
        let (key, value) = (encode_checked::<K>(key)?, encode_checked::<V>(value)?);
        self.attempt.write(map.0.checked_name()?, key, Some(value));
        Ok(())
    }

    /// Removes a key, if it is there.
    pub fn remove<K: Value, V>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
    ) -> Result<(), Error> {
        self.attempt.write(map.0.checked_name()?, encode_checked::<K>(key)?, None);
        Ok(())
    }

    /// Appends an item to a queue.
    pub fn push<T: Value>(
        &mut self,
        queue: &Queue<T>,
        item: &(impl EncodesAs<T> + ?Sized),
    ) -> Result<(), Error> {
        let (name, item) = (queue.0.checked_name()?.clone(), encode_checked::<T>(item)?);
        self.attempt.steps.push(Step::Push(name, item));
        Ok(())
    }

    /// Removes an item that was leased with [`Queue::take`]. If its lease has ended, the transaction
    /// fails with [`Error::LeaseEnded`].
    pub fn acknowledge<T>(&mut self, queue: &Queue<T>, receipt: Receipt) {
        self.attempt.steps.push(Step::Acknowledge(queue.0.name().clone(), receipt));
    }

    /// Makes the transaction fail with [`Error::LeaseEnded`] unless the hold still has its lock when
    /// the writes are applied.
    pub fn require(&mut self, hold: &Hold) {
        self.attempt.steps.push(Step::RequireHolder(hold.name().clone(), hold.token().0));
    }

    /// Forgets the current attempt, so that [`commit`](Self::commit) writes nothing.
    pub fn discard(&mut self) {
        self.attempt = Attempt::default();
    }

    /// Begins an attempt, whose reads see every write that any node has acknowledged. After a
    /// conflict, this first waits for the transactions that are ahead of this one.
    pub async fn begin(&mut self) -> Result<(), Error> {
        if self.attempts == MAX_ATTEMPTS {
            return Err(Error::Conflict);
        }
        self.attempts += 1;
        let batteries = self.maps.batteries();
        if let Some(name) = self.contested.take() {
            self.turn = batteries.turns(&name).wait_while_advancing(batteries).await;
        }
        if let Some((age, name)) = self.blocker.take() {
            let lock = Handle::with_name(batteries, Kind::Lock, name);
            let is_gone = || async {
                Ok((lock.read::<Option<u64>>(Read::Holder).await? != Some(age)).then_some(()))
            };
            lock.wait_for(batteries.retry_timeout(), is_gone).await?;
        }
        (self.attempt, self.begun) = (Attempt::new(batteries.view().await?), Instant::now());
        Ok(())
    }

    /// Returns whether [`commit`](Self::commit) has anything to send to the cluster.
    pub fn needs_commit(&self) -> bool {
        self.attempt.has_writes() || !self.reserved.is_empty()
    }

    /// Commits the current attempt. Returns `false` if there was a conflict, in which case nothing
    /// was written.
    pub async fn commit(&mut self) -> Result<bool, Error> {
        let attempt = mem::take(&mut self.attempt);
        if !attempt.has_writes() {
            drop(attempt);
            self.release_reservations().await;
            return Ok(true);
        }
        let mut commit = attempt.into_commit()?;
        let wanted = reservations(&commit.conditions);
        let is_reserving = self.attempts > 1;
        commit.priority = is_reserving.then(|| self.priority(wanted.clone()));
        let steps = commit.steps.clone();
        match self.maps.write(Write::Commit(Box::new(commit))).await? {
            CommitOutcome::Committed => {
                self.turn = None;
                self.reserved.clear();
                Ok(true)
            }
            CommitOutcome::Conflict { age, blocker } => {
                // Keep the age only if this attempt reserved. An age from before the transaction
                // waited for its turn would let it overtake all others.
                (self.age, self.blocker) = (is_reserving.then_some(age), blocker);
                let first = wanted.first().filter(|_| !is_reserving);
                self.contested = first.map(|name| [b"\xfe", &name[..]].concat().into());
                Ok(false)
            }
            CommitOutcome::WrongKind(name, found) => {
                let mut objects = steps.iter().map(Step::object);
                let expected = objects.find(|(kind, other)| **other == name && *kind != found);
                Err(Error::wrong_kind(&name, found, expected.map_or(Kind::Map, |(kind, _)| kind)))
            }
            CommitOutcome::LeaseEnded(name) => {
                Err(Error::LeaseEnded(String::from_utf8_lossy(&name).into_owned()))
            }
        }
    }

    /// Returns the priority of a commit that releases the present reservations, and takes these if
    /// it fails.
    fn priority(&mut self, reserve: Vec<Bytes>) -> Priority {
        Priority {
            age: self.age,
            release: mem::replace(&mut self.reserved, reserve.clone()),
            reserve,
            lease: micros(2 * self.begun.elapsed() + RESERVATION_MARGIN),
        }
    }

    async fn release_reservations(&mut self) {
        self.turn = None;
        if !self.reserved.is_empty() {
            let commit = Commit { priority: Some(self.priority(Vec::new())), ..Commit::default() };
            // If this fails, they expire.
            drop(self.maps.write::<CommitOutcome>(Write::Commit(Box::new(commit))).await);
        }
    }
}

/// Returns the reservations that would protect all reads, or as many as are allowed.
fn reservations(conditions: &[Condition]) -> Vec<Bytes> {
    let has_few = conditions.len() <= MAX_RESERVATIONS;
    let names = conditions.iter().map(|(map, read, _)| match read {
        Read::Get(key) | Read::Contains(key) if has_few => reservation(map, Some(key)),
        _ => reservation(map, None),
    });
    BTreeSet::from_iter(names).into_iter().take(MAX_RESERVATIONS).collect()
}

fn decode_all<K: Value, V: Value>(pairs: Vec<Pair>) -> Result<Vec<(K, V)>, Error> {
    pairs.into_iter().map(|(key, value)| Ok((decode(key)?, decode(value)?))).collect()
}
