//! The results of operations in progress. They are set without the GIL, and a Python thread or an
//! event loop waits for them.

use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use std::{mem, process};

use bytes::Bytes;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use tokio::task::AbortHandle;

use crate::{lock, pack};

pyo3::import_exception!(raft_library._errors, Stopped);

/// How an operation has ended.
pub enum OperationOutcome {
    /// An encoded value.
    Value(Bytes),
    /// The exception of a replicated method, and the lines that describe it.
    Raised(Py<PyAny>, String),
    Failed(Failure, String),
    /// The timeout has passed without an outcome. The node keeps asking, and stores the outcome in
    /// this slot.
    Late(Arc<Slot>),
}

/// The exceptions of failed operations. `_errors.py` creates them.
#[derive(Clone, Copy)]
pub enum Failure {
    Other,
    Unavailable,
    Stopped,
    Unknown,
    ResultLost,
    /// The command raised an exception on the leader, but not on this node. The text describes it.
    RaisedAtLeader,
    Type,
    Value,
    Overflow,
    Conflict,
    LeaseExpired,
}

impl Failure {
    fn name(self) -> &'static str {
        match self {
            Failure::Other => "Error",
            Failure::Unavailable => "Unavailable",
            Failure::Stopped => "Stopped",
            Failure::Unknown => "OutcomeUnknown",
            Failure::ResultLost => "ResultLost",
            Failure::RaisedAtLeader => "RaisedAtLeader",
            Failure::Type => "TypeError",
            Failure::Value => "ValueError",
            Failure::Overflow => "OverflowError",
            Failure::Conflict => "Conflict",
            Failure::LeaseExpired => "LeaseExpired",
        }
    }

    pub fn into_error(self, py: Python<'_>, why: String) -> PyErr {
        let errors = py.import("raft_library._errors");
        let error =
            errors.and_then(|it| it.getattr("BY_NAME")?.get_item(self.name())?.call1((why,)));
        error.map_or_else(|failed| failed, PyErr::from_value)
    }
}

impl OperationOutcome {
    pub fn of(value: &impl serde::Serialize) -> OperationOutcome {
        OperationOutcome::Value(pack(value).into())
    }

    pub fn stopped() -> OperationOutcome {
        OperationOutcome::Failed(Failure::Stopped, "the node has stopped".to_owned())
    }
}

pub struct Slot {
    /// The name of the replicated method, if one is called.
    method: Option<Arc<str>>,
    outcome: OnceLock<OperationOutcome>,
    /// The waiting event loops, each with the ticket by which it identifies this slot.
    subscribers: Mutex<Vec<(Py<Inbox>, u64)>>,
    is_set: Condvar,
    /// Whether the caller has received the outcome, or has abandoned the call.
    is_read: AtomicBool,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let (class, message) = match self.outcome.get() {
            _ if *self.is_read.get_mut() => return,
            Some(
                OperationOutcome::Raised(_, text)
                | OperationOutcome::Failed(Failure::RaisedAtLeader, text),
            ) => {
                let mut lines = text.splitn(3, '\n').skip(1);
                (lines.next().unwrap_or_default(), lines.next().unwrap_or_default())
            }
            Some(OperationOutcome::Failed(failure, why)) => (failure.name(), why.as_str()),
            Some(OperationOutcome::Value(_) | OperationOutcome::Late(_)) | None => return,
        };
        let call = self.method.as_ref().map_or("call".to_owned(), |method| format!("{method}()"));
        log::error!(
            "nobody has read the result of a submitted {call}, which is {class}: {message:?}"
        );
    }
}

impl Slot {
    fn new(method: Option<Arc<str>>) -> Arc<Slot> {
        let (outcome, subscribers, is_set, is_read) = Default::default();
        Arc::new(Slot { method, outcome, subscribers, is_set, is_read })
    }

    fn set(&self, outcome: OperationOutcome) {
        if self.outcome.set(outcome).is_ok() {
            let subscribers = mem::take(&mut *lock(&self.subscribers));
            self.is_set.notify_all();
            subscribers.iter().for_each(|(inbox, ticket)| inbox.get().deliver(*ticket));
        }
    }
}

/// The sending side of an operation's outcome. Dropping it sets a failure, so that nobody waits for
/// a node that is gone.
pub struct Promise {
    slot: Arc<Slot>,
    /// Whether the operation may have changed the cluster's state.
    pub may_have_effect: bool,
}

impl Promise {
    pub fn new() -> (Promise, Pending) {
        Promise::of_method(None)
    }

    pub fn of_method(method: Option<Arc<str>>) -> (Promise, Pending) {
        let slot = Slot::new(method);
        (Promise { slot: Arc::clone(&slot), may_have_effect: false }, Pending::new(slot))
    }

    pub fn fulfill(self, outcome: OperationOutcome) {
        self.slot.set(outcome);
    }

