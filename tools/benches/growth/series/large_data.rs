//! Measures the series about much data: the time and the memory that it takes to fill, save and
//! copy them, here and in Redis, and what clients feel meanwhile.

mod of_raft;
mod of_redis;

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use client::{Client, Reply};
use console::progress::Progress;
use rand::distr::{Alphanumeric, SampleString};
use states::random::SplitMix64;

use self::of_redis::Pair;
use super::{Bed, loads};
use benchmark::machine::{self, Processes};
use benchmark::options::Load;
use benchmark::report::{format_thousands, in_micros};
use benchmark::{fill, requests, samples};

/// Size of a value, in bytes.
const SIZE: usize = 1 << 10;
/// Maximum time for one piece of work.
const TIMEOUT: Duration = Duration::from_secs(900);
/// Pause between two checks of a server.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A piece of work that grows with the data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Snapshot,
    Backup,
    Restart,
    /// A node without data gets all.
    EmptyNode,
    /// A node with old data gets all.
    OldNode,
}

const WORKS: [(Work, &str); 5] = [
    (Work::Snapshot, "snapshot"),
    (Work::Backup, "backup"),
    (Work::Restart, "restart"),
    (Work::EmptyNode, "empty node"),
    (Work::OldNode, "old node"),
];

/// Our cluster, or a Redis with its replica.
trait Subject {
    /// Returns the address and the process of the server that takes the writes.
    fn main(&self) -> anyhow::Result<(SocketAddr, u32)>;
    /// Waits until what earlier writes have begun is over.
    fn settle(&mut self) -> anyhow::Result<()>;
    /// Does what comes before the measured time.
    fn prepare(&mut self, work: Work) -> anyhow::Result<()>;
    /// Returns the most memory of the process that has done the work. `file` is for a backup.
    fn perform(&mut self, work: Work, file: &Path) -> anyhow::Result<Option<u64>>;
}

/// The names of a row's figures, here and for Redis.
const FIGURES: [[&str; 4]; 2] = [
    ["time", "memory", "rate_kept", "p99_ratio"],
    ["redis_time", "redis_memory", "redis_rate_kept", "redis_p99_ratio"],
];

/// Whether a piece of work is measured, under load or not.
type Includes = fn(Work, bool) -> bool;

type Row = (String, [Option<f64>; 4]);

