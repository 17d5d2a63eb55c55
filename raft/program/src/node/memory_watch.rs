//! Monitors this process's memory usage and its memory limit.

use std::rc::Rc;
use std::time::Duration;

use redis_server::{MemorySample, RedisServer};
use runtime::memory_limit::{Allowance, enforced};
use servers::machine::headroom;
use servers::os::lazy_timer;

use crate::os::{ram, resident_bytes};

/// Interval between samples of the process's memory usage.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Number of samples after which the memory limits are read again.
const SAMPLES_PER_LIMIT_READ: usize = 25;

/// Periodically reports the process's memory usage and limit to the server.
pub async fn watch(allowance: Allowance, server: Rc<RedisServer>) {
    let mut allowed = u64::MAX;
    for sample in (0..SAMPLES_PER_LIMIT_READ).cycle() {
        // Skip a failed sample: without a free file descriptor the limits cannot be read either,
        // which would look like no limit.
        if let mut used @ 1.. = resident_bytes() {
            if sample == 0 {
                let memory = allowance.memory(ram());
                allowed = memory.min(enforced());
                server.set_host_memory(memory);
                headroom::watch(allowed, resident_bytes);
            }
            if (MemorySample { resident: used, allowed }).is_critical()
                && !server.is_short_of_memory()
            {
                allocator::collect(true);
                used = resident_bytes();
            }
            redis_server::on_memory_sample(&server, MemorySample { resident: used, allowed });
        }
        lazy_timer::sleep(POLL_INTERVAL).await;
    }
}