    /// Tells the caller that the outcome is not known yet, and where it will appear.
    pub fn postpone(&mut self) {
        let later = Slot::new(self.slot.method.clone());
        let current = mem::replace(&mut self.slot, later);
        current.set(OperationOutcome::Late(Arc::clone(&self.slot)));
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        if self.slot.outcome.get().is_none() {
            let why = "the node has stopped, and the call may or may not take effect";
            self.slot.set(match self.may_have_effect {
                true => OperationOutcome::Failed(Failure::Unknown, why.to_owned()),
                false => OperationOutcome::stopped(),
            });
        }
    }
}

/// The id of the process that runs an object's threads. In a forked child those threads are
/// missing, and their locks may be held forever.
#[derive(Clone, Copy)]
pub struct Owner(u32);

impl Owner {
    pub fn current() -> Owner {
        Owner(process::id())
    }

    pub fn check(self) -> PyResult<()> {
        let why = "the node belongs to the parent process, and cannot be used after a fork";
        if self.0 == process::id() { Ok(()) } else { Err(Stopped::new_err(why)) }
    }
}

/// An operation that is under way.
#[pyclass(frozen)]
pub struct Pending {
    slot: Arc<Slot>,
    owner: Owner,
    /// The task to abort if the caller gives up.
    pub task: Option<AbortHandle>,
}

impl Pending {
    fn new(slot: Arc<Slot>) -> Pending {
        Pending { slot, owner: Owner::current(), task: None }
    }
}

#[pymethods]
impl Pending {
    /// Waits without the GIL, and returns whether there is an outcome.
    fn wait(&self, py: Python<'_>, seconds: f64) -> PyResult<bool> {
        let Slot { outcome, subscribers, is_set, .. } = &*self.slot;
        if outcome.get().is_none() && seconds > 0.0 {
            self.owner.check()?;
            let timeout = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
            py.detach(|| {
                let waited = is_set
                    .wait_timeout_while(lock(subscribers), timeout, |_| outcome.get().is_none());
                drop(waited.unwrap_or_else(PoisonError::into_inner));
            });
        }
        Ok(outcome.get().is_some())
    }

    /// Has `ticket` delivered to the inbox when there is an outcome.
    fn subscribe(&self, inbox: Py<Inbox>, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        let mut subscribers = lock(&self.slot.subscribers);
        match self.slot.outcome.get() {
            Some(_) => inbox.get().deliver(ticket),
            None => subscribers.push((inbox, ticket)),
        }
        Ok(())
    }

    /// Returns the kind of the outcome and its content, or `None` if there is none yet.
    fn outcome(&self, py: Python<'_>) -> PyResult<Option<(&'static str, Py<PyAny>)>> {
        let Some(outcome) = self.slot.outcome.get() else { return Ok(None) };
        self.slot.is_read.store(true, Ordering::Relaxed);
        Ok(Some(match outcome {
            OperationOutcome::Value(bytes) => ("value", PyBytes::new(py, bytes).into_py_any(py)?),
            OperationOutcome::Raised(exception, _) => ("raised", exception.clone_ref(py)),
            OperationOutcome::Late(slot) => {
                slot.is_read.store(true, Ordering::Relaxed);
                let later = Pending { slot: Arc::clone(slot), owner: self.owner, task: None };
                ("late", later.into_py_any(py)?)
            }
            OperationOutcome::Failed(failure, why) => (failure.name(), why.into_py_any(py)?),
        }))
    }

    /// Ends an operation that waits, as for a lock. What it has sent may still take effect.
    pub fn abandon(&self) {
        self.slot.is_read.store(true, Ordering::Relaxed);
        self.task.iter().filter(|_| self.owner.check().is_ok()).for_each(AbortHandle::abort);
    }
}

/// Wakes an event loop through a socket, which is readable while tickets wait.
#[pyclass(frozen)]
pub struct Inbox {
    tickets: Mutex<Vec<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

impl Inbox {
    fn deliver(&self, ticket: u64) {
        let mut tickets = lock(&self.tickets);
        if tickets.is_empty() {
            // This cannot block or fail: the socket never holds more than this byte, and both ends
            // are open.
            let _ = (&self.writer).write_all(&[0]);
        }
        tickets.push(ticket);
    }
}

#[pymethods]
impl Inbox {
    #[new]
    fn new() -> PyResult<Inbox> {
        let (reader, writer) = UnixStream::pair()?;
        Ok(Inbox { tickets: Mutex::default(), reader, writer })
    }

    fn fileno(&self) -> i32 {
        self.reader.as_raw_fd()
    }

    fn take(&self) -> PyResult<Vec<u64>> {
        let mut tickets = lock(&self.tickets);
        if !tickets.is_empty() {
            (&self.reader).read_exact(&mut [0])?;
        }
        Ok(mem::take(&mut tickets))
    }
}
