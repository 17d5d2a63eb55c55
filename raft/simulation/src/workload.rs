//! The part of a simulation that a user supplies: a state machine, and the requests of its clients.
//! Must never generate random numbers from anything but the [`Chance`] that it gets, otherwise a
//! seed cannot be repeated.

use bytes::Bytes;
use servers::group::api::{Batch, Outcome};
use servers::group::server::Server;
use servers::machine::StateMachine;
use states::Time;

use crate::checks::Violation;
use crate::profiles::Profile;
use crate::random::Chance;
use crate::recording_machine::Recorder;

/// A state machine, the requests of its clients, and further checks of their answers. For every
/// workload it is checked that replicas agree, that answers are linearizable, and that no command
/// is lost or takes effect twice.
pub trait Workload {
    /// The state machine that is replicated.
    type Machine: StateMachine;

    /// Creates the state machine, as every node does at each start. Must return an equal one each
    /// time.
    fn machine(&self) -> Self::Machine;

    /// A client begins a batch: what is generated until the next call belongs to it.
    fn begin_batch(&mut self, chance: &mut Chance) {
        let _ = chance;
    }

    /// Generates a command.
    fn command(&mut self, chance: &mut Chance) -> Bytes;

    /// Generates a query.
    fn query(&mut self, chance: &mut Chance) -> Bytes;

    /// A batch has its outcome. Called in the order in which clients learn of theirs.
    ///
    /// # Errors
    /// The property that did not hold.
    fn on_end(&mut self, exchange: Exchange) -> Result<(), Violation> {
        drop(exchange);
        Ok(())
    }

    /// A command was committed. Called in the order that all replicas follow, with the first
    /// command at place one, and each later one at the next place.
    fn on_commit(&mut self, command: Bytes) {
        drop(command);
    }

    /// The profile that its seeds run with.
    fn profile(&self) -> Option<Profile> {
        None
    }

    /// A node has had a turn. Returns batches that the node itself submits, each with a tag.
    ///
    /// # Errors
    /// The property that did not hold.
    fn inside(&mut self, _: Inside<'_, Self::Machine>) -> Result<Vec<(u64, Batch)>, Violation> {
        Ok(Vec::new())
    }

    /// Such a batch has its outcome. Its node has a turn soon.
    ///
    /// # Errors
    /// The property that did not hold.
    fn on_own_outcome(&mut self, _tag: u64, _: Outcome) -> Result<(), Violation> {
        Ok(())
    }

    /// The run is over: checks what needs the whole history.
    ///
    /// # Errors
    /// The property that did not hold.
    fn finish(&mut self) -> Result<Checked, Violation> {
        Ok(Checked::default())
    }
}

/// A node at the end of a turn.
pub struct Inside<'a, M> {
    /// Its place in the cluster, and the number of its present start.
    pub node: (usize, u32),
    /// The node's server.
    pub server: &'a Server<Recorder<M>>,
    /// The current time on that server's clock.
    pub now: Time,
    /// Whether clients still send requests.
    pub is_asked: bool,
    /// The source of random choices.
    pub chance: Chance<'a>,
}

/// Result of a workload's own checks, in operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checked {
    /// Operations that are linearizable.
    pub good: u64,
    /// Operations for which the search was given up.
    pub undecided: u64,
}

/// One batch of a client, and its answer. Times are logical: they only rise, and no two are equal.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// The client.
    pub client: usize,
    /// When it asked.
    pub asked: u64,
    /// When it was answered, or its node died.
    pub answered: u64,
    /// Whether the client accepted stale reads, of what its node had applied.
    pub stale: bool,
    /// The requests as generated; executed in this order, with nothing of others in between.
    pub operations: Vec<Request>,
    /// The client's answer.
    pub answer: Answer,
    /// If the batch was done, the place of each operation among all commands. A query has the place
    /// of the last command before it.
    pub places: Vec<u64>,
}

/// An operation of a workload, as generated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Changes the state machine.
    Command(Bytes),
    /// Only reads it.
    Query(Bytes),
}

/// Outcome of a batch, as its client knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The batch took effect; one reply for each operation.
    Done(Vec<Bytes>),
    /// The batch has not taken effect, and never will.
    Refused,
    /// The batch may have taken effect, or still may.
    Unknown,
}
