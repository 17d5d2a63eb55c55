//! The state machine of a Python node: an instance of the user's class, and the library's batteries.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Instant;
use std::{iter, mem, panic};

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft::batteries::Objects;
use raft::untyped::digests::{Digest, StateSummary};
use raft::untyped::hooks::{
    Hosting, Replies, Scheduling, StateDigestSteps, Versioned, apply_and_record,
};
use raft::{At, Chunks, DigestSteps, Level, LogIndex, LogTime, StateMachine, Unreadable, Upgrade};

use crate::calls::{Batch, Call, CallTimes, InFlight};
use crate::clock::Clock;
use crate::results::{self, Computed};
use crate::snapshot::{CLOCK, DECLARATION, END_OF_STATE, OBJECTS, PART_OF_STATE, Snapshot};
use crate::values::digest;
use crate::watchdog::Watchdog;
use crate::{lock, pack};

mod exceptions {
    pyo3::import_exception!(raft_library._replicated, Unreadable);
}

/// The method name that marks a call that the leader could not decode. The arguments hold the
/// reason.
const REFUSED: &str = "";

/// The data shared by all state machines of a node.
pub struct Shared {
    /// The `Runner` of `_replicated.py`, which calls the user's class.
    pub runner: Py<PyAny>,
    /// The version of the user's class.
    pub version: u32,
    pub in_flight: InFlight,
    pub call_times: CallTimes,
    pub watchdog: Watchdog,
    /// For `check_deploy`, which reads the batteries after the state machine is gone.
    pub retained_objects: Option<Mutex<Arc<Mutex<Objects>>>>,
}

impl Shared {
    pub fn new(py: Python<'_>, runner: Py<PyAny>) -> PyResult<Shared> {
        let version = runner.bind(py).getattr("cls")?.getattr("_raft_version")?.extract()?;
        let (in_flight, call_times, watchdog) = Default::default();
        Ok(Shared { runner, version, in_flight, call_times, watchdog, retained_objects: None })
    }
}

pub struct Machine {
    shared: Arc<Shared>,
    objects: Arc<Mutex<Objects>>,
    instance: Py<PyAny>,
    /// The instance's digest, cached until its next method call, so that commands of the batteries
    /// need no GIL.
    digest: Cell<Arc<OnceLock<StateSummary>>>,
    /// The encoded instance, cached until its next method call or until no digest holds it. A
    /// snapshot, which comes with a digest, can then reuse it.
    encoded: RefCell<Weak<Vec<u8>>>,
    clock: Clock,
    /// The position and time of the last applied entry.
    at: At,
    level: Level,
    version_in_force: u32,
    accepts_losses: bool,
    /// The parts of the snapshot state being restored, collected until the last one arrives, and
    /// the snapshot's declaration.
    restored: (Vec<u8>, Option<Vec<u8>>),
    why_unreadable: Option<String>,
}

impl Machine {
    pub fn new(shared: Arc<Shared>) -> Machine {
        let instance = Python::attach(|py| {
            shared.runner.call_method0(py, "create").map_err(|error| report(py, "__init__", &error))
        });
        Machine {
            instance: instance.unwrap_or_else(|why| fail(why)),
            version_in_force: shared.version,
            shared,
            objects: Arc::default(),
            digest: Cell::default(),
            encoded: RefCell::default(),
            clock: Clock::default(),
            at: At { index: LogIndex(0), place: 0, time: LogTime::default() },
            level: Level::FIRST,
            accepts_losses: false,
            restored: Default::default(),
            why_unreadable: None,
        }
    }

