//! Measures the series about loads: size of values, number of keys, nodes that are loaded, idle
//! connections, sessions, and time.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use client::{Client, Reply, render};
use console::exit::{self, Failure};
use console::units;
use servers::group::apply::sessions::WINDOW;

use super::{Bed, DEPTH, startup_time};
use benchmark::options::Load;
use benchmark::report::{bytes, format_thousands};
use benchmark::requests::Operation;
use benchmark::rounds::{self, Round};
use benchmark::test_servers::Server;
use benchmark::{fill, machine, open_files, samples};

/// Number of bytes in a megabyte.
const MEGA: f64 = 1e6;

/// Measures a point of the series `size`: writes with values of this size, beside what the disk
/// itself can take.
pub fn size(bed: &mut Bed<'_>, size: u64) -> anyhow::Result<()> {
    let mut load = bed.load()?;
    let disk = disk_rate(bed.hosted.cluster.directory(), load.time / 4)? / MEGA;
    (load.pipeline, load.size) = (DEPTH, size as usize);
    let sample = bed.sample(&load)?;
    let ours = sample.rate * size as f64 / MEGA;
    let figures = [("mb_per_second", ours), ("disk_mb_per_second", disk), ("share", ours / disk)];
    bed.add(units::size_text(size), Some(size), Some((load.name(), sample)), &figures);
    Ok(())
}

/// Returns how many bytes per second a file in this directory takes, if they are appended in chunks
/// of 1 MiB that are each synced.
fn disk_rate(directory: &Path, time: Duration) -> io::Result<f64> {
    let chunk: Vec<u8> = (0..1 << 20).map(|number| (number % 251) as u8).collect();
    let mut file = tempfile::tempfile_in(directory)?;
    let mut write = || file.write_all(&chunk).and_then(|()| file.sync_data());
    write()?; // not measured, as the first sync also stores the new file's metadata
    let begin = Instant::now();
    let mut chunks = 0;
    while chunks == 0 || (begin.elapsed() < time && chunks < 256) {
        write()?;
        chunks += 1;
    }
    Ok(f64::from(chunks << 20) / begin.elapsed().as_secs_f64())
}

/// Measures a point of the series `nodes`: writes to the leader of a cluster of this size.
pub fn nodes(bed: &mut Bed<'_>, nodes: u64) -> anyhow::Result<()> {
    let pipeline = [1, DEPTH][bed.series.points.len() % 2];
    let load = Load { pipeline, ..bed.load()? };
    let sample = bed.sample(&load)?;
    bed.add(nodes, Some(nodes), Some((load.name(), sample)), &[]);
    Ok(())
}

/// Measures the series `where`: load on the leader, on a follower, and on all nodes.
pub fn places(bed: &mut Bed<'_>, _: u64) -> anyhow::Result<()> {
    let load = bed.load()?;
    fill::fill(load.addresses[0], &load)?;
    for place in ["leader", "one follower", "all"] {
        for operation in [Operation::Set, Operation::Get] {
            let (leader, follower) = bed.hosted.leader_and_follower()?;
            let addresses = match place {
                "leader" => vec![bed.hosted.address(leader)?],
                "all" => bed.hosted.all_addresses()?,
                _ => vec![bed.hosted.address(follower)?],
            };
            let load = Load { operation, addresses, ..load.clone() };
            let sample = bed.sample(&load)?;
            bed.add(place, None, Some((load.name(), sample)), &[]);
        }
    }
    Ok(())
}

/// Measures a point of the series `idle`: a load beside this many idle connections, and the memory
/// that they take.
pub fn idle(bed: &mut Bed<'_>, count: u64) -> anyhow::Result<()> {
    let load = bed.load()?;
    let before = bed.memory();
    let idle = idle_connections(load.addresses[0], count as usize, load.clients)?;
    let after = bed.memory();
    let sample = bed.sample(&load)?;
    drop(idle);
    let each = (after - before).max(0.0) / count as f64;
    let figures = [("leader_memory", after), ("memory_each", each)];
    let known = if count == 0 { 1 } else { 2 };
    bed.add(
        format_thousands(count as f64),
        Some(count),
        Some((load.name(), sample)),
        &figures[..known],
    );
    Ok(())
}

