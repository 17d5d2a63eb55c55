//! A node of the library, whose operations run on a thread of this module.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use pyo3::exceptions::{PyAssertionError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft::batteries::{Batteries, Token};
use raft::{Builder, Handle, Role, Untyped};
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

use crate::calls::{self, Call, Kind, MAX_CALL, Request, Sender};
use crate::machine::{Machine, Shared};
use crate::objects::{Operation, duration, read_receipt};
use crate::pending::{Failure, OperationOutcome, Owner, Pending, Promise, Stopped};
use crate::{lock, logs};

/// Upper limit for timeouts, which keeps deadlines within the range of `Instant`.
const MAX_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

/// The arguments of `raft_library.start`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
struct Options {
    address: Option<String>,
    members: Option<Vec<String>>,
    data: Option<PathBuf>,
    secret: Option<String>,
    certificates: Option<(PathBuf, PathBuf, PathBuf)>,
    insecure: bool,
    restore: Option<PathBuf>,
    recover: Option<PathBuf>,
    accept_differences: bool,
    timeout: f64,
    settings: BTreeMap<String, String>,
    debug: bool,
}

impl Options {
    fn configure(self, builder: Builder<Untyped>) -> Builder<Untyped> {
        fn given<B, T>(builder: B, value: Option<T>, set: impl FnOnce(B, T) -> B) -> B {
            match value {
                Some(value) => set(builder, value),
                None => builder,
            }
        }
        let mut it = given(builder.environment(), self.address, Builder::address);
        it = given(it, self.members, Builder::members);
        it = given(it, self.data, Builder::data);
        it = given(it, self.secret, Builder::secret);
        it = given(it, self.certificates, |it, (own, key, ca)| it.certificates(own, key, ca));
        it = given(it, self.insecure.then_some(()), |it, ()| it.insecure());
        it = given(it, self.restore, Builder::restore);
        it = given(it, self.recover, Builder::recover);
        it = given(it, self.accept_differences.then_some(()), |it, ()| it.accept_differences());
        self.settings.iter().fold(it, |it, (key, value)| it.set(key, value))
    }
}

/// Returns the builder of a node that runs the runner's class.
fn builder(py: Python<'_>, shared: &Arc<Shared>) -> PyResult<Builder<Untyped>> {
    let (class, shared) = (shared.runner.bind(py).getattr("cls")?, Arc::clone(shared));
    let (name, version) = (class.getattr("_raft_name")?.extract::<String>()?, shared.version);
    let builder = raft::Node::builder_of_bytes(&name, move || Machine::new(Arc::clone(&shared)));
    Ok(builder.version(version).oldest_version(class.getattr("_raft_oldest_version")?.extract()?))
}

/// The name of a dictionary or a queue, and one of its values.
type StoredValue<'py> = (String, Bound<'py, PyBytes>);

/// Runs the runner's class on stored data. Returns the version that is in force there, the number
/// of compared entries, and the values of all dictionaries and queues.
#[pyfunction]
pub fn check_deploy(
    py: Python<'_>,
    runner: Py<PyAny>,
    data: PathBuf,
) -> PyResult<(u32, u64, Vec<StoredValue<'_>>)> {
    let shared = Shared { retained_objects: Some(Mutex::default()), ..Shared::new(py, runner)? };
    let shared = Arc::new(shared);
    let builder = builder(py, &shared)?;
    let checked = py.detach(|| raft::testing::check_deploy(builder, data));
    let checked = checked.map_err(|error| PyAssertionError::new_err(error.to_string()))?;
    let stored = shared.retained_objects.iter().flat_map(|it| lock(&lock(it)).values::<Bytes>());
    let values = stored.map(|(name, value)| match value {
        Ok(value) => Ok((name, PyBytes::new(py, &value))),
        Err(error) => Err(PyValueError::new_err(error.to_string())),
    });
    Ok((checked.stored_version, checked.compared_entries, values.collect::<PyResult<_>>()?))
}

