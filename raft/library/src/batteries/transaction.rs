//! Serializable transactions over maps, with optimistic concurrency control.
//!
//! A transaction reads this node's replica, and buffers its writes. Its commit carries a fingerprint
//! of each read, and takes effect only if all of them still match.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::handle::{Handle, micros};
use super::value::{decode, encode_checked};
use super::wire::commit::{
    Commit, CommitOutcome, Condition, MAX_BYTES_READ, MAX_READS, MAX_RESERVATIONS, MAX_WRITES,
    Priority, fingerprint, reservation,
};
use super::wire::{self, Pair, Read, Write};
use super::{Batteries, EncodesAs, Error, Kind, Map, Value};

/// Maximum number of times that a transaction runs.
pub const MAX_ATTEMPTS: u32 = 100;
/// A reservation lasts for this long, plus twice the duration of the attempt that has failed.
const RESERVATION_MARGIN: Duration = Duration::from_millis(500);

impl Batteries {
    /// Runs `function` as a serializable transaction over any of the cluster's maps.
    ///
    /// The function runs here, so it need not be deterministic. Its writes take effect together, at
    /// most once, and only if nothing that it has read has changed. Otherwise it runs again. If it
    /// returns an error, nothing is written. A run whose result is discarded may have seen a mix of
    /// older and newer values.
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
                transaction.discard_writes();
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
            attempt: Attempt::new(),
            attempts: 0,
            age: None,
            reserved: Vec::new(),
            blocker: None,
            turn: None,
        }
    }
}

/// Reads and writes of maps that take effect together. See [`Batteries::transact`].
///
/// Reads see the transaction's own writes. If a read fails, so does the commit.
#[derive(Debug)]
pub struct Transaction {
    /// Sends the requests that concern all maps.
    maps: Handle,
    attempt: Attempt,
    attempts: u32,
    age: Option<u64>,
    reserved: Vec<Bytes>,
    /// The age and the reservation of the older transaction that blocked the last commit.
    blocker: Option<(u64, Bytes)>,
    /// A permit that makes a node retry only one transaction at a time for each key, since only one
    /// could succeed.
    turn: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
struct Attempt {
    begun: Instant,
    /// The replies to this attempt's reads, keyed by encoded request.
    replies: BTreeMap<Bytes, Bytes>,
    conditions: Vec<Condition>,
    bytes_read: usize,
    /// The buffered writes, by map name and key. `None` removes a key.
    writes: BTreeMap<Bytes, BTreeMap<Bytes, Option<Bytes>>>,
    failure: Option<Error>,
}

impl Attempt {
    fn new() -> Attempt {
        let (replies, conditions, writes) = Default::default();
        Attempt { begun: Instant::now(), replies, conditions, bytes_read: 0, writes, failure: None }
    }

    /// Returns the reservations that would protect all reads, or as many as are allowed.
    fn reservations(&self) -> Vec<Bytes> {
        let has_few = self.conditions.len() <= MAX_RESERVATIONS;
        let names = self.conditions.iter().map(|(map, read, _)| match read {
            Read::Get(key) | Read::Contains(key) if has_few => reservation(map, Some(key)),
            _ => reservation(map, None),
        });
        BTreeSet::from_iter(names).into_iter().take(MAX_RESERVATIONS).collect()
    }
}

impl Transaction {
    /// Returns the value of a key.
    pub async fn get<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
    ) -> Result<Option<V>, Error> {
        let key = encode_checked::<K>(key)?;
        let value = match self.attempt.writes.get(map.0.name()).and_then(|it| it.get(&key)) {
            Some(written) => written.clone(),
            None => self.read(&map.0, Read::Get(key)).await?,
        };
        value.map(decode).transpose()
    }

    /// Returns the number of entries. It conflicts with every write that changes this number.
    pub async fn len<K, V>(&mut self, map: &Map<K, V>) -> Result<u64, Error> {
        let (mut length, mut replaced) = (self.read::<u64>(&map.0, Read::Length).await?, 0);
        for (key, value) in self.writes_to(&map.0) {
            length += u64::from(value.is_some());
            replaced += u64::from(self.read::<bool>(&map.0, Read::Contains(key)).await?);
        }
        Ok(length.saturating_sub(replaced))
    }

