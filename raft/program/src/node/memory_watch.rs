//! Watches the memory that this process uses, and what it may use.

use std::rc::Rc;
use std::time::Duration;

use redis_server::{Measured, RedisServer};
use runtime::memory_limit::{Allowance, enforced};
use servers::machine::headroom;
use servers::os::lazy_timer;

use crate::os::{ram, resident};

/// Time between two checks of the process, and the number of looks after which the limits are read
/// again.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
const LOOKS: usize = 25;

/// Keeps telling the server what the process uses, and what it may use.
pub async fn watch(allowance: Allowance, server: Rc<RedisServer>) {
    let mut allowed = u64::MAX;
    for look in (0..LOOKS).cycle() {
        // Without a free descriptor no file can be read, which must not look like no limit.
        if let mut used @ 1.. = resident() {
            if look == 0 {
                let memory = allowance.memory(ram());
                allowed = memory.min(enforced());
                server.set_host_memory(memory);
                headroom::watch(allowed, resident);
            }
            if (Measured { resident: used, allowed }).is_critical() && !server.is_short_of_memory()
            {
                allocator::collect(true);
                used = resident();
            }
            redis_server::on_memory_sample(&server, Measured { resident: used, allowed });
        }
        lazy_timer::sleep(POLL_INTERVAL).await;
    }
}
