//! Verifies a proposed order against the definition of linearizability, in linear time. Must never
//! trust the proposal, which may come from the system under test.

use std::collections::HashMap;
use std::mem;

use super::{Keyspace, Operation};
use crate::Event;

/// Whether `order`, a list of indexes into `history`, proves the history linearizable. It must hold
/// each answered operation once and any other at most once, respect times and connections, and
/// explain every reply. `false` says nothing about the history: another order may exist.
pub fn is_linearization(history: &[Event<Operation>], order: &[usize]) -> bool {
    let mut is_placed = vec![false; history.len()];
    let mut last_of_process = HashMap::new();
    let mut latest_invocation = 0;
    let mut keys = Keyspace::default();
    for &index in order {
        let Some(event) = history.get(index) else { return false };
        latest_invocation = event.invoked.max(latest_invocation);
        let is_misplaced = event.returned.is_some_and(|returned| {
            returned < latest_invocation
                || last_of_process.insert(event.process, index) > Some(index)
        });
        let Operation { commands, replies } = &event.operation;
        let expected: Vec<_> = commands.iter().map(|command| keys.execute(command)).collect();
        let is_unexplained = replies.as_ref().is_some_and(|replies| *replies != expected);
        if mem::replace(&mut is_placed[index], true) || is_misplaced || is_unexplained {
            return false;
        }
    }
    history
        .iter()
        .zip(is_placed)
        .all(|(event, is_placed)| is_placed || event.operation.replies.is_none())
}
