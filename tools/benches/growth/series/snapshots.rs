//! Measures the series about data on disk: how long a node takes to start from its log or from a
//! snapshot, and how snapshots affect writes meanwhile.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use client::{Client, Reply};
use console::exit::{self, Failure};
use messages::{Payload, split_origin};
use servers::storage::{self, DirectoryDisk};
use testbed::builder::Settings;
use testbed::view::View;

use super::startup_time::{self, Starts};
use super::{Bed, DEPTH};
use benchmark::options::Load;
use benchmark::report::{format_thousands, in_micros};
use benchmark::samples;
use benchmark::test_servers::{Server, TIMEOUT, TestCluster};
use benchmark::{fill, generator};

/// Pause between two queries of the nodes' status, which cost them something.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the setting with which the log holds this many keys and a quarter to a half more before a
/// snapshot is due.
pub fn threshold(keys: u64) -> Settings {
    match keys {
        10_000 => &[("RAFT_STORAGE_SNAPSHOT", "1250KiB")],
        100_000 => &[("RAFT_STORAGE_SNAPSHOT", "12500KiB")],
        _ => &[("RAFT_STORAGE_SNAPSHOT", "125000KiB")],
    }
}

/// Measures a point of the series `restart`: how long a killed node with this many entries in its
/// log takes until it serves again.
pub fn restart(bed: &mut Bed<'_>, entries: u64) -> anyhow::Result<()> {
    let last = grow(bed, entries)?;
    bed.hosted.cluster.wait_until_applied(last)?;
    let starts = Starts::of(&mut bed.hosted, bed.follower, bed.quick)?;
    bed.hosted.cluster.node(bed.follower).kill()?;
    let disk = DirectoryDisk::open_read_only(&bed.hosted.cluster.data_directory(bed.follower))?;
    let log = storage::inspect(&disk)?;
    let (mut writes, count) = (0, log.evicted.count() + log.entries.len());
    log.visit(&disk, |entry, _| {
        if let Payload::Batch(items) = &entry.payload {
            writes += split_origin(items).1.len();
        }
        anyhow::Ok(())
    })?;
    let bytes: u64 = log.segments.iter().map(|segment| segment.used).sum();
    let mut figures = starts.figures();
    figures.extend([("entries", count as f64), ("writes", writes as f64)]);
    figures.push(("log_bytes", bytes as f64));
    figures.push(("read_per_entry", starts.read.median / count.max(1) as f64));
    bed.add(format_thousands(entries as f64), Some(entries), None, &figures);
    Ok(())
}

/// Writes until the log has at least this many entries, and returns the index of the last one. Each
/// client waits for its reply, so that few writes share an entry.
fn grow(bed: &mut Bed<'_>, entries: u64) -> anyhow::Result<u64> {
    let load = bed.load()?;
    fill::fill(load.addresses[0], &load)?;
    let mut seed = 0;
    loop {
        let last = bed.hosted.view(bed.leader)?.last;
        if last >= entries {
            return Ok(last);
        }
        // A load makes about 40,000 entries per second.
        let missing = Duration::from_secs_f64((entries - last) as f64 / 40_000.0);
        let time = missing.clamp(Duration::from_millis(20), Duration::from_secs(1));
        let load = Load { seed, time, warm_up: Some(Duration::ZERO), ..load.clone() };
        if let Some(problem) = generator::run(&load)?.problem() {
            let text =
                format!("{}: the log cannot be written: {problem}", bed.hosted.description());
            return Err(Failure::new(exit::UNAVAILABLE, text).into());
        }
        seed += 1;
    }
}

