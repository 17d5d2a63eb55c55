//! A state machine of any type behind one type. The server is generic over its state machine, so each
//! application, and each test with a machine of its own, would otherwise compile all of it again.

use std::any::Any;

use messages::field_hashes::FieldHashes;
use messages::{Level, LogTime};
use servers::machine::defrag::Pass;
use servers::machine::typed::Timer;
use servers::machine::{
    Applied, Chunks, DigestSteps, FieldHashSteps, StateMachine, Unreadable, Upgrade,
};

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

    fn on_recovered(&self, command: &[u8]) {
        self.0.on_recovered(command);
    }

    fn prefetch(&self, commands: &[&[u8]]) {
        self.0.prefetch(commands);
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

    fn is_blocked_by_snapshots(&self) -> bool {
        self.0.is_blocked_by_snapshots()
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

    fn on_installed(&self) {
        self.0.on_installed();
    }

    fn on_resumed(&self) {
        self.0.on_resumed();
    }

    fn quick_digest(&self) -> Option<u64> {
        self.0.quick_digest()
    }

    fn deep_digest(&mut self) -> DigestSteps {
        self.0.deep_digest()
    }

    fn on_disk(&mut self) -> Option<&mut dyn Any> {
        self.0.on_disk()
    }

    fn is_typed(&self) -> bool {
        self.0.is_typed()
    }

    fn has_untracked_deadlines(&self) -> bool {
        self.0.has_untracked_deadlines()
    }

    fn needs_large_stack() -> bool {
        true // the type is unknown, and only the pages that are touched use memory
    }

    fn next_timer(&self, version: u32) -> Option<Timer> {
        self.0.next_timer(version)
    }

    fn set_version(&mut self, version: u32) {
        self.0.set_version(version);
    }

    fn on_upgrade(&mut self, upgrade: Upgrade) {
        self.0.on_upgrade(upgrade);
    }

    fn apply_and_hash(
        &mut self,
        at: Applied,
        command: &[u8],
        reply: &mut Vec<u8>,
        outcome: &mut FieldHashes,
    ) -> Result<(), String> {
        self.0.apply_and_hash(at, command, reply, outcome)
    }

    fn field_hashes(&mut self) -> FieldHashSteps {
        self.1.measure(|| self.0.field_hashes())
    }

    fn is_hashing_cheap(&mut self) -> bool {
        self.1.spend()
    }

    fn refuse_if_unreadable(&self, command: &[u8]) -> Option<Vec<u8>> {
        self.0.refuse_if_unreadable(command)
    }

    fn command_kind(&self, command: &[u8]) -> u64 {
        self.0.command_kind(command)
    }

    fn runs_script(&self, command: &[u8]) -> bool {
        self.0.runs_script(command)
    }

    fn is_refusal(&self, reply: &[u8]) -> bool {
        self.0.is_refusal(reply)
    }

    fn name_command(&self, command: &[u8]) -> Option<String> {
        self.0.name_command(command)
    }

    fn why_unreadable(&self) -> Option<String> {
        self.0.why_unreadable()
    }

    fn accept_differences(&mut self) {
        self.0.accept_differences();
    }

    fn defragment(&mut self, pass: &mut Pass) {
        self.0.defragment(pass);
    }

    fn act_locally(&mut self, request: &[u8]) {
        self.0.act_locally(request);
    }
}
