//! Returns free memory to the kernel once writes have subsided. mimalloc does that only while it is
//! in use, so a node that is idle after a bulk load would keep the memory of its former log.

use std::future::poll_fn;
use std::time::Duration;

use messages::LogPosition;
use servers::machine::disposal;
use servers::node::mailbox::Mailbox;
use servers::os::lazy_timer;

/// Time between two checks of the log.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Writes count as calm if the log grows by less than this many bytes between two checks.
const CALM_GROWTH_BYTES: u64 = 256 << 10;

/// Trims memory whenever the log has been compacted and writes are calm. Must run on the node's
/// thread, since mimalloc has a heap per thread.
pub async fn trim_when_calm(mailbox: Mailbox) {
    disposal::trim_with(|| allocator::collect(true));
    let (mut trimmed, mut base, mut bytes) = (LogPosition::ZERO, LogPosition::ZERO, 0);
    loop {
        lazy_timer::sleep(POLL_INTERVAL).await;
        let status = mailbox.published().status();
        let logged = status.usage.since_snapshot.used;
        let is_calm = status.log_base == base && logged.abs_diff(bytes) < CALM_GROWTH_BYTES;
        (base, bytes) = (status.log_base, logged);
        if is_calm && trimmed != base {
            trimmed = base;
            allocator::collect(true);
        }
    }
}

/// Reclaims the blocks freed by the thread that disposes of large values, a few at a time. mimalloc
/// visits each such block on the node's thread, and would otherwise stall one request for all of
/// them.
pub async fn collect_in_steps() {
    loop {
        poll_fn(disposal::poll_at_work).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        disposal::collect(allocator::collect);
    }
}
