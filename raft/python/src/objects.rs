//! The operations of the library's counter, map, queue and lock. Their values are bytes that Python
//! has encoded.

use std::time::Duration;

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use raft::batteries::{Batteries, Error, Lock, Queue, Receipt, Token};
use serde::{Deserialize, Serialize};

use crate::pack;
use crate::pending::{Failure, OperationOutcome};

/// An operation as `_objects.py` encodes it: a dict from its name to the list of its arguments.
/// Times are in seconds, and a timeout of `None` has no limit.
#[derive(Deserialize)]
pub enum Operation {
    /// Lists all objects, whatever name it is given.
    Names([(); 0]),
    CounterAdd([i64; 1]),
    CounterGet([(); 0]),
    DictGet([String; 1]),
    DictSet(String, Bytes),
    DictSetIfAbsent(String, Bytes),
    DictDelete([String; 1]),
    DictContains([String; 1]),
    DictClear([(); 0]),
    DictSize([(); 0]),
    QueuePut([Bytes; 1]),
    QueueGet([Option<f64>; 1]),
    /// Leases an item. Contains the lease and the timeout.
    QueueTake(f64, Option<f64>),
    QueueAcknowledge([PackedReceipt; 1]),
    QueueRelease([PackedReceipt; 1]),
    QueueExtend(PackedReceipt, f64),
    QueueSize([(); 0]),
    /// Acquires the lock. Contains the lease and the timeout.
    LockAcquire(f64, Option<f64>),
    LockRenew(Token, f64),
    LockRelease([Token; 1]),
}

/// A receipt as [`QueueTake`](Operation::QueueTake) has returned it.
#[derive(Deserialize)]
#[serde(try_from = "Bytes")]
pub struct PackedReceipt(Receipt);

impl TryFrom<Bytes> for PackedReceipt {
    type Error = PyErr;

    fn try_from(bytes: Bytes) -> PyResult<PackedReceipt> {
        read_receipt(&bytes).map(PackedReceipt)
    }
}

impl Operation {
    pub fn writes(&self) -> bool {
        use Operation::*;
        !matches!(
            self,
            CounterGet(_) | DictGet(_) | DictContains(_) | Names(_) | DictSize(_) | QueueSize(_)
        )
    }

    pub async fn run(self, batteries: &Batteries, name: &str) -> OperationOutcome {
        use Operation::*;
        let map = || batteries.map::<String, Bytes>(name);
        let queue = || -> Queue<Bytes> { batteries.queue(name) };
        match self {
            Names([]) => outcome(batteries.names().await),
            CounterAdd([amount]) => outcome(batteries.counter(name).add(amount).await),
            CounterGet([]) => outcome(batteries.counter(name).get().await),
            DictGet([key]) => outcome(map().get(&key).await),
            DictSet(key, value) => outcome(map().insert(&key, &value).await.map(drop)),
            DictSetIfAbsent(key, value) => outcome(map().insert_if_absent(&key, &value).await),
            DictDelete([key]) => outcome(map().remove(&key).await),
            DictContains([key]) => outcome(map().contains_key(&key).await),
            DictClear([]) => outcome(map().clear().await),
            DictSize([]) => outcome(map().len().await),
            QueuePut([item]) => outcome(queue().push(&item).await.map(drop)),
            QueueGet([timeout]) => {
                outcome(queue().pop_within(timeout.map_or(Duration::MAX, duration)).await)
            }
            QueueTake(lease, timeout) => {
                let taken =
                    queue().take(duration(lease), timeout.map_or(Duration::MAX, duration)).await;
                outcome(taken.map(|it| {
                    it.map(|(item, receipt)| {
                        (item, Bytes::from(pack(&receipt)), receipt.attempts())
                    })
                }))
            }
            QueueAcknowledge([PackedReceipt(receipt)]) => {
                outcome(queue().acknowledge(receipt).await)
            }
            QueueRelease([PackedReceipt(receipt)]) => outcome(queue().release(receipt).await),
            QueueExtend(PackedReceipt(receipt), lease) => {
                outcome(queue().extend(receipt, duration(lease)).await)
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

/// Converts seconds to a duration. Negative times count as zero.
pub fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
}

pub fn read_receipt(receipt: &[u8]) -> PyResult<Receipt> {
    rmp_serde::from_slice(receipt).map_err(|error| PyValueError::new_err(error.to_string()))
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

pub fn outcome(result: Result<impl Serialize, Error>) -> OperationOutcome {
    match result.map_err(failure) {
        Ok(value) => OperationOutcome::of(&value),
        Err((failure, why)) => OperationOutcome::Failed(failure, why),
    }
}

pub fn failure(error: Error) -> (Failure, String) {
    let failure = match error {
        Error::Unresolved { .. } => {
            let why = "the call may or may not take effect: no answer in time";
            return (Failure::Unknown, why.to_owned());
        }
        Error::Unavailable(_) | Error::Witness => Failure::Unavailable,
        Error::WrongKind { .. } => Failure::Type,
        Error::NameTooLong(_) | Error::TooLarge(_) | Error::TransactionTooLarge(_) => {
            Failure::Value
        }
        Error::Overflow => Failure::Overflow,
        Error::Conflict | Error::SnapshotExpired => Failure::Conflict,
        Error::LeaseEnded(_) => Failure::LeaseExpired,
        _ => Failure::Other,
    };
    (failure, error.to_string())
}
