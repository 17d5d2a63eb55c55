//! Measures the nodes from outside. The longer a run lasts, the further apart its samples lie.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, mem};

use anyhow::{Context, Result, ensure};
use console::units;

use super::trend::{self, GrowthVerdict, MIN_LENGTH, Point};
use super::{RETENTION, plot};
use crate::chaos::cluster::{PROXY, Processes};
use crate::chaos::locked;
use crate::chaos::small_disk::is_retained;
use crate::chaos::threads::Threads;

pub const PLOTS: &str = "soak.svg";
const MAX_SAMPLES: usize = 2_000;
const SAVE_INTERVAL: Duration = Duration::from_secs(20);
const MIB: f64 = (1 << 20) as f64;

/// Something of a node that is measured.
pub struct Resource {
    pub name: &'static str,
    /// See [`trend::judge`]. `None` if it may grow.
    noise: Option<f64>,
    outlives_process: bool,
}

pub const RESOURCES: [Resource; 4] = [
    // Three such rises exceed the 6 MiB of fragmentation that a node tolerates.
    Resource { name: "memory (MiB)", noise: Some(2.5), outlives_process: false },
    Resource { name: "descriptors", noise: Some(2.0), outlives_process: false },
    Resource { name: "disk (MiB)", noise: Some(1.5), outlives_process: true },
    Resource { name: "retained log (MiB)", noise: None, outlives_process: true },
];

#[derive(Clone, Default)]
pub struct Sample {
    pub seconds: f64,
    /// For each running node, its process id and its use of the resources.
    nodes: BTreeMap<usize, (u32, [f64; RESOURCES.len()])>,
    /// The median and the maximum since the previous sample, in milliseconds.
    pub latency: Option<[f64; 2]>,
    /// The kinds of faults that have begun since then.
    pub faults: BTreeSet<String>,
}

pub struct Timeline {
    pub samples: Vec<Sample>,
    start: Instant,
    interval: Duration,
    faults: BTreeSet<String>,
}

/// Starts the thread that takes samples and refreshes the files.
pub fn record(
    threads: &mut Threads,
    timeline: &Arc<Mutex<Timeline>>,
    processes: &Processes,
    directory: &Path,
) {
    let (timeline, processes, directory) =
        (timeline.clone(), processes.clone(), directory.to_owned());
    threads.spawn("measurements", move |worker| {
        let (mut saved, mut interval) = (Instant::now(), Duration::ZERO);
        while worker.pace(interval) {
            let nodes = locked(&processes).clone().into_iter();
            let nodes =
                nodes.filter_map(|(node, (pid, data))| Some((node, (pid, usage(pid, &data)?))));
            let (nodes, mut times) = (nodes.collect(), worker.take_latencies());
            times.sort();
            let latency = times.last().map(|max| [times[times.len() / 2], *max]);
            let latency = latency.map(|times| times.map(|time| time.as_secs_f64() * 1e3));
            let mut timeline = locked(&timeline);
            let (seconds, faults) =
                (timeline.start.elapsed().as_secs_f64(), mem::take(&mut timeline.faults));
            timeline.push(Sample { seconds, nodes, latency, faults });
            interval = timeline.interval;
            if saved.elapsed() >= SAVE_INTERVAL {
                timeline.save(&directory)?;
                saved = Instant::now();
            }
        }
        Ok(())
    });
}

fn usage(pid: u32, data: &Path) -> Option<[f64; RESOURCES.len()]> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count();
    let memory = benchmark::machine::resident_memory(pid).filter(|bytes| *bytes > 0)?;
    let [disk, retained] = disk_usage(data)?;
    Some([memory as f64 / MIB, descriptors as f64, disk, retained])
}

/// Returns the size of a data directory without the retained log, and that of the latter. What
/// exceeds its budget is not excused. Quarantined files are left out: operators delete those.
fn disk_usage(data: &Path) -> Option<[f64; 2]> {
    let (mut all, mut retained) = (0, 0);
    for file in fs::read_dir(data).ok()?.flatten() {
        let size = file.metadata().map_or(0, |file| file.len());
        all += size;
        if is_retained(&file.path()) {
            retained += size;
        }
    }
    let excused = retained.min(units::size(RETENTION).expect("a size"));
    Some([all - excused, retained].map(|bytes| bytes as f64 / MIB))
}

impl Timeline {
    pub fn new() -> Timeline {
        let interval = Duration::from_secs(1);
        Timeline { samples: Vec::new(), start: Instant::now(), interval, faults: BTreeSet::new() }
    }

