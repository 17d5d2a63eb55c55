//! Measures how long writes fail although a healthy majority is connected.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use client::{Client, Reply};

/// Pause between two writes through one node.
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum time to wait for a reply; longer than the nodes' own limit.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Writes through each node until it is dropped.
#[derive(Debug)]
pub struct Availability {
    acknowledged: Arc<AtomicU64>,
    /// The number of acknowledged writes at the last look, and when that was.
    seen: (u64, Instant),
    /// Time with a majority since the last acknowledged write.
    stalled: Duration,
    /// The longest such time.
    pub longest_stall: Duration,
}

impl Availability {
    pub fn start(addresses: Vec<String>) -> Availability {
        let acknowledged = Arc::new(AtomicU64::new(0));
        for address in addresses {
            let acknowledged = Arc::downgrade(&acknowledged);
            thread::spawn(move || {
                loop {
                    let is_acknowledged = writes(&address);
                    let Some(count) = acknowledged.upgrade() else { return };
                    count.fetch_add(is_acknowledged.into(), Ordering::Relaxed);
                    drop(count);
                    thread::sleep(PAUSE);
                }
            });
        }
        let (stalled, longest_stall) = Default::default();
        Availability { acknowledged, seen: (0, Instant::now()), stalled, longest_stall }
    }

    /// Notes whether a healthy majority has been connected since the last look.
    pub fn look(&mut self, has_majority: bool) {
        let now = (self.acknowledged.load(Ordering::Relaxed), Instant::now());
        let (before, since) = std::mem::replace(&mut self.seen, now);
        if now.0 > before {
            self.stalled = Duration::ZERO;
        } else if has_majority {
            self.stalled += now.1 - since;
        }
        self.longest_stall = self.longest_stall.max(self.stalled);
    }
}

fn writes(address: &str) -> bool {
    let Ok(mut client) = Client::connect(address, TIMEOUT) else { return false };
    matches!(client.call(&["INCR", "available"]), Ok(Reply::Integer(_)))
}