    /// Runs a batch of commands, or of queries if there is no `entry`. The error says why this program
    /// cannot read one of the commands.
    fn run(
        &self,
        batch: &Batch,
        entry: Option<u64>,
        time: LogTime,
    ) -> Result<Vec<Computed>, String> {
        let Shared { runner, watchdog, .. } = &*self.shared;
        let moment = self.moment(time, self.version_in_force.min(self.shared.version));
        self.forget_encoding(); // a query may change the state too, by mistake
        let results = Python::attach(|py| {
            let begun = Instant::now();
            let run = runner.getattr(py, if entry.is_some() { "apply" } else { "query" });
            let fatal = |error: PyErr| Stop::Fatal(error.to_string());
            let run = run.map_err(fatal)?;
            runner.call_method1(py, "enter", (moment,)).map_err(fatal)?;
            let results = batch.calls.iter().map(|Call { method, arguments }| {
                let method = &**method;
                if method == REFUSED {
                    return Ok(Computed::Refused(arguments.clone()));
                }
                let activity = watchdog.watch(entry, method);
                let result = run.call1(py, (&self.instance, method, &arguments[..]));
                let result = result.and_then(|result| match result.cast_bound::<PyBytes>(py) {
                    Ok(bytes) => Ok(Computed::Value(Bytes::copy_from_slice(bytes.as_bytes()))),
                    Err(_) => {
                        let text = runner.call_method1(py, "describe", (&result,))?.extract(py)?;
                        Ok(Computed::Raised(result, text))
                    }
                });
                result.map_err(|error| match unreadable(py, &error) {
                    Some(why) => Stop::Unreadable(why),
                    None => Stop::Fatal(report(py, &activity.describe(), &error)),
                })
            });
            let results = results.collect::<Result<Vec<_>, _>>();
            let left = runner.call_method0(py, "leave").map_err(fatal);
            let results = results.and_then(|results| left.map(|_| results));
            results.inspect(|_| self.shared.call_times.record(&batch.calls, begun.elapsed()))
        });
        results.map_err(|stop| match stop {
            Stop::Unreadable(why) => why,
            Stop::Fatal(why) => fail(why),
        })
    }

    /// Returns the time in seconds and the version in force, as the runner takes them.
    fn moment(&self, time: LogTime, version: u32) -> (f64, u32) {
        (self.clock.read(time) as f64 / 1e6, version)
    }

    /// Makes `check_deploy` read from this state machine, instead of the one that it has replaced.
    fn publish_objects(&self) {
        if let Some(retained) = &self.shared.retained_objects {
            *lock(retained) = Arc::clone(&self.objects);
        }
    }

    /// Invalidates the cached digest and encoding, because the instance may change.
    fn forget_encoding(&self) {
        self.digest.take();
        self.encoded.take();
    }

    fn encode_state(&self) -> Result<Arc<Vec<u8>>, String> {
        let known = self.encoded.borrow().upgrade();
        let state = known.map_or_else(|| self.bytes_from("encode").map(Arc::new), Ok)?;
        self.encoded.replace(Arc::downgrade(&state));
        Ok(state)
    }

    /// Calls the runner's `method` with the instance, and returns the resulting bytes.
    fn bytes_from(&self, method: &str) -> Result<Vec<u8>, String> {
        Python::attach(|py| {
            let state = self.shared.runner.call_method1(py, method, (&self.instance,));
            let state = state.and_then(|state| Ok(state.extract::<&[u8]>(py)?.to_vec()));
            state.map_err(|error| error.to_string())
        })
    }

    /// Encodes the instance, and returns what hashes it on any thread. A failure here only
    /// causes the warning `digest-failed`.
    fn instance_digest(&self) -> impl FnOnce() -> u64 + Send + use<> {
        let state = self.encode_state().unwrap_or_else(|why| fail(why));
        move || digest::of_state(&state).digest.content
    }
}

/// Why a batch was aborted.
enum Stop {
    Unreadable(String),
    Fatal(String),
}

