//! The library's holds, for `_locks.py`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use raft::batteries;
use tokio::sync::oneshot;

use crate::node::Node;
use crate::objects::{duration, outcome};
use crate::pending::{OperationOutcome, Pending};

/// Acquires a lock, and renews it from then on, however late Python reads the token.
#[pyclass(frozen)]
pub struct Hold {
    acquired: Arc<OnceLock<batteries::Hold>>,
    /// Completes with the token, or with `None` after the timeout.
    #[pyo3(get)]
    acquisition: Py<Pending>,
    /// Completes when the hold is lost.
    #[pyo3(get)]
    renewals: Py<Pending>,
}

#[pymethods]
impl Hold {
    #[new]
    fn new(
        py: Python<'_>,
        node: &Node,
        name: &str,
        lease: f64,
        timeout: Option<f64>,
    ) -> PyResult<Hold> {
        let (lock, acquired) = (node.batteries()?.lock(name), Arc::new(OnceLock::new()));
        let ((sender, receiver), slot) =
            (oneshot::channel::<batteries::Hold>(), Arc::clone(&acquired));
        let renewals = node.operate_with(true, async move {
            if let Ok(hold) = receiver.await {
                hold.renew_until_lost().await;
            }
            OperationOutcome::of(&())
        })?;
        let acquisition = node.operate_with(true, async move {
            let timeout = timeout.map_or(Duration::MAX, duration);
            let hold = lock.hold_within(duration(lease), timeout).await;
            outcome(hold.map(|hold| {
                let hold = hold?;
                drop(sender.send(hold.clone())); // if the caller has given up, it releases the token
                Some(slot.get_or_init(|| hold).token())
            }))
        })?;
        let (acquisition, renewals) = (Py::new(py, acquisition)?, Py::new(py, renewals)?);
        Ok(Hold { acquired, acquisition, renewals })
    }

    fn is_lost(&self) -> PyResult<bool> {
        self.acquired().map(batteries::Hold::is_lost)
    }
}

impl Hold {
    pub fn acquired(&self) -> PyResult<&batteries::Hold> {
        self.acquired.get().ok_or_else(|| PyRuntimeError::new_err("the lock was not acquired"))
    }
}
