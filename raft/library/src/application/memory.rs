//! Typed state machines in memory. A snapshot is the serialized state, cut into chunks that each
//! end with a byte that says whether more follow.

use std::{io, iter, mem};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::machine::DigestSteps;

use super::{Application, codec, digest};
use crate::{At, Chunks, StateMachine, Unreadable};

/// Size of a chunk, in bytes.
const CHUNK: usize = 64 << 10;
const MORE: u8 = b'+';
const LAST: u8 = b'.';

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

    /// Returns a number by which the nodes compare their states. By default it covers all that is
    /// serialized, except the order within maps and sets.
    fn digest(&self) -> u64 {
        digest::of(self).expect("the state can be serialized")
    }
}

pub struct InMemory<M> {
    state: M,
    initial: M,
    /// The chunks of a snapshot, until its last one has come.
    restored: Vec<u8>,
    failure: Option<String>,
}

impl<M: MemoryMachine> InMemory<M> {
    pub fn new(initial: M) -> InMemory<M> {
        InMemory { state: initial.clone(), initial, restored: Vec::new(), failure: None }
    }
}

impl<M: MemoryMachine> StateMachine for InMemory<M> {
    fn apply(&mut self, at: At, command: &[u8], reply: &mut Vec<u8>) {
        if self.failure.is_none() {
            match codec::committed::<M>(at, command) {
                Ok(command) => codec::append(Ok(self.state.apply(at, command)), reply),
                Err(why) => self.failure = Some(why),
            }
        }
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        codec::append(codec::decode::<M, _>(query).map(|query| self.state.query(query)), reply);
    }

    fn fresh(&self) -> InMemory<M> {
        InMemory::new(self.initial.clone())
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        Box::new(Frozen { state: Some(self.state.clone()), rest: Bytes::new(), error: None })
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let unreadable = Unreadable("the serialized state of this application");
        let [bytes @ .., mark @ (MORE | LAST)] = chunk else { return Err(unreadable) };
        self.restored.extend_from_slice(bytes);
        if *mark == LAST {
            let decoded = codec::decode::<M, M>(&mem::take(&mut self.restored));
            self.state = decoded.inspect_err(|why| log::error!("{why}")).or(Err(unreadable))?;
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

/// A copy of the state, which is serialized when its first chunk is wanted.
struct Frozen<M> {
    state: Option<M>,
    rest: Bytes,
    error: Option<io::Error>,
}

impl<M: MemoryMachine> Chunks for Frozen<M> {
    fn next(&mut self) -> Option<Vec<u8>> {
        match self.state.take().map(codec::encode::<M, M>) {
            Some(Ok(bytes)) => self.rest = bytes,
            Some(Err(why)) => self.error = Some(io::Error::other(why)),
            None => {}
        }
        let bytes = self.rest.split_to(self.rest.len().min(CHUNK));
        let mark = if self.rest.is_empty() { LAST } else { MORE };
        (!bytes.is_empty()).then(|| [&bytes[..], &[mark]].concat())
    }

    fn take_read_error(&mut self) -> Option<io::Error> {
        self.error.take()
    }
}
