//! A state machine that reports when the reply to a certain query changes. Must never change what
//! the state machine does.

use messages::{Level, LogIndex, LogTime};
use servers::machine::defrag::Pass;
use servers::machine::hooks::{Hosting, Scheduling};
use servers::machine::{Applied, Chunks, DigestSteps, StateMachine, Unreadable};
use tokio::sync::mpsc::UnboundedSender;

/// A change of the reply to the query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Index of the entry that caused the change.
    pub index: LogIndex,
    /// The new reply.
    pub answer: Vec<u8>,
}

/// A state machine, and a query whose reply is watched.
pub struct ObservedMachine<M> {
    machine: M,
    query: Vec<u8>,
    answer: Vec<u8>,
    changes: UnboundedSender<Change>,
}

impl<M: StateMachine> ObservedMachine<M> {
    /// Wraps a state machine. Sends each change of the reply to `query` through `changes`.
    pub fn new(machine: M, query: Vec<u8>, changes: UnboundedSender<Change>) -> ObservedMachine<M> {
        let mut answer = Vec::new();
        machine.query(&query, &mut answer);
        ObservedMachine { machine, query, answer, changes }
    }

    fn compare(&mut self, index: LogIndex) {
        let mut answer = Vec::new();
        self.machine.query(&self.query, &mut answer);
        if answer != self.answer {
            self.answer.clone_from(&answer);
            let _ = self.changes.send(Change { index, answer }); // fails only at shutdown
        }
    }
}

impl<M: StateMachine> StateMachine for ObservedMachine<M> {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        self.machine.apply(at, command, reply);
        self.compare(at.index);
    }

    fn raise_level(&mut self, level: Level) {
        self.machine.raise_level(level);
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.machine.query(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        self.machine.query_at(query, now, reply);
    }

    fn advance(&mut self, at: Applied) {
        self.machine.advance(at);
        self.compare(at.index);
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.machine.on_wall_time(at, wall);
        self.compare(at.index);
    }

    fn next_due(&self) -> Option<LogTime> {
        self.machine.next_due()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        self.machine.is_due(query, now)
    }

    fn fresh(&self) -> ObservedMachine<M> {
        ObservedMachine {
            machine: self.machine.fresh(),
            query: self.query.clone(),
            answer: self.answer.clone(),
            changes: self.changes.clone(),
        }
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        self.machine.snapshot()
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.machine.restore(chunk)
    }

    fn digest(&self) -> u64 {
        self.machine.digest()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        self.machine.deep_digest()
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self.machine.scheduling()
    }

    fn scheduling_mut(&mut self) -> &mut dyn Scheduling {
        self.machine.scheduling_mut()
    }

    fn hosting(&self) -> &dyn Hosting {
        self
    }

    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        self
    }
}

impl<M: StateMachine> Hosting for ObservedMachine<M> {
    fn on_recovered(&self, command: &[u8]) {
        self.machine.hosting().on_recovered(command);
    }

    fn defragment(&mut self, pass: &mut Pass) {
        self.machine.hosting_mut().defragment(pass);
    }

    fn act_locally(&mut self, request: &[u8]) {
        self.machine.hosting_mut().act_locally(request);
    }
}
