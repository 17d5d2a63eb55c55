//! Limits the estimated work of the writes that have been admitted, and queues the others.

use std::collections::VecDeque;

use states::{Micros, RequestId};

use super::costs::{Lane, WriteCost};

/// Number of writes that pass older ones for each client that gives up. In arrival order, each write
/// would be applied just as its client gives up on it. The writes that are passed may time out in
/// turn, but too rarely to keep this going once the overload has ended.
const NEWEST_PER_FAILURE: usize = 4;

/// An admission gate. Each lane has its own budget and queue, so that light writes do not wait
/// behind heavy ones.
#[derive(Debug)]
pub struct Gate {
    /// The budget of each lane, in nanoseconds.
    budget: u64,
    lanes: [LaneState; Lane::ALL.len()],
}

#[derive(Debug, Default)]
struct LaneState {
    /// The estimated work of the admitted writes, in nanoseconds.
    admitted: u64,
    /// The waiting writes, oldest first. May include requests that have since completed.
    queue: VecDeque<RequestId>,
    /// Number of writes that are taken from the back of the queue next.
    newest_first: usize,
}

impl Gate {
    pub fn new(budget: Micros) -> Gate {
        Gate { budget: budget.0 * 1_000, lanes: Default::default() }
    }

    /// Returns whether a lane admits one more write, whatever that write costs.
    pub fn has_room(&self, lane: Lane) -> bool {
        self.lanes[lane as usize].admitted < self.budget
    }

    pub fn has_waiting_in(&self, lane: Lane) -> bool {
        !self.lanes[lane as usize].queue.is_empty()
    }

    pub fn has_waiting(&self) -> bool {
        self.lanes.iter().any(|lane| !lane.queue.is_empty())
    }

    /// Returns whether the admitted work amounts to a tenth of a budget.
    pub fn has_much_work(&self) -> bool {
        self.lanes.iter().map(|lane| lane.admitted).sum::<u64>() >= self.budget / 10
    }

    pub fn charge(&mut self, work: WriteCost) {
        self.lanes[work.lane as usize].admitted += work.nanos;
    }

    pub fn release(&mut self, work: WriteCost) {
        self.lanes[work.lane as usize].admitted -= work.nanos;
    }

    pub fn enqueue(&mut self, lane: Lane, id: RequestId) {
        self.lanes[lane as usize].queue.push_back(id);
    }

    /// Takes the next waiting write of a lane.
    pub fn dequeue(&mut self, lane: Lane) -> Option<RequestId> {
        let LaneState { queue, newest_first, .. } = &mut self.lanes[lane as usize];
        let Some(left) = (*newest_first).min(queue.len()).checked_sub(1) else {
            return queue.pop_front();
        };
        *newest_first = left;
        queue.pop_back()
    }

    /// Lets a few of the newest writes of a lane go first.
    pub fn on_client_gave_up(&mut self, lane: Lane) {
        let LaneState { queue, newest_first, .. } = &mut self.lanes[lane as usize];
        *newest_first = queue.len().min(*newest_first + NEWEST_PER_FAILURE);
    }

    /// Iterates over the waiting writes.
    pub fn waiting(&self) -> impl Iterator<Item = RequestId> {
        self.lanes.iter().flat_map(|lane| &lane.queue).copied()
    }

    /// Forgets the waiting writes for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(RequestId) -> bool) {
        for lane in &mut self.lanes {
            lane.queue.retain(|id| keep(*id));
            lane.newest_first = lane.newest_first.min(lane.queue.len());
        }
    }
}
