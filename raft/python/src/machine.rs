//! The state machine of a Python node: an instance of the user's class, and the library's batteries.

use std::sync::Arc;
use std::{io, iter, mem, panic};

use bytes::Bytes;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use raft::batteries::Objects;
use raft::{At, Chunks, DigestSteps, Level, LogTime, StateMachine, Unreadable};
use xxhash_rust::xxh3::xxh3_64;

use crate::calls::{Batch, InFlight, Reply};
use crate::pack;
use crate::pending::Outcome;
use crate::watchdog::Watchdog;

// The last byte of a snapshot's chunk says what the chunk contains.
const OBJECTS: u8 = b'o';
const PART_OF_STATE: u8 = b'+';
const END_OF_STATE: u8 = b'.';

const CHUNK_SIZE: usize = 64 << 10;
/// Maximum size of the results in a reply. The caller's own replica supplies the others.
const MAX_REPLY: usize = 64 << 10;

/// What all machines of a node share.
pub struct Shared {
    /// The `Runner` of `_replicated.py`, which calls the user's class.
    pub runner: Py<PyAny>,
    pub in_flight: InFlight,
    pub watchdog: Watchdog,
}

pub struct Machine {
    shared: Arc<Shared>,
    objects: Objects,
    instance: Py<PyAny>,
    /// The log time of the last entry.
    time: LogTime,
    /// The parts of a snapshot's state, until the last one has come.
    restored: Vec<u8>,
}

impl Machine {
    pub fn new(shared: Arc<Shared>) -> Machine {
        let instance = Python::attach(|py| {
            shared.runner.call_method0(py, "create").map_err(|error| report(py, "__init__", &error))
        });
        Machine {
            instance: instance.unwrap_or_else(|why| fail(why)),
            shared,
            objects: Objects::default(),
            time: LogTime::default(),
            restored: Vec::new(),
        }
    }

    /// Runs a batch of commands, or of queries if there is no `entry`, and completes its calls if
    /// they were made on this node.
    fn run(&self, batch: &Batch, entry: Option<u64>, time: LogTime) -> Reply {
        let Shared { runner, in_flight, watchdog } = &*self.shared;
        let seconds = time.0 as f64 / 1e6;
        let outcomes = Python::attach(|py| {
            let run = runner.getattr(py, if entry.is_some() { "apply" } else { "query" });
            let run = run.map_err(|error| error.to_string())?;
            let outcomes = batch.calls.iter().map(|call| {
                let activity = watchdog.watch(entry, &call.method);
                let arguments = (&self.instance, &call.method, &call.arguments[..], seconds);
                match run.call1(py, arguments) {
                    Ok(result) => Ok(match result.cast_bound::<PyBytes>(py) {
                        Ok(bytes) => Outcome::Value(Bytes::copy_from_slice(bytes.as_bytes())),
                        Err(_) => Outcome::Raised(result),
                    }),
                    Err(error) => Err(report(py, &activity.describe(), &error)),
                }
            });
            outcomes.collect::<Result<Vec<_>, _>>()
        });
        let (outcomes, mut size) = (outcomes.unwrap_or_else(|why| fail(why)), 0);
        let reply = Vec::from_iter(outcomes.iter().map(|outcome| {
            let Outcome::Value(bytes) = outcome else { return None };
            size += bytes.len();
            (size <= MAX_REPLY).then(|| bytes.clone())
        }));
        in_flight.complete(batch.id, outcomes);
        reply
    }

    /// Encodes the state with this method of the runner.
    fn encode_state(&self, method: &str) -> Result<Vec<u8>, String> {
        Python::attach(|py| {
            let state = self.shared.runner.call_method1(py, method, (&self.instance,));
            let state = state.and_then(|state| Ok(state.extract::<&[u8]>(py)?.to_vec()));
            state.map_err(|error| error.to_string())
        })
    }

    /// A failure here only causes the warning `digest-failed`.
    fn state_digest(&self) -> u64 {
        xxh3_64(&self.encode_state("encode").unwrap_or_else(|why| fail(why)))
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        match Batch::decode(command) {
            None => self.objects.apply(at, command, reply),
            Some(Ok(batch)) => reply.extend(pack(&self.run(&batch, Some(at.index.0), at.time))),
            Some(Err(error)) => fail(format!("entry {} is unreadable: {error}", at.index)),
        }
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, self.time, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        match Batch::decode(query) {
            Some(Ok(batch)) if self.shared.in_flight.contains(batch.id) => {
                self.run(&batch, None, now);
            }
            Some(_) => {}
            None => self.objects.query_at(query, now, reply),
        }
    }

    fn advance(&mut self, at: At) {
        self.time = at.time;
        self.objects.advance(at);
    }

    fn raise_level(&mut self, level: Level) {
        self.objects.raise_level(level);
    }

    fn next_due(&self) -> Option<LogTime> {
        self.objects.next_due()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        self.objects.is_due(query, now)
    }

    /// A query of the user's class can compare `now()` with anything.
    fn has_untracked_deadlines(&self) -> bool {
        true
    }

    fn fresh(&self) -> Machine {
        Machine::new(Arc::clone(&self.shared))
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        let state = self.encode_state("snapshot").map(Bytes::from);
        Box::new(Snapshot { objects: self.objects.snapshot(), state })
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        const UNREADABLE: Unreadable = Unreadable("the state of this Python class");
        match chunk {
            [objects @ .., OBJECTS] => return self.objects.restore(objects),
            [part @ .., PART_OF_STATE] => self.restored.extend_from_slice(part),
            [part @ .., END_OF_STATE] => {
                self.restored.extend_from_slice(part);
                let state = mem::take(&mut self.restored);
                Python::attach(|py| {
                    let arguments = (&self.instance, &state[..]);
                    let restored = self.shared.runner.call_method1(py, "restore", arguments);
                    restored.map(drop).map_err(|error| report(py, "restoring a snapshot", &error))
                })
                .or(Err(UNREADABLE))?;
            }
            _ => return Err(UNREADABLE),
        }
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.objects.digest().wrapping_add(self.state_digest())
    }

    fn deep_digest(&mut self) -> DigestSteps {
        Box::new(iter::once(self.state_digest()).chain(self.objects.deep_digest()))
    }
}

struct Snapshot {
    objects: Box<dyn Chunks>,
    /// The part of the encoded state that is not written yet.
    state: Result<Bytes, String>,
}

impl Chunks for Snapshot {
    fn next(&mut self) -> Option<Vec<u8>> {
        let state = self.state.as_mut().ok().filter(|state| !state.is_empty())?;
        if let Some(mut chunk) = self.objects.next() {
            chunk.push(OBJECTS);
            return Some(chunk);
        }
        let part = state.split_to(state.len().min(CHUNK_SIZE));
        let tag = if state.is_empty() { END_OF_STATE } else { PART_OF_STATE };
        Some([&part[..], &[tag]].concat())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.state.as_ref().err().map(|why| io::Error::other(why.clone()))
    }
}

/// Logs an exception with its traceback, and returns a summary in one line.
fn report(py: Python<'_>, activity: &str, error: &PyErr) -> String {
    let traceback = error.traceback(py).and_then(|it| it.format().ok()).unwrap_or_default();
    log::error!("{activity} has failed:\n{traceback}{error}");
    format!("{activity} has raised {error}")
}

/// Fails as the library expects it of a machine, by unwinding, but without Rust's panic message.
fn fail(why: String) -> ! {
    panic::resume_unwind(Box::new(why))
}