/// Opens `count` connections that the server has answered once, and makes sure that this process
/// can open `others` more.
fn idle_connections(
    address: SocketAddr,
    count: usize,
    others: usize,
) -> Result<Vec<Client>, Failure> {
    open_files::raise_limit(count + others, || format!("a load beside {count} idle connections"))?;
    let idle = (1..=count).map(|number| {
        served(address).map_err(|why| {
            let text = format!("{address}: idle connection {number} of {count}: {why}");
            Failure::new(exit::UNAVAILABLE, text)
        })
    });
    idle.collect()
}

/// Opens a connection, and makes sure that the server has not refused it.
fn served(address: SocketAddr) -> Result<Client, String> {
    let client = Client::connect(&address.to_string(), Duration::from_secs(5));
    let mut client = client.map_err(|error| client::reason(&error))?;
    match client.call(&["PING"]) {
        Ok(Reply::Status(_)) => Ok(client),
        Ok(reply) => Err(render::reply(&reply)),
        Err(error) => Err(error.to_string()),
    }
}

/// Measures a point of the series `keys`, or ends the series if the keys would not fit into
/// memory.
pub fn keys(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<()> {
    if let Some(last) = bed.series.points.last() {
        let [leader, each] = ["leader_memory", "memory_per_key"].map(|name| last.figures[name]);
        let more = keys - last.cause.unwrap_or_default();
        let needed = 3.0 * (leader + each * more as f64);
        if let Some(why) = lack_of_memory(keys, needed, machine::available_memory()) {
            bed.series.ended = Some(why);
            return Ok(());
        }
    }
    let load = Load { pipeline: DEPTH, keys, ..bed.load()? };
    let empty = bed.memory();
    let begin = Instant::now();
    fill::fill(load.addresses[0], &load)?;
    let rate = keys as f64 / begin.elapsed().as_secs_f64();
    let full = bed.memory();
    let sample = bed.sample(&load)?;
    let each = (full - empty).max(0.0) / keys as f64;
    let figures = [("fill_rate", rate), ("leader_memory", full), ("memory_per_key", each)];
    bed.add(format_thousands(keys as f64), Some(keys), Some((load.name(), sample)), &figures);
    Ok(())
}

/// Returns why `keys` keys are not tried, if they need over four fifths of the available bytes.
pub(super) fn lack_of_memory(keys: u64, needed: f64, available: Option<u64>) -> Option<String> {
    let available = available? as f64;
    (needed > available * 0.8).then(|| {
        format!(
            "{} keys would take about {} of memory on three nodes, \
             and this machine has {} left",
            format_thousands(keys as f64),
            bytes(needed),
            bytes(available)
        )
    })
}

/// Measures the series `once`: plain writes and writes in sessions, in turn, for several numbers of
/// requests in flight.
pub fn once(bed: &mut Bed<'_>, _: u64) -> anyhow::Result<()> {
    let load = bed.load()?;
    fill::fill(load.addresses[0], &load)?;
    let (count, enough) = if bed.quick { (2, 1) } else { (5, 3) };
    for (clients, pipeline) in [(1, 1), (50, 1), (256, 1), (50, DEPTH)] {
        let plain = Load { clients, pipeline, ..load.clone() };
        let loads = [Load { operation: Operation::Do, ..plain.clone() }, plain];
        let mut rounds = Vec::new();
        for round in 0..count {
            let taken = samples::sample_each(round, 2, |number| bed.sample(&loads[number]))?;
            rounds.push(Round { ours: taken[0], theirs: Some(taken[1]) });
        }
        let verdict = rounds::verdict(&rounds, enough).context("no rounds")?;
        let mut figures = Vec::new();
        if let Some((rate, cpu)) = verdict.ratio.zip(verdict.cpu) {
            figures.extend([("rate_ratio", rate.median), ("rate_min", rate.min)]);
            figures.extend([("rate_max", rate.max), ("cpu_ratio", cpu.median)]);
            figures.extend([("cpu_min", cpu.min), ("cpu_max", cpu.max)]);
        }
        let name = |number: usize| loads[number].operation.name().to_owned();
        let theirs = verdict.theirs.context("half of each round")?;
        bed.add(loads[1].describe_concurrency(), None, Some((name(1), theirs)), &[]);
        bed.add(loads[0].describe_concurrency(), None, Some((name(0), verdict.ours)), &figures);
    }
    Ok(())
}

/// Measures a point of the series `sessions`: the leader's memory with this many sessions, first
/// without any remembered replies and then with as many as they can hold.
pub fn sessions(bed: &mut Bed<'_>, count: u64) -> anyhow::Result<()> {
    let address = bed.hosted.address(bed.leader)?;
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    // Plain commands come first, so that log, buffers and allocator have grown as under any load.
    let plain = if bed.quick { 1_000 } else { 10_000 } * WINDOW;
    fill::all(address, 0, (0..plain).map(|_| words(&["INCR", "plain"])), |_| ())?;
    let empty = bed.memory();
    let mut ids = Vec::new();
    let opening = (0..count).map(|_| words(&["RAFT.SESSION", "OPEN"]));
    fill::all(address, 0, opening, |reply| {
        if let Reply::Integer(id) = reply {
            ids.push(id.to_string());
        }
    })?;
    let open = bed.memory();
    let mut last = Reply::Nil;
    let commands = (1..=WINDOW).flat_map(|number| {
        let number = number.to_string();
        ids.iter().map(move |id| words(&["RAFT.DO", id, &number, "INCR", "count"]))
    });
    fill::all(address, 0, commands, |reply| last = reply)?;
    let full = bed.memory();
    // This count shows that each command of each session was applied once.
    let all = count * WINDOW;
    if last != Reply::Integer(all as i64) {
        let text = format!("{count} sessions did not increment the counter to {all}: {last:?}");
        return Err(Failure::new(exit::UNAVAILABLE, text).into());
    }
    let [grown_open, grown] = [open, full].map(|memory| (memory - empty).max(0.0));
    let figures = [("empty", empty), ("open", open), ("full", full), ("grown_open", grown_open)];
    let figures = [&figures[..], &[("grown", grown), ("each", grown / count as f64)]].concat();
    bed.add(format_thousands(count as f64), Some(count), None, &figures);
    Ok(())
}

/// Measures the series `time`: memory and disk space during continuous writes, the highest of all
/// nodes.
pub fn time(bed: &mut Bed<'_>, _: u64) -> anyhow::Result<()> {
    let (steps, step) = if bed.quick { (8, 1) } else { (60, 10) };
    let load = bed.load()?;
    fill::fill(load.addresses[0], &load)?;
    let (time, warm_up) = (Duration::from_secs(step), Some(Duration::ZERO));
    for seed in 1..=steps {
        let load = Load { pipeline: DEPTH, time, warm_up, seed, ..load.clone() };
        let sample = samples::sample(&load, &bed.hosted.description())?;
        let memory = bed.hosted.processes().into_iter().filter_map(machine::resident_memory).max();
        let cluster = &bed.hosted.cluster;
        let disks = cluster
            .nodes
            .iter()
            .map(|node| startup_time::on_disk(&cluster.data_directory(node.number)));
        let disk = disks.collect::<Result<Vec<u64>, _>>()?.into_iter().max();
        let views = bed.hosted.cluster.views().into_iter().flatten();
        let snapshot = views.map(|view| view.snapshot_bytes).max().unwrap_or_default();
        let figures = [
            ("memory", memory.context("no node is running")? as f64),
            ("disk", disk.context("no node has a data directory")? as f64),
            ("snapshot_bytes", snapshot as f64),
        ];
        let seconds = seed * step;
        bed.add(seconds, Some(seconds), Some((load.name(), sample)), &figures);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_would_not_fit_are_not_tried() {
        let (gibibyte, left) = (f64::from(1 << 30), Some(10 << 30));
        assert_eq!(lack_of_memory(10, 8.0 * gibibyte, left), None, "four fifths fit");
        assert_eq!(lack_of_memory(10, 8.0 * gibibyte, None), None);
        let why = lack_of_memory(10_000_000, 9.0 * gibibyte, left).expect("too much");
        for text in ["10,000,000 keys", "9.00 GiB", "10.0 GiB left"] {
            assert!(why.contains(text), "{why}");
        }
    }
}
