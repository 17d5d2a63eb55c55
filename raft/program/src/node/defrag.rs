//! Decides when the heap is defragmented, and which pages are emptied.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use allocator::{Heap, Page};
use redis_server::RedisServer;
use servers::machine::defrag::Pass;
use servers::node::mailbox::Mailbox;
use servers::os::lazy_timer;
use tokio::time::sleep;

use crate::os::resident_bytes;

/// Interval between checks of the process's memory usage.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between scans of the heap, unless the waste grows or memory is short. This and
/// [`POLL_INTERVAL`] are scaled up with the size of the data.
const SCAN_INTERVAL: Duration = Duration::from_secs(4);
/// Minimum gain that justifies a pass, in bytes. A sixteenth of the data size is added to it.
const MIN_GAIN_BYTES: u64 = 6 << 20;
/// Number of items visited per step, which takes about half a millisecond.
const ITEMS_PER_STEP: usize = 4_096;
/// The pause after each step, unless memory is short.
const STEP_PAUSE: Duration = Duration::from_millis(1);
/// Maximum block size worth defragmenting. A page with larger blocks holds only one block.
const MAX_BLOCK_BYTES: usize = 128 << 10;

/// Defragments the heap whenever enough memory can be freed. Must run on the node's thread, since
/// mimalloc has a heap per thread.
pub async fn keep_heap_dense(mailbox: Mailbox, server: Rc<RedisServer>) {
    let (mut last_scan, mut last_waste, mut immovable) = (Instant::now(), 0, 0);
    loop {
        let applied = mailbox.published().status().applied_index;
        let scale = 1 + (server.used_memory() >> 31) as u32; // a survey visits all pages
        lazy_timer::sleep(POLL_INTERVAL * scale).await;
        let (used, is_short) = (server.used_memory(), server.is_short_of_memory());
        let (waste, min_gain) = (resident_bytes().saturating_sub(used), MIN_GAIN_BYTES + used / 16);
        let is_due =
            last_scan.elapsed() >= SCAN_INTERVAL * scale || waste > last_waste + 2 * min_gain;
        if !(is_short || (is_due && waste > 3 * min_gain)) {
            continue;
        }
        let is_idle = mailbox.published().status().applied_index == applied;
        let sparse = find_sparse_pages(is_short || is_idle, 2 * min_gain);
        // Decay the estimate: data that a pass could not move may belong to a snapshot or a client,
        // so it is tried again later.
        immovable -= immovable / 4;
        if reclaimable_bytes(&sparse) > immovable + min_gain {
            let mut pass = Some(Pass::new(sparse.into_iter().map(|page| page.addresses)));
            while let Some(unfinished) = pass {
                pass = mailbox.defragment(unfinished, ITEMS_PER_STEP).await;
                if !server.is_short_of_memory() {
                    sleep(STEP_PAUSE).await;
                }
            }
            immovable = reclaimable_bytes(&find_sparse_pages(true, 0));
        }
        (last_scan, last_waste) =
            (Instant::now(), resident_bytes().saturating_sub(server.used_memory()));
    }
}

/// Returns the sparsely used pages, which should be emptied. Data from a leader's snapshot is in
/// the heap of a thread that has exited. Moving it fills no holes in that heap, so at most
/// `max_abandoned_bytes` of it are moved per pass.
fn find_sparse_pages(trims: bool, max_abandoned_bytes: u64) -> Vec<Page> {
    allocator::collect(trims);
    let [own, mut foreign] = [Heap::Own, Heap::Abandoned].map(|heap| {
        let mut pages = allocator::pages(heap);
        pages.retain(|it| it.block <= MAX_BLOCK_BYTES && it.used < it.touched / 8 * 7);
        pages
    });
    foreign.sort_by_key(|page| 100 * page.used / page.touched);
    let mut moved = 0;
    let foreign = foreign.into_iter().take_while(|page| {
        moved += page.used as u64;
        moved <= max_abandoned_bytes
    });
    foreign.chain(own).collect()
}

/// Returns how many bytes compacting these pages would free. One page of each block size remains
/// partly empty.
fn reclaimable_bytes(sparse: &[Page]) -> u64 {
    let mut free = BTreeMap::new();
    for page in sparse {
        free.entry(page.block).and_modify(|sum| *sum += page.touched - page.used).or_insert(0);
    }
    free.values().sum::<usize>() as u64
}