/// The handles that exist once the library's node has started.
struct Started {
    handle: Handle<Untyped>,
    batteries: Batteries,
    /// One sender for each [`Kind`], indexed by its discriminant.
    senders: [UnboundedSender<Request>; 3],
}

struct State {
    shared: Arc<Shared>,
    timeout: Duration,
    started: OnceLock<Started>,
    stop: Notify,
    /// Why the clean stop does not protect the next deploy, although the node has not failed.
    stop_failure: OnceLock<String>,
}

impl State {
    /// Runs the node until it is stopped or fails.
    async fn run(&self, builder: Builder<Untyped>, started: Promise) -> OperationOutcome {
        let handle = match builder.start().await {
            Ok(handle) => handle,
            Err(error) => {
                started.fulfill(OperationOutcome::Failed(Failure::Other, error.to_string()));
                return OperationOutcome::of(&());
            }
        };
        self.started.get_or_init(|| Started {
            batteries: Batteries::new(&handle).with_patience(self.timeout),
            senders: [Kind::Command, Kind::Query, Kind::StaleQuery]
                .map(|kind| Sender::spawn(kind, handle.clone(), &self.shared)),
            handle: handle.clone(),
        });
        started.fulfill(OperationOutcome::of(&()));
        let ended = tokio::select! {
            ended = handle.ended() => ended,
            () = self.stop.notified() => match (handle.shutdown().await, handle.ended().await) {
                (Err(unprotected), Ok(())) => {
                    self.stop_failure.get_or_init(|| unprotected.to_string());
                    Ok(())
                }
                (result, _) => result,
            },
        };
        match ended {
            Ok(()) => OperationOutcome::of(&()),
            failed => OperationOutcome::Failed(Failure::Stopped, calls::stop_cause(failed)),
        }
    }
}

