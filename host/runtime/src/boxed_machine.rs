//! A state machine of any type behind one type. The server is generic over its state machine, so each
//! application, and each test with a machine of its own, would otherwise compile all of it again.

use messages::{Level, LogTime};
use servers::machine::hooks::{
    Hosting, Replies, Scheduling, StateDigestSteps, Versioned, apply_and_record, state_digest,
};
use servers::machine::{Applied, Chunks, DigestSteps, StateMachine, Unreadable, Upgrade};

use crate::hashing_budget::HashingBudget;

/// A state machine whose type is erased. It forwards every call to that machine, and measures its digests.
pub struct BoxedMachine(Box<dyn Erased>, HashingBudget);

/// Creates the state machine for each start of a node.
pub type Factory = Box<dyn FnMut() -> BoxedMachine + Send>;

/// Makes [`StateMachine::fresh`], which returns `Self`, available on a trait object.
trait Erased: StateMachine {
    fn fresh_boxed(&self) -> BoxedMachine;
}

impl<M: StateMachine + 'static> Erased for M {
    fn fresh_boxed(&self) -> BoxedMachine {
        BoxedMachine::new(self.fresh())
    }
}

impl BoxedMachine {
    /// Erases the type of a state machine.
    pub fn new(machine: impl StateMachine + 'static) -> BoxedMachine {
        BoxedMachine(Box::new(machine), HashingBudget::new())
    }
}

// A method that is not forwarded would silently fall back to the trait's default.
#[deny(clippy::missing_trait_methods)]
impl StateMachine for BoxedMachine {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        self.0.apply(at, command, reply);
    }

    fn raise_level(&mut self, level: Level) {
        self.0.raise_level(level);
    }

    fn advance(&mut self, at: Applied) {
        self.0.advance(at);
    }

    fn on_wall_time(&mut self, at: Applied, wall: u64) {
        self.0.on_wall_time(at, wall);
    }

    fn restore_wall_offset(&mut self, ahead: i64) {
        self.0.restore_wall_offset(ahead);
    }

    fn next_due(&self) -> Option<LogTime> {
        self.0.next_due()
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        self.0.is_due(query, now)
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        self.0.query(query, reply);
    }

    fn query_at(&self, query: &[u8], now: LogTime, reply: &mut Vec<u8>) {
        self.0.query_at(query, now, reply);
    }

    fn fresh(&self) -> BoxedMachine {
        self.0.fresh_boxed()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        self.0.snapshot()
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        self.1.on_restored(chunk.len());
        self.0.restore(chunk)
    }

    fn digest(&self) -> u64 {
        self.0.digest()
    }

    fn has_stable_digest(&self) -> bool {
        self.0.has_stable_digest()
    }

    fn failure(&self) -> Option<String> {
        self.0.failure()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        self.0.deep_digest()
    }

    fn needs_large_stack() -> bool {
        true // the type is unknown, and only the pages that are touched use memory
    }

    fn set_version(&mut self, version: u32) {
        self.0.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        self.0.on_upgrade(upgrade);
    }

    fn scheduling(&self) -> &dyn Scheduling {
        self.0.scheduling()
    }

    fn scheduling_mut(&mut self) -> &mut dyn Scheduling {
        self.0.scheduling_mut()
    }

    fn versioned(&self) -> Option<&dyn Versioned> {
        Some(self)
    }

    fn versioned_mut(&mut self) -> Option<&mut dyn Versioned> {
        Some(self)
    }

    fn hosting(&self) -> &dyn Hosting {
        self.0.hosting()
    }

    fn hosting_mut(&mut self) -> &mut dyn Hosting {
        self.0.hosting_mut()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Versioned for BoxedMachine {
    fn apply_and_record(
        &mut self,
        at: Applied,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut Replies,
    ) -> Result<(), String> {
        apply_and_record(&mut *self.0, at, command, reply, outcome)
    }

    fn state_digest(&mut self, version: u32) -> Option<StateDigestSteps> {
        Some(self.1.measure(|| state_digest(&mut *self.0, version)))
    }

    fn is_hashing_cheap(&mut self) -> bool {
        self.1.spend()
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.0.versioned()?.refuse_if_unreadable(command)
    }

    fn why_unreadable(&self) -> Option<String> {
        self.0.versioned()?.why_unreadable()
    }

    fn accept_differences(&mut self) {
        self.0.versioned_mut().into_iter().for_each(Versioned::accept_differences);
    }
}