    /// Returns all entries, ordered by their encoded keys. It conflicts with every write to the map.
    pub async fn entries<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
    ) -> Result<Vec<(K, V)>, Error> {
        let mut entries = BTreeMap::new();
        loop {
            let after = entries.keys().next_back().cloned();
            let page: Vec<Pair> = self.read(&map.0, Read::PairsAfter(after)).await?;
            if page.is_empty() {
                break;
            }
            entries.extend(page.into_iter().map(|(key, value)| (key, Some(value))));
        }
        entries.extend(self.writes_to(&map.0));
        let present = entries.into_iter().filter_map(|(key, value)| Some((key, value?)));
        present.map(|(key, value)| Ok((decode(key)?, decode(value)?))).collect()
    }

    /// Sets the value of a key.
    pub fn insert<K: Value, V: Value>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
        value: &(impl EncodesAs<V> + ?Sized),
    ) -> Result<(), Error> {
        self.write(&map.0, encode_checked::<K>(key)?, Some(encode_checked::<V>(value)?))
    }

    /// Removes a key, if it is there.
    pub fn remove<K: Value, V>(
        &mut self,
        map: &Map<K, V>,
        key: &(impl EncodesAs<K> + ?Sized),
    ) -> Result<(), Error> {
        self.write(&map.0, encode_checked::<K>(key)?, None)
    }

    /// Forgets the writes so far. The commit still checks the reads.
    pub fn discard_writes(&mut self) {
        self.attempt.writes.clear();
    }

    /// Begins an attempt, whose reads see every write that any node has acknowledged. After a
    /// conflict, this first waits for the transactions that are ahead of this one.
    pub async fn begin(&mut self) -> Result<(), Error> {
        if self.attempts == MAX_ATTEMPTS {
            return Err(Error::Conflict);
        }
        self.attempts += 1;
        let batteries = self.maps.batteries();
        if self.attempts == 2
            && let Some(first) = self.attempt.reservations().first()
        {
            let wait_queue = batteries.wait_queue(&[b"\xfe", &first[..]].concat().into());
            self.turn = batteries
                .within_retry_timeout(wait_queue.acquire_owned())
                .await
                .and_then(Result::ok);
        }
        if let Some((age, name)) = self.blocker.take() {
            let lock = Handle::with_name(batteries, Kind::Lock, name);
            let is_gone = || async {
                Ok((lock.read::<Option<u64>>(Read::Holder).await? != Some(age)).then_some(()))
            };
            lock.wait_for(batteries.retry_timeout(), is_gone).await?;
        }
        batteries.catch_up().await?;
        self.attempt = Attempt::new();
        Ok(())
    }

    /// Commits the current attempt. Returns `false` if there was a conflict, in which case nothing
    /// was written.
    pub async fn commit(&mut self) -> Result<bool, Error> {
        if let Some(failure) = self.attempt.failure.take() {
            return Err(failure);
        }
        let (attempt, conditions) = (&self.attempt, self.attempt.conditions.clone());
        let writes = attempt.writes.iter().flat_map(|(map, writes)| {
            writes.iter().map(move |(key, value)| (map.clone(), key.clone(), value.clone()))
        });
        let writes = Vec::from_iter(writes);
        if writes.len() > MAX_WRITES {
            return Err(Error::TransactionTooLarge(format!("it writes over {MAX_WRITES} keys")));
        }
        if writes.is_empty() && self.attempts <= 1 {
            return Ok(conditions.is_empty() || self.maps.read(Read::Holds(conditions)).await?);
        }
        let priority = (self.attempts > 1).then(|| Priority {
            age: self.age,
            release: std::mem::replace(&mut self.reserved, attempt.reservations()),
            reserve: self.reserved.clone(),
            lease: micros(2 * attempt.begun.elapsed() + RESERVATION_MARGIN),
        });
        let (is_reserving, commit) = (priority.is_some(), Commit { conditions, writes, priority });
        match self.maps.write(Write::Commit(Box::new(commit))).await? {
            CommitOutcome::Committed => {
                self.turn = None;
                Ok(true)
            }
            CommitOutcome::Conflict { age, blocker } => {
                // Keep the age only if this attempt reserved. An age from before the transaction
                // waited for its turn would let it overtake all others.
                (self.age, self.blocker) = (is_reserving.then_some(age), blocker);
                Ok(false)
            }
            CommitOutcome::WrongKind(name, found) => {
                let name = String::from_utf8_lossy(&name).into_owned();
                Err(Error::WrongKind { name, found, expected: Kind::Map })
            }
        }
    }

    async fn read<R: Value>(&mut self, map: &Handle, read: Read) -> Result<R, Error> {
        let reply = self.reply_to(map, read).await;
        let result = reply.and_then(|reply| map.result(&reply));
        result.inspect_err(|error| self.attempt.failure = Some(error.clone()))
    }

    async fn reply_to(&mut self, map: &Handle, read: Read) -> Result<Bytes, Error> {
        let (attempt, request) = (&mut self.attempt, map.request(&read)?);
        if let Some(reply) = attempt.replies.get(&request) {
            return Ok(reply.clone());
        }
        let reply = self.maps.batteries().query_locally(request.clone()).await?;
        attempt.bytes_read += reply.len();
        if attempt.conditions.len() == MAX_READS || attempt.bytes_read > MAX_BYTES_READ {
            let why = format!("it reads over {MAX_READS} keys, or {} MiB", MAX_BYTES_READ >> 20);
            return Err(Error::TransactionTooLarge(why));
        }
        attempt.conditions.push((map.name().clone(), read, fingerprint(&reply)));
        attempt.replies.insert(request, reply.clone());
        Ok(reply)
    }

    fn write(&mut self, map: &Handle, key: Bytes, value: Option<Bytes>) -> Result<(), Error> {
        if map.name().len() > wire::MAX_NAME {
            return Err(Error::NameTooLong(map.name().len()));
        }
        self.attempt.writes.entry(map.name().clone()).or_default().insert(key, value);
        Ok(())
    }

    fn writes_to(&self, map: &Handle) -> BTreeMap<Bytes, Option<Bytes>> {
        self.attempt.writes.get(map.name()).cloned().unwrap_or_default()
    }
}
