//! The store's own reasons to refuse writes, for the verdict on the cluster's health.

use admin::health::Obstacle;
use store::upkeep::Gauge;

use super::RedisServer;

impl RedisServer {
    /// Returns why the store refuses writes, as of the last look at it.
    #[doc(hidden)]
    pub fn obstacle(&self) -> Option<Obstacle> {
        let gauge = self.memory.gauge();
        if gauge.link.phase.is_open() {
            Some(if gauge.link.is_partial { Obstacle::Loading } else { Obstacle::Migration })
        } else if self.memory.pressure.refuses_growth() {
            Some(Obstacle::MemoryPressure)
        } else {
            is_full(&gauge).then_some(Obstacle::FullMemory)
        }
    }
}

/// Returns whether the memory limit makes the store refuse writes that add data.
fn is_full(Gauge { used, capacity, .. }: &Gauge) -> bool {
    capacity.limit().is_some_and(|limit| *used > limit) && !capacity.policy().evicts()
}
