//! The library's transactions, for `_transactions.py`. Keys are text, and values are encoded.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft::batteries::{self, Batteries, Error, Map};
use tokio::sync::Mutex;

use crate::holds::Hold;
use crate::node::Node;
use crate::objects::{failure, outcome, read_receipt};
use crate::pending::Pending;

/// A transaction. Only its beginning and its commit wait for anything.
#[pyclass(frozen)]
pub struct Transaction {
    node: Py<Node>,
    batteries: Batteries,
    inner: Arc<Mutex<batteries::Transaction>>,
}

#[pymethods]
impl Transaction {
    #[new]
    fn new(node: Py<Node>) -> PyResult<Transaction> {
        let batteries = node.get().batteries()?.clone();
        Ok(Transaction { node, inner: Arc::new(Mutex::new(batteries.transaction())), batteries })
    }

    fn begin(&self) -> PyResult<Pending> {
        let inner = Arc::clone(&self.inner);
        self.node
            .get()
            .operate_with(false, async move { outcome(inner.lock().await.begin().await) })
    }

    fn discard(&self) {
        self.inner.blocking_lock().discard();
    }

    /// Returns a call that completes with whether the attempt has met no conflict, or `None` if
    /// there is nothing to commit.
    fn commit(&self) -> PyResult<Option<Pending>> {
        if !self.inner.blocking_lock().needs_commit() {
            return Ok(None);
        }
        let inner = Arc::clone(&self.inner);
        let commit = async move { outcome(inner.lock().await.commit().await) };
        self.node.get().operate_with(true, commit).map(Some)
    }

    /// Frees the snapshot and the turn, although a traceback may still refer to this transaction.
    fn close(&self, py: Python<'_>) {
        // An abandoned step holds the lock only until its task is dropped.
        let inner = self.inner.try_lock();
        let mut inner = inner.unwrap_or_else(|_| py.detach(|| self.inner.blocking_lock()));
        *inner = self.batteries.transaction();
    }

    fn get<'py>(
        &self,
        py: Python<'py>,
        name: &str,
        key: &str,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let value = at_once(py, self.inner.blocking_lock().get(&self.map(name), key))?;
        Ok(value.map(|value| PyBytes::new(py, &value)))
    }

    fn size(&self, py: Python<'_>, name: &str) -> PyResult<u64> {
        at_once(py, self.inner.blocking_lock().len(&self.map(name)))
    }

    fn scan<'py>(
        &self,
        py: Python<'py>,
        name: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> PyResult<Vec<(String, Bound<'py, PyBytes>)>> {
        let page =
            at_once(py, self.inner.blocking_lock().scan(&self.map(name), prefix, after, limit))?;
        Ok(page.into_iter().map(|(key, value)| (key, PyBytes::new(py, &value))).collect())
    }

    fn scan_keys(
        &self,
        py: Python<'_>,
        name: &str,
        after: Option<&str>,
        limit: usize,
    ) -> PyResult<Vec<String>> {
        at_once(py, self.inner.blocking_lock().scan_keys(&self.map(name), "", after, limit))
    }

    /// Sets a key, or removes it.
    fn write(&self, py: Python<'_>, name: &str, key: &str, value: Option<&[u8]>) -> PyResult<()> {
        let (mut inner, map) = (self.inner.blocking_lock(), self.map(name));
        let written = match value {
            Some(value) => inner.insert(&map, key, &Bytes::copy_from_slice(value)),
            None => inner.remove(&map, key),
        };
        written.map_err(|error| raise(py, error))
    }

    fn put(&self, py: Python<'_>, name: &str, item: &[u8]) -> PyResult<()> {
        let (queue, item) = (self.batteries.queue::<Bytes>(name), Bytes::copy_from_slice(item));
        self.inner.blocking_lock().push(&queue, &item).map_err(|error| raise(py, error))
    }

    fn acknowledge(&self, name: &str, receipt: &[u8]) -> PyResult<()> {
        let queue = self.batteries.queue::<Bytes>(name);
        self.inner.blocking_lock().acknowledge(&queue, read_receipt(receipt)?);
        Ok(())
    }

    fn require(&self, hold: &Hold) -> PyResult<()> {
        self.inner.blocking_lock().require(hold.acquired()?);
        Ok(())
    }
}

impl Transaction {
    fn map(&self, name: &str) -> Map<String, Bytes> {
        self.batteries.map(name)
    }
}

/// Returns the result of a read of the snapshot.
fn at_once<T>(py: Python<'_>, read: impl Future<Output = Result<T, Error>>) -> PyResult<T> {
    let Poll::Ready(result) = pin!(read).poll(&mut Context::from_waker(Waker::noop())) else {
        unreachable!("the reads of a transaction never wait")
    };
    result.map_err(|error| raise(py, error))
}

fn raise(py: Python<'_>, error: Error) -> PyErr {
    let (kind, why) = failure(error);
    kind.into_error(py, why)
}