impl StateMachine for Machine {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        if let Err(why) = self.apply_and_record(at, command, reply, &mut Replies::default()) {
            fail(format!("cannot apply entry {}: {why}; run a version that can", at.index));
        }
    }

    fn set_version(&mut self, version: u32) {
        self.version_in_force = version;
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        let Shared { runner, watchdog, .. } = &*self.shared;
        self.forget_encoding();
        let upgraded = Python::attach(|py| {
            let activity = watchdog.watch(Some(self.at.index.0), "on_upgrade");
            let run = || {
                let versions: Vec<u32> = runner.call_method0(py, "hook_versions")?.extract(py)?;
                for version in versions.into_iter().filter(|version| upgrade.reaches(*version)) {
                    runner.call_method1(
                        py,
                        "upgrade",
                        (&self.instance, self.moment(self.at.time, version)),
                    )?;
                }
                Ok(())
            };
            run().map_err(|error| report(py, &activity.describe(), &error))
        });
        upgraded.unwrap_or_else(|why| fail(why));
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, self.at.time, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        let in_flight = &self.shared.in_flight;
        match Batch::decode(query) {
            Some(Ok(batch)) if in_flight.contains(batch.id) => {
                let answers = self.run(&batch, None, now).unwrap_or_else(|why| fail(why));
                in_flight.complete(batch.id, answers.into_iter().map(Computed::into_outcome));
            }
            Some(_) => {}
            None => lock(&self.objects).query_at(query, now, reply),
        }
    }

    fn advance(&mut self, at: At) {
        self.at = at;
        if self.level >= Level::FOURTEENTH {
            self.clock.follow_wall_clocks(at.time);
        }
        lock(&self.objects).advance(at);
        self.publish_objects();
    }

    fn on_wall_time(&mut self, at: At, wall: u64) {
        self.clock.correct(at.time, wall);
    }

    fn restore_wall_offset(&mut self, ahead: i64) {
        self.clock.ahead = ahead;
    }

    fn raise_level(&mut self, level: Level) {
        if mem::replace(&mut self.level, level) < Level::FOURTEENTH && level >= Level::FOURTEENTH {
            let set = Python::attach(|py| self.shared.runner.setattr(py, "has_level_14", true));
            set.unwrap_or_else(|error| fail(error.to_string()));
            self.forget_encoding();
        }
        lock(&self.objects).raise_level(level);
    }

    fn next_due(&self) -> Option<LogTime> {
        lock(&self.objects).next_due()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        lock(&self.objects).is_due(query, now)
    }

    fn fresh(&self) -> Machine {
        Machine { accepts_losses: self.accepts_losses, ..Machine::new(Arc::clone(&self.shared)) }
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        let (mut small_chunks, mut state) = (Vec::new(), self.encode_state());
        if let Some(corrected) = self.clock.corrected {
            small_chunks.push([pack(&corrected), vec![CLOCK]].concat());
        }
        if self.level >= Level::FOURTEENTH {
            match self.bytes_from("declare") {
                Ok(declaration) => small_chunks.push([declaration, vec![DECLARATION]].concat()),
                Err(why) => state = Err(why),
            }
        }
        let (level, objects) = (self.level, lock(&self.objects).snapshot());
        Box::new(Snapshot { level, objects, small_chunks, state, written: None })
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        const UNREADABLE: Unreadable = Unreadable("the state of this Python class");
        match chunk {
            [objects @ .., OBJECTS] => return lock(&self.objects).restore(objects),
            [declaration @ .., DECLARATION] => self.restored.1 = Some(declaration.to_vec()),
            [clock @ .., CLOCK] => {
                self.clock.corrected = Some(rmp_serde::from_slice(clock).map_err(|_| UNREADABLE)?);
            }
            [part @ .., PART_OF_STATE] => self.restored.0.extend_from_slice(part),
            [part @ .., END_OF_STATE] => {
                self.restored.0.extend_from_slice(part);
                let (state, declaration) = mem::take(&mut self.restored);
                self.forget_encoding();
                self.why_unreadable = Python::attach(|py| {
                    let arguments =
                        (&self.instance, &state[..], declaration.as_deref(), self.accepts_losses);
                    let error = self.shared.runner.call_method1(py, "restore", arguments).err()?;
                    Some(error.value(py).to_string())
                });
                return if self.why_unreadable.is_some() { Err(UNREADABLE) } else { Ok(()) };
            }
            _ => return Err(UNREADABLE),
        }
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.instance_digest()().wrapping_add(lock(&self.objects).digest())
    }

    fn deep_digest(&mut self) -> DigestSteps {
        Box::new(iter::once_with(self.instance_digest()).chain(lock(&self.objects).deep_digest()))
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self
    }

    fn versioned(&self) -> Option<&dyn Versioned> {
        Some(self)
    }

    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        Some(self)
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }
}

