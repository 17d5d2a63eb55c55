//! The store's own reasons to refuse writes, for the verdict on the cluster's health.

use admin::protocol::health::Obstacle;

use super::RedisServer;

impl RedisServer {
    /// Returns why the store refuses writes, according to the last polled gauge.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        let gauge = self.memory.gauge();
        if gauge.link.phase.is_open() {
            Some(if gauge.link.is_partial { Obstacle::Loading } else { Obstacle::Migration })
        } else if self.memory.pressure.refuses_growth() {
            Some(Obstacle::MemoryPressure)
        } else {
            gauge.is_full().then_some(Obstacle::FullMemory)
        }
    }
}