/// Measures a point of the series `snapshot`: how long writes take while a snapshot is taken, and
/// for the same time without one, and how long a node takes to start from the snapshot.
pub fn snapshot(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<()> {
    let filled = write_keys(bed, keys)?;
    let name = bed.hosted.description();
    let alone = Load { clients: 1, keys, warm_up: Some(Duration::ZERO), ..bed.load()? };
    // Shorter with few keys, because the threshold is then low and another snapshot would soon
    // follow.
    let least = Duration::from_millis(keys / 20).min(Duration::from_secs(5));
    let during = Load { time: TIMEOUT, ..alone.clone() };
    let ((), found) = samples::sample_during(&during, &name, || {
        let begin = Instant::now();
        take_snapshots(&mut bed.hosted, filled + 1)?; // by then the load has begun
        thread::sleep(least.saturating_sub(begin.elapsed()));
        Ok(())
    })?;
    let before = bed.hosted.view(bed.leader)?.snapshot;
    let quiet = samples::sample(&Load { time: found.time, ..alone.clone() }, &name)?;
    let after = bed.hosted.view(bed.leader)?.snapshot;
    ensure!(before == after, "an unexpected snapshot was taken during the measurement");
    let snapshot_bytes = bed.hosted.view(bed.follower)?.snapshot_bytes;
    let disk_bytes = startup_time::on_disk(&bed.hosted.cluster.data_directory(bed.follower))?;
    let mut figures = Starts::of(&mut bed.hosted, bed.follower, bed.quick)?.figures();
    startup_time::check_keys(&mut bed.hosted, bed.follower, keys)?;
    figures.extend([("longest", found.longest), ("seconds", found.time.as_secs_f64())]);
    figures.extend([("quiet_p99", quiet.p99), ("quiet_longest", quiet.longest)]);
    figures.extend([("snapshot_bytes", snapshot_bytes as f64), ("disk_bytes", disk_bytes as f64)]);
    let load = Some((alone.name(), found.with_noise_of(&quiet)));
    bed.add(format_thousands(keys as f64), Some(keys), load, &figures);
    Ok(())
}

/// Measures a point of the series `catchup`: how long an empty node that needs a snapshot takes
/// until it serves, under load, and how this affects the load.
pub fn catchup(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<()> {
    let (leader, empty) = (bed.leader, 3);
    let filled = write_keys(bed, keys)?;
    take_snapshots(&mut bed.hosted, filled)?;
    // As long as the log begins with the first entry, the node could catch up without a snapshot.
    bed.hosted.wait_until("the log was not compacted", POLL_INTERVAL, |cluster| {
        cluster.views()[leader - 1].as_ref().is_some_and(|view| view.first > 1)
    })?;
    let View { snapshot_bytes, term, .. } = bed.hosted.view(leader)?;
    let name = bed.hosted.description();
    let (rate, seconds) = if bed.quick { (500.0, 1) } else { (5_000.0, 10) };
    let time = Duration::from_secs(seconds);
    let load = Load { pipeline: DEPTH, keys, rate: Some(rate), time, ..bed.load()? };
    let before = samples::sample(&load, &name)?;
    let committed = bed.hosted.cluster.highest_commit_index();
    let begin = Instant::now();
    bed.hosted.cluster.start_node(empty)?;
    // The process of the new node is known only now. Its work is also the servers'.
    let processes = bed.hosted.measured_processes();
    let meanwhile = Load { processes, time: TIMEOUT, warm_up: Some(Duration::ZERO), ..load };
    let (served, found) = samples::sample_during(&meanwhile, &name, || {
        startup_time::until_serves(&mut bed.hosted, empty, committed)
    })?;
    startup_time::check_keys(&mut bed.hosted, empty, keys)?;
    let leads =
        bed.hosted.cluster.leader().is_some_and(|(now, view)| now == leader && view.term == term);
    ensure!(
        leads,
        "the leader changed during the measurement, so the catch-up time of node {empty} is unknown"
    );
    let figures = [
        ("p99_before", before.p99),
        ("p99_ratio", found.p99 / before.p99),
        ("longest", found.longest),
        ("snapshot_bytes", snapshot_bytes as f64),
        ("serves", in_micros(served - begin)),
    ];
    let load = Some((format!("SET {rate}/s"), found.with_noise_of(&before)));
    bed.add(format_thousands(keys as f64), Some(keys), load, &figures);
    Ok(())
}

/// Writes all keys. Returns an index up to which the log holds them.
fn write_keys(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<u64> {
    let load = Load { keys, ..bed.load()? };
    fill::fill(load.addresses[0], &load)?;
    Ok(bed.hosted.view(bed.leader)?.last)
}

/// Has all running nodes take a snapshot at once that covers this index, and waits for them. The
/// size of the log cannot time that: a slow or idle node takes its snapshots earlier.
fn take_snapshots(hosted: &mut TestCluster, index: u64) -> anyhow::Result<()> {
    hosted.cluster.wait_until_applied(index)?;
    let (addresses, mut clients) = (hosted.cluster.addresses(), Vec::new());
    for number in hosted.cluster.nodes_with_majority() {
        let mut client = Client::connect(&addresses[number - 1], TIMEOUT)?;
        client.send(&["RAFT.SNAPSHOT"])?;
        clients.push((number, client));
    }
    for (number, mut client) in clients {
        if let Reply::Error(why) = client.receive()? {
            bail!("node {number} did not take a snapshot: {why}");
        }
    }
    Ok(())
}
