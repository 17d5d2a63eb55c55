//! Typed state machines in memory.

use std::convert::Infallible;
use std::{iter, mem};

use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::machine::DigestSteps;
use servers::machine::typed::Timer;
use servers::os::log;

use super::snapshot::{LAST, MORE, Snapshot};
use super::{Application, Host, codec, digest};
use crate::{At, Chunks, Level, LogTime, StateMachine, Unreadable};

/// A state machine in memory. Start it with [`Node::builder`](crate::Node::builder).
///
/// It must be deterministic: the same commands lead to the same state and the same replies on every
/// node. So it reads no clock, random numbers or files, and nothing depends on the order of a hash
/// map.
///
/// For snapshots and digests the state is cloned, while commands wait, and then serialized on
/// another thread. A clone must not show later changes. For a large state, use persistent
/// collections or a [`DiskMachine`](super::DiskMachine).
pub trait MemoryMachine: Application + Clone + Serialize + DeserializeOwned {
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
    /// serialized, except the order within maps and sets.
    fn digest(&self) -> u64 {
        digest::of(self).expect("the state can be serialized")
    }
}

pub struct InMemory<M> {
    state: M,
    initial: M,
    host: Host,
    /// The host before any level was raised.
    first_host: Host,
    /// The chunks of a snapshot, until its last one has come.
    restored: Vec<u8>,
    failure: Option<String>,
}

impl<M: MemoryMachine> InMemory<M> {
    pub fn new(initial: M, host: Host) -> InMemory<M> {
        let (state, first_host) = (initial.clone(), host.clone());
        InMemory { state, initial, host, first_host, restored: Vec::new(), failure: None }
    }
}

impl<M: MemoryMachine> StateMachine for InMemory<M> {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        if self.failure.is_none() {
            let _entered = self.host.enter();
            match codec::committed::<M>(at, command) {
                Ok(command) => {
                    codec::reply::<M>(&self.state.apply(at, command), self.host.level, reply)
                }
                Err(why) => self.failure = Some(why),
            }
        }
    }

    fn raise_level(&mut self, level: Level) {
        self.host.raise_level(level);
    }

    fn is_typed(&self) -> bool {
        true
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.query_at(query, LogTime::default(), reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        let _entered = self.host.enter();
        let Ok(()) = codec::answer::<M, Infallible>(query, reply, |query| {
            Ok(self.state.query_at(query, now))
        });
    }

    fn next_timer(&self, version: u32) -> Option<Timer> {
        codec::timer::<M>(self.state.next_timer()?, (self.host.level, version))
    }

    fn fresh(&self) -> InMemory<M> {
        InMemory::new(self.initial.clone(), self.first_host.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(Snapshot::new(self.state.clone(), self.host.level))
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let unreadable = Unreadable("the serialized state of this application");
        let [bytes @ .., mark @ (MORE | LAST)] = chunk else { return Err(unreadable) };
        self.restored.extend_from_slice(bytes);
        if *mark == LAST {
            let decoded = codec::decode::<M, M>(&mem::take(&mut self.restored));
            self.state = decoded.inspect_err(|why| log::error!("{why}")).or(Err(unreadable))?;
            self.state.on_restored(&self.initial);
        }
        Ok(())
    }

    fn digest(&self) -> u64 {
        self.state.digest()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        let state = self.state.clone();
        Box::new(iter::once_with(move || state.digest()))
    }

    fn has_stable_digest(&self) -> bool {
        M::STABLE_DIGEST
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }
}