impl Scheduling for Machine {
    fn name_command(&self, command: &[u8]) -> Option<String> {
        let calls = Batch::decode(command)?.ok()?.calls.into_iter();
        let methods =
            BTreeSet::from_iter(calls.map(|call| call.method).filter(|it| **it != *REFUSED));
        Some(Vec::from_iter(methods).join(", "))
    }

    fn is_blocked_by_snapshots(&self) -> bool {
        true
    }

    /// Always true, since a query of the user's class can compare `now()` with anything.
    fn has_untracked_deadlines(&self) -> bool {
        true
    }
}

impl Versioned for Machine {
    fn apply_and_record(
        &mut self,
        at: At,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> Result<(), String> {
        let Some(batch) = Batch::decode(command) else {
            return apply_and_record(&mut *lock(&self.objects), at, command, reply, outcome);
        };
        let batch = batch.map_err(|error| error.to_string())?;
        let results = self.run(&batch, Some(at.index.0), at.time)?;
        results.iter().for_each(|result| result.add_to(outcome));
        reply.extend(pack(&results::reply(&results, self.level >= Level::FOURTEENTH)));
        self.shared.in_flight.on_applied(batch.id, results);
        Ok(())
    }

    fn state_digest(&mut self, _: u32) -> Option<StateDigestSteps> {
        let known = Arc::clone(self.digest.get_mut());
        // A state that cannot be stored must be compared too: the next program will replay its log.
        let approximate = |_| self.bytes_from("approximate").unwrap_or_default().into();
        let state = known.get().is_none().then(|| self.encode_state().unwrap_or_else(approximate));
        let objects = lock(&self.objects).deep_digest();
        Some(Box::new(iter::once_with(move || {
            let mut whole =
                known.get_or_init(|| digest::of_state(&state.unwrap_or_default())).clone();
            if !whole.digest.is_missing() {
                let batteries = Digest::opaque(0, objects.fold(0, u64::wrapping_add));
                whole.add_field("the dictionaries, queues and locks", batteries);
                whole.digest = whole.digest + batteries;
            }
            whole
        })))
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        let (mut batch, Shared { runner, version, .. }) =
            (Batch::decode(command)?.ok()?, &*self.shared);
        let mut is_changed = false;
        Python::attach(|py| {
            for call in &mut batch.calls {
                let read = runner.call_method1(py, "read", (&*call.method, &call.arguments[..]));
                if let Some(why) = read.err().and_then(|error| unreadable(py, &error)) {
                    let why =
                        format!("the leader runs version {version}, and cannot read it: {why}");
                    (*call, is_changed) =
                        (Call { method: REFUSED.into(), arguments: why.into() }, true);
                }
            }
        });
        is_changed.then(|| batch.encode())
    }

    fn why_unreadable(&self) -> Option<String> {
        self.why_unreadable.clone()
    }

    fn accept_differences(&mut self) {
        self.accepts_losses = true;
    }
}

impl Hosting for Machine {
    fn on_installed(&self) {
        self.publish_objects();
        self.shared.in_flight.on_replica_replaced();
    }
}

/// Returns why the runner cannot read a command, if that is what the exception says.
fn unreadable(py: Python<'_>, error: &PyErr) -> Option<String> {
    error.is_instance_of::<exceptions::Unreadable>(py).then(|| error.value(py).to_string())
}

/// Logs an exception with its traceback, and returns a summary in one line.
fn report(py: Python<'_>, activity: &str, error: &PyErr) -> String {
    let traceback = error.traceback(py).and_then(|it| it.format().ok()).unwrap_or_default();
    log::error!("{activity} has failed:\n{traceback}{error}");
    format!("{activity} has raised {error}")
}

/// Fails by unwinding, as the library expects of a state machine, but without Rust's panic message.
fn fail(why: String) -> ! {
    panic::resume_unwind(Box::new(why))
}
