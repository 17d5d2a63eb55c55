//! A *peek* reads from this node's own state how much a line can take, which saves a pop the round
//! trip of a probe. That state may be stale, so a peek must never do more than start attempts: it
//! never proves that a key is empty, and never resolves `$`.

use states::Time;
use store::blocking_queries::{ProbeResult, probe_size};
use store::events::{WaitCondition, WaitQueueKey};

use super::Waiters;
use crate::node_requests;
use crate::waiter::WaiterStage;

impl Waiters {
    /// Returns the lines to peek at. Lines that do not fit into the batch are left to their probe.
    pub fn begin_peek(&mut self) -> Vec<WaitQueueKey> {
        let is_worth = |line: &WaitQueueKey| {
            let queue = self.lines.get(line).filter(|_| line.1 != WaitCondition::Entry);
            queue.is_some_and(|queue| !queue.idle.is_empty() && !queue.has_missed)
        };
        let mut lines =
            Vec::from_iter(std::mem::take(&mut self.unpeeked).into_iter().filter(is_worth));
        lines.truncate(node_requests::count_fitting_in_batch(lines.iter().map(probe_size)));
        lines
    }

    pub fn on_peek(
        &mut self,
        lines: &[WaitQueueKey],
        sights: impl Iterator<Item = ProbeResult>,
        now: Time,
    ) {
        for (line, sight) in lines.iter().zip(sights) {
            let Some(queue) = self.lines.get_mut(line).filter(|it| !it.has_missed) else {
                continue;
            };
            queue.available = queue.available.max(queue.unpromised(sight));
            self.serve(line, now);
            if self.lines[line].idle.is_empty() {
                self.stale_lines.remove(line);
            }
        }
        let is_new =
            |number: &u64| self.all.get(number).is_some_and(|it| it.stage == WaiterStage::New);
        while self.new_waiters.pop_back_if(|number| !is_new(number)).is_some() {}
    }
}
