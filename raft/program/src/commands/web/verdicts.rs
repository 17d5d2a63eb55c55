//! Runs the code of `raft status` and `raft doctor` for the live page, which has no verdict of its own.

use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use client::status::ClusterStatus;
use page::Collector;
use serde_json::Value;

use crate::commands::status;
use crate::diagnosis::{doctor, survey};

/// Maximum pause between two verdicts. A change in the cluster ends it sooner.
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// Minimum pauses. A diagnosis reads half a minute of each node's record, so it costs more.
const STATUS_PAUSE: Duration = Duration::from_millis(100);
const DOCTOR_PAUSE: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time to wait for the node that is asked first.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Takes the status of one node and its address, and asks the other members itself.
type Judge = fn(ClusterStatus, &str) -> Value;

/// Keeps the page supplied with both verdicts until the process ends. Each has its own thread, since
/// the doctor waits much longer for a node that hangs.
pub fn supply(collector: &Collector) {
    let judges: [(_, Judge, _); 2] =
        [("status", status::for_page, STATUS_PAUSE), ("diagnosis", doctor::for_page, DOCTOR_PAUSE)];
    for (kind, judge, pause) in judges {
        let collector = collector.clone();
        thread::spawn(move || repeat(&collector, kind, judge, pause));
    }
}

fn repeat(collector: &Collector, kind: &str, judge: Judge, pause: Duration) -> ! {
    loop {
        let before = collector.outline();
        collector.note_verdict(kind, || {
            let (first, address) = first_status(collector)?;
            Some(judge(first, &address))
        });
        let ended = Instant::now();
        thread::sleep(pause);
        while ended.elapsed() < LONGEST_PAUSE && collector.outline() == before {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns the status of a node that answers, and its address. The members get the addresses at
/// which the page looks for them, which may be those of tunnels.
fn first_status(collector: &Collector) -> Option<(ClusterStatus, String)> {
    let (mut first, address) = collector.answering().into_iter().find_map(|address| {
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
