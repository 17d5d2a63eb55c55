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

use crate::os::resident;

/// Time between two checks of the process.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two surveys of the heap, unless the waste grows or memory is short. Both times
/// grow with the data.
const SURVEY: Duration = Duration::from_secs(4);
/// Bytes that are worth a pass, besides a sixteenth of the data.
const WORTHWHILE: u64 = 6 << 20;
/// The items that a step visits, which takes about half a millisecond.
const VISITS: usize = 4_096;
/// The pause after each step, unless memory is short.
const REST: Duration = Duration::from_millis(1);
/// Pages with larger blocks hold only one.
const LARGEST_BLOCK: usize = 128 << 10;

/// Defragments whenever enough can be gained. Must run on the node's thread, since mimalloc has a
/// heap for each.
pub async fn keep_heap_dense(mailbox: Mailbox, server: Rc<RedisServer>) {
    let (mut surveyed, mut last_waste, mut immovable) = (Instant::now(), 0, 0);
    loop {
        let applied = mailbox.published().status().applied_index;
        let scale = 1 + (server.used_memory() >> 31) as u32; // a survey visits all pages
        lazy_timer::sleep(POLL_INTERVAL * scale).await;
        let (used, is_short) = (server.used_memory(), server.is_short_of_memory());
        let (waste, worthwhile) = (resident().saturating_sub(used), WORTHWHILE + used / 16);
        let is_due = surveyed.elapsed() >= SURVEY * scale || waste > last_waste + 2 * worthwhile;
        if !(is_short || (is_due && waste > 3 * worthwhile)) {
            continue;
        }
        let is_idle = mailbox.published().status().applied_index == applied;
        let sparse = survey(is_short || is_idle, 2 * worthwhile);
        // What a pass has left may belong to a snapshot or a client, so it is tried again later.
        immovable -= immovable / 4;
        if gain(&sparse) > immovable + worthwhile {
            let mut pass = Some(Pass::new(sparse.into_iter().map(|page| page.addresses)));
            while let Some(unfinished) = pass {
                pass = mailbox.defragment(unfinished, VISITS).await;
                if !server.is_short_of_memory() {
                    sleep(REST).await;
                }
            }
            immovable = gain(&survey(true, 0));
        }
        (surveyed, last_waste) = (Instant::now(), resident().saturating_sub(server.used_memory()));
    }
}

/// Returns the pages that should be emptied. Data from a leader's snapshot lies in the heap of a thread
/// that has ended. Its copies fill no holes there, so at most `adopted` bytes of it move in a pass.
fn survey(trims: bool, adopted: u64) -> Vec<Page> {
    allocator::collect(trims);
    let [own, mut foreign] = [Heap::Own, Heap::Abandoned].map(|heap| {
        let mut pages = allocator::pages(heap);
        pages.retain(|it| it.block <= LARGEST_BLOCK && it.used < it.touched / 8 * 7);
        pages
    });
    foreign.sort_by_key(|page| 100 * page.used / page.touched);
    let mut moved = 0;
    let foreign = foreign.into_iter().take_while(|page| {
        moved += page.used as u64;
        moved <= adopted
    });
    foreign.chain(own).collect()
}

/// Returns the bytes that packing these pages frees. Each size of block keeps one page partly empty.
fn gain(sparse: &[Page]) -> u64 {
    let mut free = BTreeMap::new();
    for page in sparse {
        free.entry(page.block).and_modify(|sum| *sum += page.touched - page.used).or_insert(0);
    }
    free.values().sum::<usize>() as u64
}
