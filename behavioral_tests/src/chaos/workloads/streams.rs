//! A capped stream with consumer groups, each of which must get every acknowledged message. No
//! message is sent twice, and none in a session, so the nodes alone must keep it from being doubled.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use client::Reply;
use client::cluster::Cluster;

use super::ledger::Ledger;
use crate::chaos::locked;
use crate::chaos::threads::{Threads, Worker, client};

const GROUPS: [&str; 2] = ["group-a", "group-b"];
const PAUSE: Duration = Duration::from_millis(250);
/// More messages than are sent within the ledger's deadline.
const MAX_LENGTH: u64 = 1_000;

pub fn start(threads: &mut Threads, addresses: &[String]) -> Result<()> {
    let ledgers = GROUPS.map(|group| threads.ledger(group));
    for (group, ledger) in GROUPS.into_iter().zip(&ledgers) {
        let (mut cluster, ledger) = (client(addresses)?, Arc::clone(ledger));
        cluster.call(&["XGROUP", "CREATE", "stream", group, "0", "MKSTREAM"])?;
        threads.start(group, move |worker| consume(worker, cluster, &ledger));
    }
    let mut cluster = client(addresses)?;
    threads.start("stream", move |worker| {
        for number in (0_u64..).take_while(|_| worker.pace(PAUSE)) {
            let add = format!("XADD stream MAXLEN ~ {MAX_LENGTH} * number {number}");
            if worker.call(&mut cluster, &add)?.is_some() {
                ledgers.iter().for_each(|ledger| locked(ledger).acknowledge(&number.to_string()));
                worker.count();
            }
        }
        Ok(())
    });
    Ok(())
}

fn consume(worker: &Worker, mut cluster: Cluster, ledger: &Mutex<Ledger>) -> Result<()> {
    let group = worker.name;
    // The second read mostly blocks. The claim finds the messages whose delivery was cut off.
    let read = format!("XREADGROUP GROUP {group} reader BLOCK 1000 STREAMS stream >");
    let claim = format!("XAUTOCLAIM stream {group} rescuer 1000 0");
    while worker.pace(8 * PAUSE) {
        let mut ids = String::new();
        for command in [&read, &read, &claim] {
            for [id, number] in worker.call(&mut cluster, command)?.iter().flat_map(messages) {
                locked(ledger).deliver(&number, &id)?;
                ids.extend([" ", &id]);
                worker.count();
            }
        }
        if !ids.is_empty() {
            worker.call(&mut cluster, &format!("XACK stream {group}{ids}"))?;
        }
    }
    Ok(())
}

/// Returns the id and the number of each message, however deep it lies in a reply.
fn messages(reply: &Reply) -> Vec<[String; 2]> {
    let Reply::Array(parts) = reply else { return Vec::new() };
    if let [Reply::Bulk(id), Reply::Array(fields)] = &parts[..]
        && let [_, Reply::Bulk(number)] = &fields[..]
    {
        return vec![[id, number].map(|text| String::from_utf8_lossy(text).into_owned())];
    }
    parts.iter().flat_map(messages).collect()
}
