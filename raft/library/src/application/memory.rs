//! Typed state machines in memory.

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

/// A state machine in memory. Start it with [`Node::builder`](crate::Node::builder).
///
/// It must be deterministic: the same commands lead to the same state and the same replies on every
/// node. So it reads no clock, random numbers or files, and nothing depends on the order of a hash
/// map.
///
/// # Snapshots and restarts
///
/// You write no code for these. As its log grows, a node takes snapshots, which replace the older
/// commands; [`Handle::snapshot`](crate::Handle::snapshot) takes one at once. A node that is started
/// again with the same settings loads its snapshot, and applies the later commands again.
///
/// For a snapshot the state is cloned, while commands wait. So a clone must not show later changes.
/// Another thread serializes the clone, reads it back and compares the two, which takes about four
/// times the memory of the state in all. For a large state, use persistent collections or a
/// [`DiskMachine`](super::DiskMachine).
///
/// If the state cannot be read back, the snapshot fails and the log is kept. The node logs the reason,
/// and has the warning `snapshot-failed` in its [`status`](crate::Handle::status). Once the log has
/// reached its limit, only commands of up to 4 KiB are accepted, at a low rate, so that you can
/// repair the state.
pub trait MemoryMachine: Application + Clone + Serialize + DeserializeOwned {
    /// Whether a snapshot is read back and compared before it replaces the log.
    ///
    /// With `false`, the clone is streamed to disk, which halves the peak memory. But a state that
    /// `Deserialize` rejects or changes is then noticed only at a restart, when the commands are gone:
    /// **the data is lost on all nodes.** The state may be nested only 512 levels deep.
    const VERIFY_SNAPSHOTS: bool = true;

    /// Executes a committed command. To refuse one, say so in the reply: a panic stops the node.
    fn apply(&mut self, at: At, command: Self::Command) -> Self::Reply;

    /// Answers a query. Commands wait meanwhile.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Like [`query`](Self::query), with the time, on the clock of [`At::time`]. The node calls only
    /// this one, so implement it if answers depend on the time.
    fn query_at(&self, query: Self::Query, _now: LogTime) -> Self::Answer {
        self.query(query)
    }

    /// Returns the command that is due first, and its time on the clock of [`At::time`]. The leader
    /// proposes it at that time, and asks again after each change of the state.
    ///
    /// Other commands may come before it, and a new leader may repeat it. So `apply` must look at
    /// what is due by [`At::time`], and should handle all of that at once.
    fn next_timer(&self) -> Option<(LogTime, Self::Command)> {
        None
    }

    /// Completes a state that was restored from a snapshot. Its `#[serde(skip)]` fields have their
    /// defaults: copy settings from `initial`, which the factory has made, and rebuild indexes.
    fn on_restored(&mut self, _initial: &Self) {}

    /// Returns a number by which the nodes compare their states. By default it covers all that is
    /// serialized, except the order within maps and sets. It is zero for a state that cannot be
    /// serialized, whose snapshots fail.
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
        self.state.with(|state| codec::timer::<M>(state.next_timer()?, (self.host.level, version)))
    }

    fn fresh(&self) -> InMemory<M> {
        InMemory::new(self.initial.with(M::clone), self.first_host.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(Snapshot::new(self.state.clone(), self.host.level))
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
