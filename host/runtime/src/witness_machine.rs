//! What a witness has in the place of its application's state machine, which may open a database.

use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};

/// A machine without state. A witness gives it neither commands nor queries.
pub(crate) struct NoMachine;

impl StateMachine for NoMachine {
    fn apply(&mut self, _: Applied, _: &[u8], _: &mut Vec<u8>) {}

    fn query(&self, _: &[u8], _: &mut Vec<u8>) {}

    fn fresh(&self) -> NoMachine {
        NoMachine
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        Ok(())
    }

    fn digest(&self) -> u64 {
        0
    }
}
