//! The operations of the library's counter, map, queue and lock. Their values are bytes that Python
//! has encoded.

use std::time::Duration;

use bytes::Bytes;
use raft::batteries::{Batteries, Error, Lock, Map, Queue, Token};
use serde::{Deserialize, Serialize};

use crate::pending::{Failure, Outcome};

/// An operation as `_objects.py` encodes it: a dict from its name to the list of its arguments.
/// Times are in seconds, and a timeout of `None` has no limit.
#[derive(Deserialize)]
pub enum Operation {
    CounterAdd([i64; 1]),
    CounterGet([(); 0]),
    DictGet([String; 1]),
    DictSet(String, Bytes),
    DictSetIfAbsent(String, Bytes),
    DictDelete([String; 1]),
    DictItems([(); 0]),
    DictSize([(); 0]),
    QueuePut([Bytes; 1]),
    QueueGet([Option<f64>; 1]),
    QueueSize([(); 0]),
    /// The lease and the timeout.
    LockAcquire(f64, Option<f64>),
    LockRenew(Token, f64),
    LockRelease([Token; 1]),
}

impl Operation {
    pub fn writes(&self) -> bool {
        use Operation::*;
        !matches!(self, CounterGet(_) | DictGet(_) | DictItems(_) | DictSize(_) | QueueSize(_))
    }

    pub async fn run(self, batteries: &Batteries, name: &str) -> Outcome {
        use Operation::*;
        let map = || batteries.map::<String, Bytes>(name);
        let queue = || -> Queue<Bytes> { batteries.queue(name) };
        match self {
            CounterAdd([amount]) => outcome(batteries.counter(name).add(amount).await),
            CounterGet([]) => outcome(batteries.counter(name).get().await),
            DictGet([key]) => outcome(map().get(&key).await),
            DictSet(key, value) => outcome(map().insert(&key, &value).await.map(drop)),
            DictSetIfAbsent(key, value) => outcome(map().insert_if_absent(&key, &value).await),
            DictDelete([key]) => outcome(map().remove(&key).await),
            DictItems([]) => outcome(items(&map()).await),
            DictSize([]) => outcome(map().len().await),
            QueuePut([item]) => outcome(queue().push(&item).await.map(drop)),
            QueueGet([timeout]) => {
                outcome(queue().pop_within(timeout.map_or(Duration::MAX, duration)).await)
            }
            QueueSize([]) => outcome(queue().len().await),
            LockAcquire(lease, timeout) => {
                outcome(acquire(&batteries.lock(name), duration(lease), timeout).await)
            }
            LockRenew(token, lease) => {
                outcome(batteries.lock(name).renew(token, duration(lease)).await)
            }
            LockRelease([token]) => outcome(batteries.lock(name).release(token).await),
        }
    }
}

/// Negative times count as zero.
pub fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
}

async fn items(map: &Map<String, Bytes>) -> Result<Vec<(String, Bytes)>, Error> {
    let mut items: Vec<(String, Bytes)> = Vec::new();
    loop {
        let page = map.page(items.last().map(|(key, _)| key)).await?;
        if page.is_empty() {
            items.sort_unstable(); // the map orders encoded keys, so shorter ones come first
            return Ok(items);
        }
        items.extend(page);
    }
}

async fn acquire(
    lock: &Lock,
    lease: Duration,
    timeout: Option<f64>,
) -> Result<Option<Token>, Error> {
    match timeout {
        Some(timeout) => lock.acquire_within(lease, duration(timeout)).await,
        None => lock.acquire(lease).await.map(Some),
    }
}

fn outcome(result: Result<impl Serialize, Error>) -> Outcome {
    let error = match result {
        Ok(value) => return Outcome::of(&value),
        Err(error) => error,
    };
    let failure = match error {
        Error::Unresolved { .. } => {
            let why = "the call may or may not take effect: no answer in time";
            return Outcome::Failed(Failure::Unknown, why.to_owned());
        }
        Error::Unavailable(_) | Error::Witness => Failure::Unavailable,
        Error::WrongKind { .. } => Failure::Type,
        Error::NameTooLong(_) | Error::TooLarge(_) => Failure::Value,
        Error::Overflow => Failure::Overflow,
        _ => Failure::Other,
    };
    Outcome::Failed(failure, error.to_string())
}
