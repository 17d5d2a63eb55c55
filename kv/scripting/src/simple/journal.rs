//! The commands that the host has executed for a simple script. None may be executed a second time.

use std::collections::VecDeque;
use std::ops::Range;

use crate::budget::{Budget, Exhausted};
use crate::{Host, Words};

/// A host that first repeats what it has recorded, and then passes commands on.
pub struct Journal<'a> {
    host: &'a mut dyn Host,
    replies: Vec<u8>,
    /// For each command, its reply in `replies` and the steps that the host took.
    recorded: VecDeque<(Range<usize>, usize)>,
}

impl<'a> Journal<'a> {
    pub fn new(host: &'a mut dyn Host) -> Journal<'a> {
        Journal { host, replies: Vec::new(), recorded: VecDeque::new() }
    }

    /// Has a command executed, and records that. `reply` must be empty.
    pub fn record(
        &mut self,
        words: &Words,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        let (result, steps) = budget.measure(|| self.host.call(words, budget, reply));
        let begin = self.replies.len();
        self.replies.extend_from_slice(reply);
        self.recorded.push_back((begin..self.replies.len(), steps));
        result
    }
}

impl Host for Journal<'_> {
    fn call(
        &mut self,
        words: &Words,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        let Some((recorded, steps)) = self.recorded.pop_front() else {
            return self.host.call(words, budget, reply);
        };
        reply.extend_from_slice(&self.replies[recorded]);
        budget.spend(steps)
    }

    fn permits(&self, words: &Words) -> Option<bool> {
        self.host.permits(words)
    }
}
