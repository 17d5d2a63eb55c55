//! Typed state machines that keep their state in memory.

use std::convert::Infallible;
use std::{iter, mem};

use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::machine::DigestSteps;
use servers::machine::typed::Timer;
use servers::os::log;

use super::host::Hosted;
use super::snapshot::{LAST, MORE, Snapshot};
use super::{Application, Host, codec, digest};
use crate::{At, Chunks, Level, LogTime, StateMachine, Unreadable};

/// A replicated state machine that keeps its state in memory. Start it with
/// [`Node::builder`](crate::Node::builder).
///
/// It must be deterministic: the same commands must produce the same state and the same replies on
/// every node. It must therefore not read a clock, random numbers or files, or depend on the
/// iteration order of a hash map.
///
/// # Snapshots and restarts
///
/// Both are automatic. As its log grows, a node takes snapshots, which replace the older commands;
/// [`Handle::snapshot`](crate::Handle::snapshot) takes one on demand. A node that is restarted with
/// the same settings loads its snapshot, and replays the later commands.
///
/// To take a snapshot, the node clones the state, and applies no commands while it does so. The
/// clone must not be affected by later changes. A background thread serializes the clone,
/// deserializes it again and compares the two, so peak memory is about four times the size of the
/// state. For a large state, use persistent (structurally shared) collections or a
/// [`DiskMachine`](super::DiskMachine).
///
/// If the state cannot be deserialized again, the snapshot fails and the log is kept. The node logs
/// the reason, and reports the warning `snapshot-failed` in its [`status`](crate::Handle::status).
/// Once the log has reached its size limit, only commands of up to 4 KiB are accepted, at a low
/// rate, so that you can repair the state.
pub trait MemoryMachine: Application + Clone + Serialize + DeserializeOwned {
    /// Whether each snapshot is deserialized and compared with the original state before it
    /// replaces the log.
    ///
    /// With `false`, the state is streamed to disk, which halves the peak memory. But if
    /// `Deserialize` rejects or changes the state, that is noticed only at a restart, after the log
    /// has been compacted: **the data is lost on all nodes.** With `false`, the state may also be
    /// nested only 512 levels deep.
    const VERIFY_SNAPSHOTS: bool = true;

    /// Applies a committed command and returns its reply. `at` is the command's log position and
    /// log time. To reject a command, return an error in the reply; a panic stops the node.
    fn apply(&mut self, at: At, command: Self::Command) -> Self::Reply;

    /// Answers a read-only query. No commands are applied while a query runs.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Like [`query`](Self::query), but also receives the current log time (the replicated clock of
    /// [`At::time`]). The node always calls this method, which by default calls `query`. Override
    /// it if answers depend on the time.
    fn query_at(&self, query: Self::Query, _now: LogTime) -> Self::Answer {
        self.query(query)
    }

    /// Returns the earliest scheduled command and the log time (the replicated clock of
    /// [`At::time`]) at which it is due, or `None` if nothing is scheduled. The leader proposes the
    /// command at that time, and calls this method again after each state change.
    ///
    /// Other commands may be applied first, and a new leader may propose the command again. `apply`
    /// must therefore check what is actually due at [`At::time`], and should handle all of it at
    /// once.
    fn next_timer(&self) -> Option<(LogTime, Self::Command)> {
        None
    }

    /// Called after the state has been deserialized from a snapshot, to fill in its
    /// `#[serde(skip)]` fields, which have their default values. Use it to rebuild indexes, and to
    /// copy settings from `initial`, the state returned by the factory passed to
    /// [`Node::builder`](crate::Node::builder).
    fn on_restored(&mut self, _initial: &Self) {}

    /// Returns a checksum of the state, which the nodes compare to detect diverged replicas. The
    /// default hashes everything that is serialized, ignoring the order within maps and sets. It
    /// returns zero if the state cannot be serialized, in which case snapshots fail too.
    fn digest(&self) -> u64 {
        digest::of(self)
            .inspect_err(|why| log::warn!("the state has no digest: {why}"))
            .unwrap_or(0)
    }
}

pub struct InMemory<M> {
    state: Hosted<M>,
    initial: Hosted<M>,
    host: Host,
    /// The host before any level was raised.
    first_host: Host,
    /// The chunks of a snapshot, until its last one has come.
    restored: Vec<u8>,
    failure: Option<String>,
}

impl<M: MemoryMachine> InMemory<M> {
    pub fn new(initial: M, host: Host) -> InMemory<M> {
        let initial = host.hold(initial);
        let (state, first_host) = (initial.clone(), host.clone());
        InMemory { state, initial, host, first_host, restored: Vec::new(), failure: None }
    }
}

impl<M: MemoryMachine> StateMachine for InMemory<M> {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        if self.failure.is_none() {
            let applied = self.state.with_mut(|state| {
                let command = codec::committed::<M>(at, command)?;
                codec::reply::<M>(&state.apply(at, command), self.host.level, reply);
                Ok(())
            });
            self.failure = applied.err();
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.host.raise_level(level);
    }

    fn is_typed(&self) -> bool {
        true
    }

    fn needs_large_stack() -> bool {
        true
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, LogTime::default(), reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        let Ok(()) = self.state.with(|state| {
            codec::answer::<M, Infallible>(query, reply, |query| Ok(state.query_at(query, now)))
        });
    }

    fn next_timer(&self, version: u32) -> Option<Timer> {
        self.state.with(|state| codec::timer::<M>(state.next_timer()?, version))
    }

    fn fresh(&self) -> InMemory<M> {
        InMemory::new(self.initial.with(M::clone), self.first_host.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(Snapshot::new(self.state.clone()))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let unreadable = Unreadable("the serialized state of this application");
        let [bytes @ .., mark @ (MORE | LAST)] = chunk else { return Err(unreadable) };
        self.restored.extend_from_slice(bytes);
        if *mark == LAST {
            let decoded = self.host.call(|| codec::read(&mem::take(&mut self.restored)));
            let state = decoded.inspect_err(|why| log::error!("{why}")).or(Err(unreadable))?;
            self.state = self.host.hold(state);
            self.initial.with(|initial| self.state.with_mut(|state| state.on_restored(initial)));
        }
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.state.with(M::digest)
    }

    fn deep_digest(&mut self) -> DigestSteps {
        let state = self.state.clone();
        Box::new(iter::once_with(move || state.with(M::digest)))
    }

    fn has_stable_digest(&self) -> bool {
        M::STABLE_DIGEST
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }
}
