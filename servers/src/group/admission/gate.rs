//! Limits the estimated work of the writes that have been admitted, and queues the others.

use std::collections::VecDeque;

use states::{Micros, RequestId};

use super::costs::{Lane, WriteCost};

/// An admission gate. Each lane has its own budget and queue, so that light writes do not wait
/// behind heavy ones.
#[derive(Debug)]
pub struct Gate {
    /// The budget of each lane, in nanoseconds like `admitted`.
    budget: u64,
    admitted: [u64; Lane::ALL.len()],
    /// The waiting writes of each lane, oldest first. May include requests that have since
    /// completed.
    queues: [VecDeque<RequestId>; Lane::ALL.len()],
}

impl Gate {
    pub fn new(budget: Micros) -> Gate {
        Gate { budget: budget.0 * 1_000, admitted: Default::default(), queues: Default::default() }
    }

    /// Returns whether a lane admits one more write, whatever that write costs.
    pub fn has_room(&self, lane: Lane) -> bool {
        self.admitted[lane as usize] < self.budget
    }

    /// Returns whether a new write may pass without waiting.
    pub fn is_open(&self, lane: Lane) -> bool {
        self.has_room(lane) && !self.has_waiting_in(lane)
    }

    pub fn has_waiting_in(&self, lane: Lane) -> bool {
        !self.queues[lane as usize].is_empty()
    }

    pub fn has_waiting(&self) -> bool {
        self.queues.iter().any(|queue| !queue.is_empty())
    }

    /// Returns whether the admitted work amounts to a tenth of a budget.
    pub fn has_much_work(&self) -> bool {
        self.admitted.iter().sum::<u64>() >= self.budget / 10
    }

    pub fn charge(&mut self, work: WriteCost) {
        self.admitted[work.lane as usize] += work.nanos;
    }

    pub fn release(&mut self, work: WriteCost) {
        self.admitted[work.lane as usize] -= work.nanos;
    }

    pub fn enqueue(&mut self, lane: Lane, id: RequestId) {
        self.queues[lane as usize].push_back(id);
    }

    /// Takes the next waiting write of a lane that has room.
    pub fn dequeue(&mut self, prefers_newest: bool) -> Option<RequestId> {
        let is_ready = |lane: &Lane| self.has_room(*lane) && self.has_waiting_in(*lane);
        let queue = &mut self.queues[Lane::ALL.into_iter().find(is_ready)? as usize];
        if prefers_newest { queue.pop_back() } else { queue.pop_front() }
    }

    /// Iterates over the waiting writes.
    pub fn waiting(&self) -> impl Iterator<Item = (Lane, RequestId)> {
        let of_lane = |lane: Lane| self.queues[lane as usize].iter().map(move |id| (lane, *id));
        Lane::ALL.into_iter().flat_map(of_lane)
    }

    /// Forgets the waiting writes for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(RequestId) -> bool) {
        self.queues.iter_mut().for_each(|queue| queue.retain(|id| keep(*id)));
    }
}
