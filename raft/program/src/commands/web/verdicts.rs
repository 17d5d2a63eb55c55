//! Runs the code of `raft status` and `raft doctor` for the live page, which has no verdict of its own.

use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use client::status::ClusterStatus;
use page::Collector;
use serde_json::Value;

use crate::commands::status;
use crate::diagnosis::{doctor, survey};

/// Maximum interval between verdicts. A change in the cluster triggers the next one sooner.
const MAX_INTERVAL: Duration = Duration::from_secs(3);
/// Minimum interval between verdicts of `raft status`.
const MIN_STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum interval between diagnoses. It is longer, because each reads half a minute of every
/// node's record.
const MIN_DOCTOR_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time to wait for the node that is asked first.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A function that computes a verdict. It takes one node's status and address, and asks the other
/// members itself.
type VerdictFn = fn(ClusterStatus, &str) -> Value;

/// Keeps the page supplied with both verdicts until the process ends. Each has its own thread, since
/// the doctor waits much longer for a node that hangs.
pub fn start_updating(collector: &Collector) {
    let judges: [(_, VerdictFn, _); 2] = [
        ("status", status::for_page, MIN_STATUS_INTERVAL),
        ("diagnosis", doctor::for_page, MIN_DOCTOR_INTERVAL),
    ];
    for (kind, judge, pause) in judges {
        let collector = collector.clone();
        thread::spawn(move || repeat(&collector, kind, judge, pause));
    }
}

fn repeat(collector: &Collector, kind: &str, judge: VerdictFn, pause: Duration) -> ! {
    loop {
        let before = collector.state_fingerprint();
        collector.note_verdict(kind, || {
            let (first, address) = first_status(collector)?;
            Some(judge(first, &address))
        });
        let ended = Instant::now();
        thread::sleep(pause);
        while ended.elapsed() < MAX_INTERVAL && collector.state_fingerprint() == before {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns the status and address of a node that answers. The members' addresses are replaced by
/// those that the page uses, which may be tunnels.
fn first_status(collector: &Collector) -> Option<(ClusterStatus, String)> {
    let (mut first, address) =
        collector.responding_addresses().into_iter().find_map(|address| {
            let mut client = Client::connect(&address, TIMEOUT).ok()?;
            Some((survey::json::<ClusterStatus>(&mut client, "RAFT.STATUS").ok()?, address))
        })?;
    for member in &mut first.members {
        if let Some(address) = collector.address_of(&member.name) {
            member.address = address;
        }
    }
    Some((first, address))
}
