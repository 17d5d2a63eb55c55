//! The library's transactions, for `_transactions.py`. Keys are text, and values are encoded.

use std::sync::Arc;

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft::batteries::{self, Batteries, Error, Map};
use tokio::sync::Mutex;

use crate::node::Node;
use crate::objects::{failure, outcome};
use crate::pending::Pending;

/// A transaction. Its reads block the caller, but only for the time that the local replica takes.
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

    /// Completes with whether the attempt has met no conflict.
    fn commit(&self, keeps_writes: bool) -> PyResult<Pending> {
        let inner = Arc::clone(&self.inner);
        self.node.get().operate_with(keeps_writes, async move {
            let mut inner = inner.lock().await;
            if !keeps_writes {
                inner.discard_writes();
            }
            outcome(inner.commit().await)
        })
    }

    fn get<'py>(
        &self,
        py: Python<'py>,
        name: &str,
        key: &str,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let value = self.read(py, name, async |inner, map| inner.get(map, key).await)?;
        Ok(value.map(|value| PyBytes::new(py, &value)))
    }

    fn size(&self, py: Python<'_>, name: &str) -> PyResult<u64> {
        self.read(py, name, async |inner, map| inner.len(map).await)
    }

    fn items<'py>(
        &self,
        py: Python<'py>,
        name: &str,
    ) -> PyResult<Vec<(String, Bound<'py, PyBytes>)>> {
        let items = self.read(py, name, async |inner, map| inner.entries(map).await)?;
        Ok(items.into_iter().map(|(key, value)| (key, PyBytes::new(py, &value))).collect())
    }

    /// Lets the next transaction have its turn, although a traceback may still refer to this one.
    fn close(&self, py: Python<'_>) {
        // An abandoned step holds the lock only until its task is dropped.
        py.detach(|| *self.inner.blocking_lock() = self.batteries.transaction());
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
}

impl Transaction {
    fn map(&self, name: &str) -> Map<String, Bytes> {
        self.batteries.map(name)
    }

    fn read<T: Send>(
        &self,
        py: Python<'_>,
        name: &str,
        read: impl AsyncFnOnce(&mut batteries::Transaction, &Map<String, Bytes>) -> Result<T, Error>
        + Send,
    ) -> PyResult<T> {
        let (executor, map) = (self.node.get().executor()?, self.map(name));
        let result = py.detach(|| {
            executor.block_on(async { read(&mut *self.inner.lock().await, &map).await })
        });
        result.map_err(|error| raise(py, error))
    }
}

fn raise(py: Python<'_>, error: Error) -> PyErr {
    let (kind, why) = failure(error);
    kind.into_error(py, why)
}