/// A member's name and address, and whether it is a voter and the leader.
type Member = (String, String, bool, bool);
/// Whether the node leads, the term, the cluster's version, the members and the warnings.
type Status = (bool, u64, u32, Vec<Member>, Vec<(&'static str, String)>);

/// A node. It must not be dropped in a forked child, which `_node.py` sees to.
#[pyclass(frozen)]
pub struct Node {
    state: Arc<State>,
    owner: Owner,
    runtime: Mutex<Option<Runtime>>,
    is_closed: AtomicBool,
    /// Completes when the node has started, or has failed to.
    #[pyo3(get)]
    starting: Py<Pending>,
    /// Completes when the node has ended.
    #[pyo3(get)]
    running: Py<Pending>,
}

#[pymethods]
impl Node {
    #[new]
    fn new(py: Python<'_>, runner: Py<PyAny>, options: Options) -> PyResult<Node> {
        logs::install(options.debug);
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_name("calls").enable_time().build()?;
        let state = Arc::new(State {
            shared: Shared::new(py, runner)?.into(),
            timeout: duration(options.timeout).min(MAX_TIMEOUT),
            started: OnceLock::new(),
            stop: Notify::new(),
            stop_failure: OnceLock::new(),
        });
        let ((started, starting), (ended, running)) = (Promise::new(), Promise::new());
        running.abandon(); // the node logs its own failure
        let (builder, own) = (options.configure(builder(py, &state.shared)?), Arc::clone(&state));
        runtime.spawn(async move { ended.fulfill(own.run(builder, started).await) });
        runtime.spawn(state.shared.watchdog.clone().run());
        Ok(Node {
            state,
            owner: Owner::current(),
            runtime: Mutex::new(Some(runtime)),
            is_closed: AtomicBool::new(false),
            starting: Py::new(py, starting)?,
            running: Py::new(py, running)?,
        })
    }

    fn command(&self, method: &str, arguments: &[u8], since: u32) -> PyResult<Pending> {
        self.send(Kind::Command, method, arguments, since)
    }

    fn query(&self, method: &str, arguments: &[u8], stale: bool) -> PyResult<Pending> {
        self.send(if stale { Kind::StaleQuery } else { Kind::Query }, method, arguments, 1)
    }

    /// Runs an encoded [`Operation`] on the counter, map, queue or lock with this name.
    fn operate(&self, name: String, operation: &[u8]) -> PyResult<Pending> {
        let operation: Operation = rmp_serde::from_slice(operation)
            .map_err(|error| PyValueError::new_err(format!("invalid argument: {error}")))?;
        let batteries = self.batteries()?.clone();
        self.operate_with(operation.writes(), async move { operation.run(&batteries, &name).await })
    }

    /// Starts to return an item to the front of a queue.
    fn put_back(&self, name: &str, item: &[u8]) -> PyResult<()> {
        let queue = self.batteries()?.queue::<Bytes>(name);
        let started = queue.put_back(&Bytes::copy_from_slice(item));
        started.map_err(|error| PyValueError::new_err(error.to_string()))
    }

    /// Starts to undo the lease of an item.
    fn give_back(&self, name: &str, receipt: &[u8]) -> PyResult<()> {
        self.batteries()?.queue::<Bytes>(name).give_back(read_receipt(receipt)?);
        Ok(())
    }

    /// Starts to release a lock.
    fn release(&self, name: &str, token: u64) -> PyResult<()> {
        self.batteries()?.lock(name).release_in_background(Token(token));
        Ok(())
    }

    fn ready(&self, timeout: Option<f64>) -> PyResult<Pending> {
        let handle = self.handle()?.clone();
        Ok(self.spawn(false, async move {
            let timeout = timeout.map_or(Duration::MAX, duration);
            match tokio::time::timeout(timeout, handle.ready()).await {
                Ok(Ok(())) => OperationOutcome::of(&()),
                // A node whose program is refused keeps running.
                Ok(Err(error)) => {
                    match tokio::time::timeout(Duration::ZERO, handle.ended()).await {
                        Ok(end) => {
                            OperationOutcome::Failed(Failure::Stopped, calls::stop_cause(end))
                        }
                        Err(_) => OperationOutcome::Failed(Failure::Other, error.to_string()),
                    }
                }
                Err(_) => handle.why_not_ready().map_or(OperationOutcome::of(&()), |why| {
                    OperationOutcome::Failed(
                        Failure::Unavailable,
                        format!("the node is not ready: {why}"),
                    )
                }),
            }
        }))
    }

    fn snapshot(&self) -> PyResult<Pending> {
        self.administer(|handle| async move { handle.snapshot().await.map(drop) })
    }

    fn backup(&self, file: PathBuf) -> PyResult<Pending> {
        self.administer(|handle| async move { handle.backup(file).await })
    }

    fn remove_member(&self, member: String) -> PyResult<Pending> {
        self.administer(|handle| async move { handle.remove_member(&member).await })
    }

    fn metrics(&self) -> PyResult<Pending> {
        self.administer(|handle| async move { handle.metrics().await })
    }

    fn status(&self) -> PyResult<Option<Status>> {
        let handle = self.handle()?;
        Ok(handle.status().zip(handle.version()).map(|(status, version)| {
            let members = handle.members().into_iter();
            let members = members.map(|it| (it.name, it.address, it.is_voter, it.is_leader));
            let warnings = status.troubles.iter().map(|it| (it.kind, it.text.clone()));
            let is_leader = status.role == Role::Leader;
            (is_leader, status.term.0, version, members.collect(), warnings.collect())
        }))
    }

    /// Returns the data directory and the ports at which the node listens.
    fn resources(&self) -> PyResult<(PathBuf, Vec<u16>)> {
        let handle = self.handle()?;
        Ok((handle.data_directory().to_owned(), handle.ports()))
    }

    /// Describes the replicated method that has been running for too long, if there is one.
    fn overdue(&self) -> Option<String> {
        self.state.shared.watchdog.overdue().map(|(_, activity)| activity)
    }

    /// Waits for log records. Returns none only after `close`, or if another thread has got them.
    fn logs(&self, py: Python<'_>) -> Vec<logs::Line> {
        py.detach(|| logs::wait(&self.is_closed));
        logs::take()
    }

    /// Begins to stop the node, which completes `running`.
    fn stop(&self) {
        self.state.stop.notify_one();
    }

    fn stop_failure(&self) -> Option<String> {
        self.state.stop_failure.get().cloned()
    }

    /// Ends this module's thread, and fails all operations that are still under way.
    fn close(&self, py: Python<'_>) {
        let runtime = lock(&self.runtime).take();
        py.detach(|| drop(runtime));
        self.state.shared.in_flight.clear();
        logs::close(&self.is_closed);
    }
}

impl Node {
    pub fn handle(&self) -> PyResult<&Handle<Untyped>> {
        Ok(&self.started()?.handle)
    }

    pub fn batteries(&self) -> PyResult<&Batteries> {
        Ok(&self.started()?.batteries)
    }

    /// Starts an operation of the batteries.
    pub fn operate_with(
        &self,
        writes: bool,
        operation: impl Future<Output = OperationOutcome> + Send + 'static,
    ) -> PyResult<Pending> {
        let handle = self.handle()?.clone();
        Ok(self.spawn(writes, async move {
            match operation.await {
                // The batteries do not distinguish a stopped node from an unavailable cluster.
                OperationOutcome::Failed(Failure::Unavailable, _)
                    if let Ok(ended) =
                        tokio::time::timeout(Duration::ZERO, handle.ended()).await =>
                {
                    OperationOutcome::Failed(Failure::Stopped, calls::stop_cause(ended))
                }
                outcome => outcome,
            }
        }))
    }

    fn started(&self) -> PyResult<&Started> {
        self.owner.check()?;
        self.state.started.get().ok_or_else(|| Stopped::new_err("the node has not started"))
    }

    fn send(&self, kind: Kind, method: &str, arguments: &[u8], since: u32) -> PyResult<Pending> {
        let size = method.len() + arguments.len();
        if size > MAX_CALL {
            let why = format!("the arguments of {method}() take {size} bytes; {MAX_CALL} at most");
            return Err(PyValueError::new_err(why));
        }
        let method = Arc::<str>::from(method);
        let (promise, pending) = Promise::of_method(Some(Arc::clone(&method)));
        let call = Call { method, arguments: Bytes::copy_from_slice(arguments) };
        let deadline = Some(Instant::now() + self.state.timeout);
        let request = Request { call, since, deadline, promise };
        // After `close`, this drops the promise, which fails the call.
        drop(self.started()?.senders[kind as usize].send(request));
        Ok(pending)
    }

    fn administer<T: serde::Serialize, F>(
        &self,
        operation: impl FnOnce(Handle<Untyped>) -> F,
    ) -> PyResult<Pending>
    where
        F: Future<Output = Result<T, raft::Error>> + Send + 'static,
    {
        let result = operation(self.handle()?.clone());
        Ok(self.spawn(false, async move {
            match result.await {
                Ok(value) => OperationOutcome::of(&value),
                Err(error) => OperationOutcome::Failed(Failure::Other, error.to_string()),
            }
        }))
    }

    fn spawn(
        &self,
        writes: bool,
        operation: impl Future<Output = OperationOutcome> + Send + 'static,
    ) -> Pending {
        let (mut promise, mut pending) = Promise::new();
        if let Some(runtime) = &*lock(&self.runtime) {
            promise.may_have_effect = writes;
            let task = runtime.spawn(async move { promise.fulfill(operation.await) });
            pending.task = Some(task.abort_handle());
        }
        pending
    }
}