/// Measures the series `gigabyte`: idle and under load, and beside Redis if that is installed.
pub fn beside_redis(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<()> {
    // A node whose directory is empty twice in an hour is not taken in again.
    let includes: Includes =
        |work, is_loaded| !is_loaded || !matches!(work, Work::Restart | Work::EmptyNode);
    let Some(plan) = Plan::of(bed, keys, includes) else { return Ok(()) };
    let ours = plan.measure(bed, "raft")?;
    bed.hosted.cluster.kill_at_once(&[1, 2, 3])?;
    let theirs = Pair::start(bed.place)?.map(|mut pair| plan.measure(&mut pair, "Redis"));
    let mut theirs = theirs.transpose()?.into_iter().flatten();
    for (name, ours) in ours {
        let theirs = theirs.next().unwrap_or_default().1;
        let mut figures = Vec::from_iter(named(FIGURES[0], ours).chain(named(FIGURES[1], theirs)));
        figures.extend(ours[0].zip(theirs[0]).map(|(ours, theirs)| ("time_ratio", ours / theirs)));
        bed.add(name, None, None, &figures);
    }
    Ok(())
}

/// Measures one size of the series `gigabytes`, on an idle cluster.
pub fn alone(bed: &mut Bed<'_>, keys: u64) -> anyhow::Result<()> {
    let Some(plan) = Plan::of(bed, keys, |_, is_loaded| !is_loaded) else { return Ok(()) };
    // The default limit is half of a node's share of the machine, which may be too little.
    let limit = (keys * SIZE as u64 * 5 / 4).to_string();
    ask(bed.main()?.0, &["CONFIG", "SET", "maxmemory", &limit])?;
    for (name, figures) in plan.measure(bed, "raft")? {
        let at = format!("{}: {name}", format_thousands(plan.keys as f64));
        bed.add(at, None, None, &Vec::from_iter(named(FIGURES[0], figures)));
    }
    Ok(())
}

fn named(names: [&str; 4], figures: [Option<f64>; 4]) -> impl Iterator<Item = (&str, f64)> {
    names.into_iter().zip(figures).filter_map(|(name, figure)| Some((name, figure?)))
}

struct Plan {
    keys: u64,
    includes: Includes,
    /// Time for which a server rests, and the least for which it is under load without other work.
    span: Duration,
    file: Box<Path>,
}

impl Plan {
    /// Ends the series if the machine is too small.
    fn of(bed: &mut Bed<'_>, keys: u64, includes: Includes) -> Option<Plan> {
        let (keys, millis) = if bed.quick { (keys / 100, 300) } else { (keys, 4_000) };
        let needed = 4.0 * keys as f64 * SIZE as f64;
        bed.series.ended = loads::lack_of_memory(keys, needed, machine::available_memory());
        let (span, file) =
            (Duration::from_millis(millis), bed.hosted.cluster.directory().join("copy"));
        bed.series.ended.is_none().then(|| Plan { keys, includes, span, file: file.into() })
    }

    fn measure(&self, subject: &mut impl Subject, whose: &str) -> anyhow::Result<Vec<Row>> {
        let (mut progress, (address, id)) = (Progress::default(), subject.main()?);
        progress.begin(&format!("{whose}: filling"));
        let filled = timed(|| write(address, self.keys).map(|()| machine::peak_memory(id)))?;
        subject.settle()?;
        thread::sleep(self.span);
        let at_rest = [None, machine::resident_memory(id).map(|bytes| bytes as f64), None, None];
        let mut rows = vec![("filling".to_owned(), filled), ("at rest".to_owned(), at_rest)];
        for is_loaded in [false, true] {
            for (work, name) in
                WORKS.into_iter().filter(|(work, _)| (self.includes)(*work, is_loaded))
            {
                let name = format!("{name}{}", if is_loaded { ", under load" } else { "" });
                progress.begin(&format!("{whose}: {name}"));
                let row = self.row(subject, work, is_loaded).context(format!("{whose}: {name}"))?;
                rows.push((name, row));
            }
        }
        Ok(rows)
    }

    fn row(
        &self,
        subject: &mut impl Subject,
        work: Work,
        is_loaded: bool,
    ) -> anyhow::Result<[Option<f64>; 4]> {
        let (address, id) = subject.main()?;
        let load = Load {
            addresses: vec![address],
            processes: Processes { servers: vec![id], aside: Vec::new() },
            keys: self.keys,
            size: SIZE,
            time: TIMEOUT,
            warm_up: Some(Duration::ZERO),
            ..Load::default()
        };
        if is_loaded {
            subject.settle()?;
        }
        write(address, 1)?; // so that no earlier snapshot will do
        machine::reset_peak_memory(id)?;
        subject.prepare(work)?;
        let mut perform = || timed(|| subject.perform(work, &self.file));
        let (mut figures, felt) = if is_loaded {
            samples::sample_during(&load, "meanwhile", perform)
                .map(|(done, felt)| (done, Some(felt)))?
        } else {
            (perform()?, None)
        };
        if work == Work::Backup {
            std::fs::remove_file(&self.file)?;
        }
        if let Some(felt) = felt {
            // As long and from the same start, so that both have the snapshots that the load causes.
            subject.settle()?;
            let alone = samples::sample(&Load { time: felt.time.max(self.span), ..load }, "alone")?;
            (figures[2], figures[3]) = (Some(felt.rate / alone.rate), Some(felt.p99 / alone.p99));
        }
        Ok(figures)
    }
}

fn timed(work: impl FnOnce() -> anyhow::Result<Option<u64>>) -> anyhow::Result<[Option<f64>; 4]> {
    let (begin, memory) = (Instant::now(), work()?);
    Ok([Some(in_micros(begin.elapsed())), memory.map(|bytes| bytes as f64), None, None])
}

/// Writes so many keys, with values that Redis cannot compress.
fn write(address: SocketAddr, keys: u64) -> anyhow::Result<()> {
    let value = Alphanumeric.sample_string(&mut SplitMix64::new(keys), SIZE);
    let commands = (0..keys).map(|key| vec!["SET".to_owned(), requests::key(key), value.clone()]);
    Ok(fill::all(address, SIZE, commands, drop)?)
}

fn ask(address: SocketAddr, words: &[&str]) -> anyhow::Result<Reply> {
    match Client::connect(&address.to_string(), TIMEOUT)?.call(words)? {
        Reply::Error(error) => bail!("{address} refuses {}: {error}", words[0]),
        reply => Ok(reply),
    }
}

/// Runs a program. Returns the most memory that it had when it was last seen.
fn run(command: &mut Command) -> anyhow::Result<Option<u64>> {
    let (mut child, mut peak) =
        (command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?, None);
    while child.try_wait()?.is_none() {
        peak = machine::peak_memory(child.id()).or(peak);
        thread::sleep(POLL_INTERVAL);
    }
    ensure!(child.wait()?.success(), "{command:?} has failed");
    Ok(peak)
}