    /// Returns the time since the start, as `1:02:03`.
    pub fn clock(&self) -> String {
        let seconds = self.start.elapsed().as_secs();
        format!("{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
    }

    /// Notes that a kind of fault begins.
    pub fn mark(&mut self, kind: &str) {
        self.faults.insert(kind.to_owned());
    }

    /// Marks a fault that is given as `kind: targets`, and returns the text with its time.
    pub fn note(&mut self, fault: &str) -> String {
        if let Some((kind, _)) = fault.split_once(':') {
            self.mark(kind);
        }
        format!("{}.{}  {fault}", self.clock(), self.start.elapsed().subsec_millis() / 100)
    }

    fn push(&mut self, sample: Sample) {
        self.samples.push(sample);
        if self.samples.len() == MAX_SAMPLES {
            let merged = self.samples.as_chunks().0.iter().map(|[earlier, later]| {
                let latencies = earlier.latency.into_iter().chain(later.latency);
                let latency = latencies.reduce(|one, next| [next[0], one[1].max(next[1])]);
                Sample { latency, faults: &earlier.faults | &later.faults, ..later.clone() }
            });
            (self.samples, self.interval) = (merged.collect(), 2 * self.interval);
        }
    }

    /// Returns the name of each node and of the proxy, with its use of one of the [`RESOURCES`].
    pub fn series(&self, resource: usize) -> impl Iterator<Item = (String, Vec<Point>)> {
        let nodes = self.samples.iter().flat_map(|sample| sample.nodes.keys().copied());
        BTreeSet::from_iter(nodes).into_iter().map(move |node| {
            let points = self.samples.iter().filter_map(|sample| {
                let (pid, values) = sample.nodes.get(&node)?;
                let incarnation = if RESOURCES[resource].outlives_process { 0 } else { *pid };
                Some(Point { seconds: sample.seconds, value: values[resource], incarnation })
            });
            (
                if node == PROXY { "the proxy".into() } else { format!("node {node}") },
                points.collect(),
            )
        })
    }

    /// Prints the verdict on each resource, and fails if one grows steadily.
    pub fn judge(&self) -> Result<()> {
        let mut growing = Vec::new();
        for (resource, Resource { name, noise, .. }) in RESOURCES.iter().enumerate() {
            let Some(noise) = *noise else { continue };
            let mut findings = Vec::new();
            for (node, points) in self.series(resource) {
                match trend::judge(&points, noise) {
                    GrowthVerdict::TooShort => {}
                    GrowthVerdict::Bounded => findings.push(format!("none at {node}")),
                    GrowthVerdict::Grows(levels) => {
                        findings.push(format!("STEADY at {node} {levels:.1?}"));
                        growing.push(format!("{name} at {node}"));
                    }
                }
            }
            if findings.is_empty() {
                let minutes = MIN_LENGTH / 60.0;
                findings.push(format!("too short to judge; a node must run for {minutes} minutes"));
            }
            println!("growth    {name}: {}", findings.join(", "));
        }
        ensure!(growing.is_empty(), "steady growth of {}", growing.join(", "));
        Ok(())
    }

    /// Replaces the plots and the table of samples.
    pub fn save(&self, directory: &Path) -> Result<()> {
        let mut table = format!("seconds,node,pid,{}\n", RESOURCES.map(|it| it.name).join(","));
        for Sample { seconds, nodes, .. } in &self.samples {
            for (node, (pid, values)) in nodes {
                let values = values.map(|value| format!("{value:.2}")).join(",");
                writeln!(table, "{seconds:.0},{node},{pid},{values}")?;
            }
        }
        for (name, text) in [("samples.csv", table), (PLOTS, plot::draw(self)?)] {
            let (path, unfinished) = (directory.join(name), directory.join("unfinished"));
            let written = fs::write(&unfinished, text).and_then(|()| fs::rename(unfinished, &path));
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_takes_bounded_memory_and_keeps_a_peak_a_fault_and_a_leak() -> Result<()> {
        let (mut timeline, mut seconds) = (Timeline::new(), 0.0);
        plot::draw(&timeline)?;
        let faults = ["kill all".to_owned()].into();
        timeline.push(Sample { latency: Some([1.0, 900.0]), faults, ..Sample::default() });
        while seconds < 30.0 * 86_400.0 {
            seconds += timeline.interval.as_secs_f64();
            // Both restart all the time, and the second leaves files behind.
            let usage = |disk| (seconds as u32, [30.0, 40.0, disk, seconds]);
            let nodes = [(1, usage(9.0)), (2, usage(seconds / 86_400.0))].into();
            timeline.push(Sample {
                seconds,
                nodes,
                latency: Some([1.0, 2.0]),
                ..Sample::default()
            });
        }
        assert!(timeline.samples.len() < MAX_SAMPLES);
        assert_eq!(timeline.samples[0].latency, Some([1.0, 900.0]));
        assert!(plot::draw(&timeline)?.contains("kill all"));
        let error = timeline.judge().unwrap_err();
        assert_eq!(error.to_string(), "steady growth of disk (MiB) at node 2");
        Ok(())
    }

    #[test]
    fn the_retained_log_is_excused_only_within_its_budget() -> Result<()> {
        let data = tempfile::tempdir()?;
        for (name, size, expected) in [
            ("3.log", 2, [2.0, 0.0]),
            ("2.log.retained", 60, [2.0, 60.0]),
            ("1.log.retained", 10, [8.0, 70.0]),
        ] {
            fs::File::create(data.path().join(name))?.set_len(size << 20)?;
            assert_eq!(disk_usage(data.path()), Some(expected));
        }
        Ok(())
    }
}
