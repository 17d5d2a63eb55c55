//! Gives free memory back to the kernel once writes have calmed down. mimalloc does that only while
//! it is used, so a node that was filled and is then idle would keep the memory of its former log.

use std::future::poll_fn;
use std::time::Duration;

use messages::LogPosition;
use servers::machine::disposal;
use servers::node::mailbox::Mailbox;
use servers::os::lazy_timer;

/// Time between two checks of the log.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Writes are calm if the log grows by less than this between two looks, in bytes.
const TRICKLE: u64 = 256 << 10;

/// Trims memory each time that the log has become shorter and writes are calm. Must run on the
/// node's thread, since mimalloc has a heap for each.
pub async fn trim_when_calm(mailbox: Mailbox) {
    disposal::trim_with(|| allocator::collect(true));
    let (mut trimmed, mut base, mut bytes) = (LogPosition::ZERO, LogPosition::ZERO, 0);
    loop {
        lazy_timer::sleep(POLL_INTERVAL).await;
        let status = mailbox.published().status();
        let logged = status.usage.since_snapshot.used;
        let is_calm = status.log_base == base && logged.abs_diff(bytes) < TRICKLE;
        (base, bytes) = (status.log_base, logged);
        if is_calm && trimmed != base {
            trimmed = base;
            allocator::collect(true);
        }
    }
}

/// Takes back what the thread for large values frees, a little at a time. mimalloc visits each such
/// block on the node's thread, and would hold a request up for all of them.
pub async fn collect_in_steps() {
    loop {
        poll_fn(disposal::poll_at_work).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        disposal::collect(allocator::collect);
    }
}
