//! `raft bench growth`: measures how the cost of our server grows with each of several causes, such
//! as the number of keys. Each value of a cause has a new cluster, so that nothing of earlier
//! measurements is in its log and memory.

mod cases;
mod large_data;
pub mod loads;
mod snapshots;
mod startup_time;

use std::fs;
use std::time::Duration;

use anyhow::Context;
use console::exit::{self, Failure};
use console::{print, signals};

pub use self::cases::{Case, NAMES, PLAIN, drawn};

use self::cases::CASES;
use crate::directory::BenchDirectory;
use crate::machine;
use crate::options::{Growth, Load};
use crate::samples::{self, Sample};
use crate::series::{Point, Series};
use crate::test_servers::{Hosted, Server};

/// Number of requests in flight on each client, in loads with more than one.
const DEPTH: usize = 16;

/// The cluster for one value of a cause, and the series that is measured.
pub struct Bed<'a> {
    hosted: Hosted,
    place: &'a BenchDirectory,
    leader: usize,
    follower: usize,
    quick: bool,
    series: &'a mut Series,
}

/// Runs the subcommand. If a series fails, the next ones are still measured, as other clusters may
/// fare better. Only a failure before the very first point ends the subcommand.
pub fn growth(options: Growth) -> anyhow::Result<()> {
    signals::end_at_first().context("cannot wait for signals")?;
    if let Some(directory) = &options.plots {
        fs::create_dir_all(directory).map_err(|error| {
            let text = format!("cannot create --plots {}: {error}", directory.display());
            Failure::new(exit::CANNOT_CREATE, text)
        })?;
    }
    let place = BenchDirectory::new(options.hosting.data.as_deref())?;
    let is_wanted = |case: &&Case| match &options.only[..] {
        [] => !case.is_long,
        named => named.iter().any(|name| name == case.name),
    };
    let mut all = Vec::new();
    let mut ended = Ok(());
    for case in CASES.iter().filter(is_wanted) {
        let mut series = Series { series: case.name, points: Vec::new(), ended: None };
        if let Err(error) = measure(&options, &place, case, &mut series) {
            if series.points.is_empty() && all.is_empty() {
                return Err(error);
            }
            series.ended = Some(error.to_string());
            ended = ended.and(Err(error));
        }
        if options.output.is_table() {
            print::line(series.text(case) + "\n")?;
        }
        all.push((series, case));
    }
    if !options.output.is_table() {
        let all: Vec<&Series> = all.iter().map(|(series, _)| series).collect();
        print::line(serde_json::to_string(&all)?)?;
    }
    for (series, case) in all.iter().filter(|(series, _)| !series.points.is_empty()) {
        let Some(directory) = &options.plots else { break };
        let path = directory.join(format!("growth-{}.svg", series.series));
        series.draw(case, &path)?;
        if options.output.is_table() {
            print::line(path.display())?;
        }
    }
    ended
}

/// Measures a series, for one value of its cause after another. After an error, `series` contains
/// the points so far.
fn measure(
    options: &Growth,
    place: &BenchDirectory,
    case: &Case,
    series: &mut Series,
) -> anyhow::Result<()> {
    let most = if options.quick { case.quick } else { u64::MAX };
    let tries = if case.is_repeated && !options.quick { 2 } else { 1 };
    for cause in case.causes.iter().copied().filter(|cause| *cause <= most) {
        let known = series.points.len();
        for _ in 0..tries {
            series.points.truncate(known);
            let setup = (case.cluster)(cause, options.hosting.transport);
            let mut hosted = Hosted::start(place, setup, false)?;
            let (leader, follower) = hosted.roles()?;
            let mut bed = Bed { hosted, place, leader, follower, quick: options.quick, series };
            (case.measure)(&mut bed, cause)?;
            bed.hosted.cluster.end()?;
            if series.ended.is_some() {
                return Ok(());
            }
            if !series.points[known..].iter().any(Point::is_noisy) {
                break;
            }
        }
    }
    Ok(())
}

impl Bed<'_> {
    /// Returns a load of plain `SET` commands for the leader.
    fn load(&self) -> anyhow::Result<Load> {
        let (time, warm_up) = if self.quick { (500, 200) } else { (2_000, 500) };
        Ok(Load {
            addresses: vec![self.hosted.address(self.leader)?],
            processes: self.hosted.measured(),
            time: Duration::from_millis(time),
            warm_up: Some(Duration::from_millis(warm_up)),
            ..Load::default()
        })
    }

    /// Measures the cluster with a load. A noisy sample is taken again, unless it is to be quick.
    fn sample(&self, load: &Load) -> anyhow::Result<Sample> {
        samples::first_clean(if self.quick { 1 } else { 2 }, |seed| {
            samples::sample(&Load { seed, ..load.clone() }, &self.hosted.description())
        })
    }

    /// Returns the resident memory of the leader in bytes.
    fn memory(&self) -> f64 {
        let id = self.hosted.cluster.nodes[self.leader - 1].pid();
        id.and_then(machine::resident).unwrap_or_default() as f64
    }

    /// Adds a point. `load` is the name of the load during the measurement, with its sample.
    fn add(
        &mut self,
        at: impl ToString,
        cause: Option<u64>,
        load: Option<(String, Sample)>,
        figures: &[(&'static str, f64)],
    ) {
        let (load, sample) = load.unzip();
        let figures = figures.iter().copied().collect();
        self.series.points.push(Point { at: at.to_string(), cause, load, sample, figures });
    }
}
